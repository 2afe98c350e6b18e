# shellcheck shell=sh
# The functions of all scripts that run on a member's host. They need a POSIX shell and Linux's /proc.
set -eu
# A script that has begun goes on when its connection ends.
trap '' PIPE HUP
PATH=$PATH:/usr/sbin:/sbin:/usr/local/bin
# The limit of a wait, in seconds. Each script sets it.
patience=120
# The input of the next command that is started. It has the secrets, which `ps` would show in arguments.
unset start_input

fail() {
    printf '%s\n' "$*" >&2
    exit 1
}

# The start time of a process, which tells it from a later one with its pid. Nothing if it has ended.
started() {
    sed 's/.*) //' "/proc/$1/stat" 2>/dev/null | cut -d' ' -f1,20 | sed -n 's/^[^Z] //p'
}

same_process() {
    [ "$(started "$1")" = "$2" ] || fail "process $1 has ended in the meantime"
}

# Waits up to $3 seconds until process $1 with the start time $2 has ended.
has_ended() {
    tenths=$(($3 * 10))
    while [ "$(started "$1")" = "$2" ]; do
        [ $((tenths -= 1)) -ge 0 ] || return 1
        sleep 0.1
    done
}

await_end() {
    has_ended "$1" "$2" "$patience" || fail "process $1 still runs after $patience s"
}

# SIGTERM, and SIGKILL after 30 s.
terminate() {
    [ "$(started "$1")" = "$2" ] || return 0
    kill -TERM "$1"
    kill -CONT "$1" 2>/dev/null || true
    has_ended "$1" "$2" 30 || kill -KILL "$1"
    await_end "$1" "$2"
}

etcd_pids() {
    grep -lsE '^(etcd($|[^cu])|k3s-server)' /proc/[0-9]*/comm | cut -d/ -f3
}

# Whether a member has the database or the log in this directory open. In a container, the same path is
# another file, so the files are compared.
is_used() {
    for pid in $(etcd_pids); do
        for open in "/proc/$pid/fd"/*; do
            [ -f "$open" ] || continue
            for file in "$1"/snap/db "$1"/wal/*.wal "$1"/*.wal; do
                # shellcheck disable=SC3013 # dash and BusyBox have it.
                if [ "$open" -ef "$file" ]; then return 0; fi
            done
        done
    done
    return 1
}

unused() {
    if is_used "$1"; then fail "a process still uses $1"; fi
}

# Waits up to $2 seconds until a member has opened $1.
is_opened() {
    limit=$(($(date +%s) + $2))
    until is_used "$1"; do
        [ "$(date +%s)" -lt "$limit" ] || return 1
        sleep 0.1
    done
}

await_use() {
    is_opened "$1" "$patience" || fail "the member has not opened $1 within $patience s"
}

# Creates the data directory $1 for the user $2, if it is gone.
data_directory() {
    [ ! -d "$1" ] || return 0
    mkdir -p "$(readlink -m "$1" 2>/dev/null || printf %s "$1")"
    chmod 700 "$1"
    # A dynamic user exists only while its unit runs, and systemd then gives it the directory.
    case $2 in *[!0-9]*) id "$2" >/dev/null 2>&1 || return 0 ;; esac
    [ "$(id -u)" != 0 ] || chown "$2:$(id -g "$2" 2>/dev/null || echo "$2")" "$1"
}

# Creates the directory of a plan, and waits for a script of an earlier attempt that still works in it.
work_in() {
    [ -d "$1" ] || mkdir -m 700 "$1"
    own_as "$(dirname "$1")" "$1"
    exec 9>>"$1/lock"
    if command -v flock >/dev/null; then flock 9; fi
}

# Removes what a recovery has prepared in $1, unless it has used that. A script may still be working there.
forget_preparation() (
    [ -d "$1" ] || exit 0
    cd "$1"
    if [ -e lock ] && command -v flock >/dev/null; then flock lock true; fi
    if [ -e member ] || [ -e wal ] || [ -e swapping ]; then exit 0; fi
    rm -rf etcd etcdutl new copy snapshot.db lock restored copied ./*.log ./*.log.pid localhost:?
    rmdir "$1" 2>/dev/null || true
)

# The same for all recoveries in $1 other than $2.
forget_preparations() {
    for other in "$1"/etcd-tui-[0-9]*; do
        if [ "$other" != "$2" ] && [ -e "$other/etcdutl" ]; then forget_preparation "$other"; fi
    done
}

# Gives $2 the owner of $1.
own_as() {
    [ "$(id -u)" != 0 ] || chown -hR "$(stat -Lc %u:%g "$1")" "$2"
}

# Moves the directory $1 to $2, if it is there. Nothing is replaced.
move_aside() {
    [ -d "$1" ] || [ -L "$1" ] || return 0
    unused "$1"
    if [ -e "$2" ]; then mv "$1" "$2.$$"; else mv "$1" "$2"; fi
}

# Renames the log directory $1, and links it from the plan's directory $2, which may be on another
# volume. A log inside `member` has already moved with that.
move_log_aside() {
    [ -d "$1" ] || return 0
    move_aside "$1" "$1.${2##*/}"
    [ -e "$2/wal" ] || ln -s "$1.${2##*/}" "$2/wal"
}

# Puts a file in the place of `member` in $1. Without it, a reboot would start the member empty and with
# the flags of its first start, with which it may found a second cluster.
block_start() {
    [ -e "$1/member" ] || echo "etcd-tui is rebuilding this member: run its command again. Old data: $2" >"$1/member"
}

unblock_start() {
    [ ! -f "$1/member" ] || rm "$1/member"
}

has_log() {
    for segment in "$1"/*.wal; do [ -e "$segment" ] || return 1; done
}

# Prints the number of zeros that it leaves out at the end of the log segment $1, and the rest compressed.
# Much of a segment is only allocated, and comparing that is far cheaper than compressing it.
pack_segment() {
    size=$(stat -Lc %s "$1")
    for used in 1048576 8388608 33554432; do
        if [ "$used" -lt "$size" ] && cmp -s -i "$used:0" -n $((size - used)) "$1" /dev/zero 2>/dev/null; then
            echo $((size - used))
            head -c "$used" "$1" | gzip -1c
            return
        fi
    done
    echo 0
    gzip -1c <"$1"
}

# After a first start that has failed: blocks further starts in $1 unless the log $2 exists. $3 is the plan.
fail_to_join() {
    has_log "$2" || { move_aside "$1/member" "$3/unfinished" && block_start "$1" "$3"; } 2>/dev/null
    exit 1
}

# Copies the data directory $1 with the log $2 to $3. Links are followed, so the copy shares no file.
copy_data() {
    unused "$1/member"
    rm -rf "$3"
    mkdir -m 700 "$3"
    cp -RLp "$1/member" "$3/member"
    if [ "$(readlink -f "$2")" != "$(readlink -f "$1/member/wal")" ]; then
        rm -rf "$3/member/wal"
        cp -RLp "$2" "$3/member/wal"
    fi
}

# Gives the data directory $1 with the log $2 the restored data of the plan $3. It can be interrupted at
# any line and run again.
swap_data() {
    if [ -d "$3/new/member" ]; then
        own_as "$1" "$3/new"
        if [ ! -e "$3/swapping" ]; then
            move_aside "$1/member" "$3/member"
            block_start "$1" "$3"
            [ ! -d "$3/new/member/wal" ] || move_log_aside "$2" "$3"
            touch "$3/swapping"
        fi
        # A log inside `member` has no parent directory yet.
        [ ! -d "$(dirname "$2")" ] || place_log "$3/new/member/wal" "$2"
        sync
        unblock_start "$1"
        [ ! -e "$1/member" ] || fail "$1/member has appeared again: stop the member, and move it away"
        mv "$3/new/member" "$1/member"
    fi
    [ -d "$2" ] || place_log "$1/member/wal" "$2"
}

# Moves the restored log $1 to $2, which appears whole or not at all.
place_log() {
    [ -d "$1" ] || return 0
    if [ ! -d "$2" ]; then
        rm -rf "$2.etcd-tui-new"
        mkdir -p "$(dirname "$2")"
        cp -Rp "$1" "$2.etcd-tui-new"
        sync
        mv "$2.etcd-tui-new" "$2"
    fi
    rm -r "$1"
}

# Replaces this shell by a command in a session of its own: as the user $1, in the directory $2.
become() {
    user=$1
    cd "$2" 2>/dev/null || cd /
    shift 2
    if [ "$(id -u)" != 0 ] || [ "$user" = 0 ] || [ "$user" = root ]; then
        exec setsid "$@"
    elif group=$(id -g "$user" 2>/dev/null); then
        exec setsid setpriv --reuid="$user" --regid="$group" --init-groups "$@"
    fi
    exec setsid setpriv --reuid="$user" --regid="$user" --clear-groups "$@"
}

# Makes the input with which `sh -s` exports the quoted assignments $1, and becomes its arguments. So they
# do not act on the programs that change the user. With `command`, a name that the shell reserves is skipped.
use_variables() {
    start_input="unset PWD OLDPWD SHLVL
for _etcd_tui_variable in $1; do command export \"\$_etcd_tui_variable\" 2>/dev/null; done
exec \"\$@\" </dev/null"
}

use_input() {
    start_input=$1
}

print_input() {
    printf '%s' "${start_input:-}" 2>/dev/null
}

# Starts a command in the background with the log $1. The other arguments are those of `become`.
detach() {
    # etcd logs its variables.
    [ -e "$1" ] || (umask 077 && : >>"$1") 2>/dev/null || true
    print_input | (
        shift
        [ -n "${start_input:-}" ] || exec </dev/null
        become "$@"
    ) >>"$1" 2>&1 9>&- &
    unset start_input
}

# Runs a command of the user's, which may leave a process behind, or become one. $1 is the log.
run_own() {
    detach "$1" 0 . sh -c "$2"
    if has_ended $! "$(started $! | grep . || echo none)" 5 && ! wait $!; then
        fail "the command has failed: $2: $(tail -n 1 "$1")"
    fi
}

# The same for a command that ends a member, in whose log its words would be lost.
run_own_stop() {
    words=$(mktemp)
    (run_own "$words" "$1") && ended=0 || ended=$?
    rm -f "$words"
    return "$ended"
}

# Runs a member until it is ready, and stops it. The arguments are those of `detach`.
until_ready() {
    # shellcheck disable=SC2046 # The pid and the start time.
    [ ! -s "$1.pid" ] || terminate $(cat "$1.pid")
    : >"$1"
    detach "$@"
    pid=$!
    start=$(started "$pid" | grep . || echo none)
    echo "$pid $start" >"$1.pid"
    looks=6000
    until grep -q 'ready to serve client requests' "$1"; do
        [ "$(started "$pid")" = "$start" ] || fail_with_log "$1" "it has ended"
        if [ $((looks -= 1)) = 0 ]; then
            terminate "$pid" "$start"
            fail_with_log "$1" "it is not ready after 20 minutes"
        fi
        sleep 0.2
    done
    terminate "$pid" "$start"
    forget_variables "$1"
    rm "$1.pid"
}

# Removes the lines from the log $1 in which etcd repeats its variables and its settings.
forget_variables() {
    sed -i -E '/recognized (and used )?environment variable|starting an etcd server/d' "$1" 2>/dev/null || true
}

fail_with_log() {
    forget_variables "$1"
    fail "$2, see $1: $(last_error "$1")"
}

# Runs a command with the log $1.
quietly() {
    log=$1
    shift
    "$@" >"$log" 2>&1 || fail "$(last_error "$log")"
}

last_error() {
    { grep -E '"(fatal|panic)"|^panic|^Error|^flag |Error response| C \| ' "$1" || tail -n 1 "$1"; } | head -n 1 | cut -c1-400
}

# Prints the tool that restores snapshots of the etcd $1.
tool_of() {
    minor=$(minor_of "$1")
    [ -n "$minor" ] || fail "$1 cannot be run: start the member, or install the same etcd on its host"
    beside=$(dirname "$1")
    for tool in "$beside/etcdutl" "$(dirname "$(readlink -f "$1")")/etcdutl" \
        "$(command -v etcdutl)" "$beside/etcdctl" "$(command -v etcdctl)"; do
        if ETCDCTL_API=3 "$tool" version 2>/dev/null | head -n 1 | grep -qF " $minor." &&
            ETCDCTL_API=3 "$tool" snapshot restore --help 2>&1 | grep -q -- --data-dir; then
            printf '%s\n' "$tool"
            return 0
        fi
    done
    fail "there is no etcdutl $minor beside $1 or in \$PATH: install it"
}

minor_of() {
    "$1" --version | sed -n '1s/.* \([0-9]*\.[0-9]*\)\..*/\1/p'
}

# Puts the etcd $3 and its tool into $1, with the command $2 (cp or ln -s).
take_programs() {
    [ ! -x "$1/etcdutl" ] || return 0
    tool=$(tool_of "$3")
    rm -f "$1/etcd"
    $2 "$3" "$1/etcd"
    "$1/etcd" --version >/dev/null || fail "no program can be run in $1: is it mounted noexec?"
    $2 "$tool" "$1/etcdutl"
}

# The flags that raise the revision by $2, if the tool $1 has them.
raising() {
    if ETCDCTL_API=3 "$1" snapshot restore --help 2>&1 | grep -q -- --bump-revision; then
        echo "--bump-revision=$2" --mark-compacted
    fi
}

# Restores a snapshot with the tool $1 and the arguments after $2, and raises the revision by $2.
restore_with() {
    tool=$1 flags=$(raising "$1" "$2")
    shift 2
    # shellcheck disable=SC2086 # Two flags, or none.
    env -i ETCDCTL_API=3 "$tool" snapshot restore "$@" $flags
}

# Puts the program $1 in the place of $2, which is kept beside it. Its tools go with it.
install_over() {
    for name in etcdutl etcdctl ""; do
        new=$1 old=$2
        [ -z "$name" ] || new=$(dirname "$1")/$name old=$(dirname "$2")/$name
        if [ ! -x "$new" ] || cmp -s "$new" "$old"; then continue; fi
        if [ -e "$old" ]; then
            cp -P "$old" "$old.before-upgrade.$$"
            mv "$old.before-upgrade.$$" "$old.before-upgrade"
        fi
        cp "$new" "$old.$$"
        chmod 755 "$old.$$"
        mv "$old.$$" "$old"
    done
}

# Puts the certificate $4 in the place of the first one in the file $2, with the command $1 (mv or cp).
# The rest of the file stays, as do its owner, mode and label. The old file is kept with the suffix $3.
# openssl's description of the old certificate, which easy-rsa puts above it, is dropped.
install_certificate() {
    file=$(readlink -f "$2")
    trap 'rm -f "$file.etcd-tui-new"' EXIT
    [ -e "$file.before-$3" ] || cp -a "$file" "$file.before-$3"
    cp -a "$file" "$file.etcd-tui-new"
    {
        sed '/-----BEGIN CERTIFICATE-----/,$d' "$file" | sed '/^Certificate:[[:space:]]*$/,/^-----BEGIN /{/^-----BEGIN /!d;}'
        printf %s "$4"
        sed '1,/-----END CERTIFICATE-----/d' "$file"
    } >"$file.etcd-tui-new"
    sync "$file.etcd-tui-new" "$file.before-$3" 2>/dev/null || sync
    "$1" "$file.etcd-tui-new" "$file"
}

# Runs the command of etcd-tui after $1, also if the program $1 has the name etcd.
as_etcd_tui() {
    links=$(mktemp -d)
    ln -s "$1" "$links/etcd-tui"
    shift
    status=0
    "$links/etcd-tui" "$@" || status=$?
    rm -r "$links"
    return "$status"
}

# Prints those of the flags after $2 that the program $1 accepts and the program $2 does not.
removed_flags() {
    old=$1 new=$2
    shift 2
    for flag; do
        if ! env -i "$new" --version "$flag" >/dev/null 2>&1 &&
            env -i "$old" --version "$flag" >/dev/null 2>&1; then
            printf 'removed %s\n' "${flag%%=*}"
        fi
    done
}

# Runs a command until it ends, or until our input does.
follow() {
    exec 3<&0
    "$@" 2>&1 </dev/null &
    pid=$!
    { cat >/dev/null && kill "$pid"; } <&3 >/dev/null 2>&1 &
    wait "$pid"
}

# Exits if another marker has a key of this one. $0 is `etcd-tui-lock KIND TOKEN KEY,KEY HOLDER`.
sole_holder() {
    token=$(printf %s "$0" | cut -d' ' -f3) keys=$(printf %s "$0" | cut -d' ' -f4 | tr , '|')
    other=$(grep -lsx sh /proc/[0-9]*/comm | sed 's/comm$/cmdline/' | xargs cat 2>/dev/null | tr '\0' '\n' |
        grep -aE "^etcd-tui-lock [a-z]+ [0-9a-f]+ [0-9a-f,]*($keys)" | grep -avF " $token " | sort | head -n 1)
    [ -n "$other" ] || return 0
    printf '%s\n' "$other" | cut -d' ' -f5- >&2
    case $other in "etcd-tui-lock script "*) exit 98 ;; *) exit 97 ;; esac
}

# Prints a zero, and runs until its input closes or is silent for $1 seconds.
hold_lock() {
    printf '\0'
    while timeout "$1" sh -c 'read -r _'; do :; done
}
