# shellcheck shell=sh
# What the scripts in a utility pod have besides functions.sh. $member_runs is what Kubernetes has last shown.

# The member's processes cannot be seen from here.
is_used() {
    [ "${member_runs:?}" = true ]
}

# Links the programs of the member's image, whose idle etcd runs in this pod, into /tmp/bin.
link_programs() {
    [ ! -x /tmp/bin/etcd ] || return 0
    pid=$(etcd_pids | head -n 1)
    program=/proc/$pid/root$(readlink "/proc/$pid/exe") || fail "the programs of the member's image cannot be reached"
    mkdir -p /tmp/bin /tmp/sessions
    ln -sf "${program%/*}/etcdutl" "${program%/*}/etcdctl" /tmp/bin
    ln -sf "$program" /tmp/bin/etcd
}

# Answers each line of its input with one line: the beginning of the log in $1, or whether others use this pod.
answer_questions() {
    has_programs base64 find
    link_programs
    printf '\0'
    while : >"/tmp/sessions/$$" && : >/tmp/used && read -r question; do
        case $question in
        log)
            for segment in "$1"/*.wal; do :; done
            above=$(nearest "$1")
            if [ -r "$segment" ]; then
                head -c 256 "$segment" | base64 | tr -d '\n'
            elif [ -e "$segment" ] || [ ! -r "$above" ] || [ ! -x "$above" ]; then
                fail "the user $(id -u) of its container cannot read $1: give that user the data directory"
            fi
            ;;
        others)
            find /tmp/sessions -type f -mmin -2 ! -name $$ | while read -r session; do
                [ ! -d "/proc/${session##*/}" ] || printf y
            done
            ;;
        esac
        echo
    done
}

# Some preStop hooks delete or move the data. Hard links in the hidden directory $1 keep the directories after it.
keep_from_hook() {
    kept=$1
    shift
    take_back_from_hook "$kept" "$@"
    mkdir "$kept"
    for directory; do
        [ ! -d "$directory" ] || cp -al "$directory" "$kept/${directory##*/}" || rm -rf "${kept:?}/${directory##*/}"
    done
}

take_back_from_hook() {
    kept=$1
    shift
    for directory; do
        if [ ! -e "$directory" ] && [ -d "$kept/${directory##*/}" ]; then
            mkdir -p "${directory%/*}"
            mv "$kept/${directory##*/}" "$directory"
        fi
    done
    rm -rf "$kept"
}

# A hook that removes its member keeps etcdctl's answer, and the start script then discards the data. This
# moves such files from the data directory $1, and from beside the plan's directory $2, into that.
forget_removal() {
    for file in "$1"/* "${2%/*}"/*; do
        if [ -f "$file" ] && head -c 4096 "$file" | grep -qE '^Member +[0-9a-f]+ removed from cluster'; then
            mv "$file" "$2"
        fi
    done
}
