# shellcheck shell=sh
# What the scripts of all trials share. Only `refute` can refuse a plan: a script that fails in any other
# way leaves the member untested.

refute() {
    printf 'refuted %s\n' "$*"
    exit 0
}

untested() {
    printf 'untested %s\n' "$*"
    exit 0
}

# Says how the trial may differ from the real start. A failure after this line proves nothing.
doubt() {
    printf 'doubt %s\n' "$*"
}

needs_programs() {
    for program; do
        command -v "$program" >/dev/null || untested "its host has no $program"
    done
}

# Prints the line $2 of the status of process $1.
status_of() {
    while read -r key values; do
        [ "$key" != "$2:" ] || echo "$values"
    done <"/proc/$1/status"
}

# Whether the file $2 has changed since the start of process $1, which is known to a second.
is_newer() {
    [ -e "$2" ] &&
        [ "$(stat -Lc %Z "$2")" -gt $(($(sed -n 's/^btime //p' /proc/stat) + $(started "$1") / 100 + 1)) ]
}

# The file $2 decides the settings of process $1 in a way that cannot be read.
doubt_if_edited() {
    if is_newer "$1" "$2"; then doubt "$2 has changed since the member started, and that change is not tested"; fi
}
