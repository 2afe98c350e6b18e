# shellcheck shell=sh
# The functions of a trial start. Its script sets $scratch, and defines `launch` and `end_launch`.
# It runs in a subshell, whose trap removes the process and the directory also if the operator is killed.

# etcd allocates two log segments of 64 MB, and as much again stays free for the member.
trial_kib=256000
trial='' operator=''

is_alive() {
    read -r stat 2>/dev/null <"/proc/$1/stat" && case ${stat##*) } in Z*) false ;; esac
}

# The input of the script, which is descriptor 3, closes when the operator is gone.
begin_trial() {
    needs_programs setsid timeout stat df
    trap end_trial EXIT
    trap 'exit 1' TERM INT
    cat <&3 >/dev/null 2>&1 &
    operator=$!
    pauses=$((${patience:?} * 10))
}

end_trial() {
    set +e
    trap '' TERM INT
    if [ -n "$trial" ]; then
        end_launch
        kill -TERM "-$trial" || kill -TERM "$trial"
        pauses=40
        while is_alive "$trial" && [ $((pauses -= 1)) -gt 0 ]; do sleep 0.05; done
        kill -KILL "-$trial"
        # A service manager may have begun the start only now.
        is_alive "$operator" || end_launch
    fi
    rm -rf "${scratch:?}" || { sleep 1 && rm -rf "$scratch"; }
    ! is_alive "$operator" || kill "$operator"
} >/dev/null 2>&1

pause() {
    is_alive "$operator" || exit 1
    [ $((pauses -= 1)) -gt 0 ] || untested "the trial has not ended in $patience s: --command-timeout allows more time"
    sleep 0.1
}

# Whether process $1 has a segment of the log $2 open.
has_open_log() {
    for open in "/proc/$1/fd"/*; do
        [ -f "$open" ] || continue
        for segment in "$2"/*.wal; do
            # shellcheck disable=SC3013 # dash and BusyBox have it.
            if [ "$open" -ef "$segment" ]; then return 0; fi
        done
    done
    return 1
}

# Prints the sockets that listen at $2 in the network of process $1. $2 is a pattern for /proc/net/tcp.
listeners() {
    grep -hsE "^ *[0-9]+: $2 [0:]+ 0A " "/proc/$1/net/tcp" "/proc/$1/net/tcp6" |
        while read -r _ _ _ _ _ _ _ _ _ inode _; do echo "socket:[$inode]"; done
}

# Whether process $1 itself listens at $2.
listens() {
    sockets=$(listeners "$1" "$2")
    # shellcheck disable=SC2010 # The targets of the links are wanted.
    [ -n "$sockets" ] && ls -ln "/proc/$1/fd" 2>/dev/null | grep -qF "$sockets"
}

# Checks that the successor of process $1 can listen at the URL $4, with the pattern $2 and the IPv4 address $3.
can_listen() {
    if [ -n "$(listeners "$1" "$2")" ] && ! listens "$1" "$2" && is_alive "$1"; then
        refute "it is set to listen at $4, which another process uses: change the setting, or stop that process"
    fi
    case $3 in 0.0.0.0 | 127.*) return 0 ;; esac
    if grep -qsx 0 /proc/sys/net/ipv4/ip_nonlocal_bind && grep -qs LOCAL "/proc/$1/net/fib_trie" &&
        ! grep -qwF "$3" "/proc/$1/net/fib_trie"; then
        refute "it is set to listen at $4, and its host does not have that address: correct the setting"
    fi
}

# Checks that a start as the user $2 can write to the file system of $1. Root may use its reserved blocks.
is_not_full() {
    [ -d "$1" ] || return 0
    case $2 in 0 | root) blocks=%f ;; *) blocks=%a ;; esac
    # shellcheck disable=SC2046 # Five numbers.
    set -- "$1" $(stat -fc "%b $blocks %S %c %d" "$1")
    if [ "$2" -gt 0 ] && [ $(($3 * $4 / 1024)) -lt 1024 ]; then
        refute "the file system of $1 is full, so it would not start again: free some space, or enlarge the volume"
    elif [ "$5" != 0 ] && [ "$6" = 0 ]; then
        refute "the file system of $1 has no free inode, so it would not start again: delete some files"
    fi
}

free_kib() {
    echo $(($(stat -fc '%a * %S' "$1") / 1024))
}

# Makes $scratch in the data directory $1, with room for $2 KiB beside the data. Where space is scarce, the
# trials on one file system take turns.
make_scratch() {
    [ -d "$1" ] || untested "its data directory $1 does not exist"
    # Only the crash of a host leaves one behind.
    find "$1/" -maxdepth 1 -name 'etcd-tui-trial-*' -mmin "+$((patience / 20 + 60))" -exec rm -rf {} + 2>/dev/null || true
    needed=$((trial_kib + $2))
    if [ "$(free_kib "$1")" -lt $((16 * needed)) ]; then
        needs_programs flock
        exec 8<"$(df -P "$1" | sed -n '$s/.*%  *//p')"
        until flock -n 8; do pause; done
    fi
    free=$(free_kib "$1")
    [ "$free" -ge "$needed" ] ||
        untested "$1 has $((free / 1024)) MiB of free space, and a trial needs $((needed / 1024)) MiB"
    if ! said=$(LC_ALL=C mkdir -m 700 "$scratch" 2>&1); then
        case $said in *Read-only*) refute "$1 is read-only, so it would not start again: check its mount" ;; esac
        untested "$said"
    fi
    # Nothing in it is opened for writing once it belongs to the member's user.
    exec 7>>"$scratch/log"
}

# Sets $uid, $gid and $groups to those with which the user $2 runs the successor of process $1.
find_user() {
    uid=$2 user_name=$2
    case $2 in *[!0-9]*) uid=$(id -u -- "$2" 2>/dev/null) || uid= ;; esac
    running_uid=$(status_of "$1" Uid | cut -f2)
    gid=$(status_of "$1" Gid | cut -f2) groups=$(status_of "$1" Groups | tr ' ' ,)
    [ -n "$running_uid" ] || untested "its process has ended"
    if [ -n "$uid" ] && [ "$uid" != "$running_uid" ]; then
        gid=$(id -g -- "$2") groups=$(id -G -- "$2" | tr ' ' ,)
    fi
}

give_scratch() {
    [ "$(id -u)" != 0 ] || chown -hR "${uid:-$running_uid}:$gid" "$scratch"
}

# systemd would give the member's own directories to another user.
keeps_user() {
    [ "${uid:-$running_uid}" = "$running_uid" ] || untested "its unit now names another user, to whom systemd will give its files"
}

# A dynamic user has an id only while a unit with its name runs.
keeps_dynamic_user() {
    [ "$(readlink "/run/systemd/dynamic-uid/direct:$running_uid" || head -n 1 "/run/systemd/dynamic-uid/$running_uid")" = "$user_name" ] ||
        untested "its unit now names another dynamic user, to whom systemd will give its files"
}

copy_program() {
    cp "$1" "$scratch/etcd"
    chmod 755 "$scratch/etcd"
    [ -x "$scratch/etcd" ] || untested "no program can be run in ${scratch%/*}, which is mounted noexec"
}

# Checks that the output of a plain process can go to the file $1 again.
can_append() {
    [ -w "$1" ] || { [ ! -e "$1" ] && [ -w "${1%/*}/" ]; } ||
        refute "its log $1 cannot be written, so it would not start again: restore that file or its directory"
}

# The arguments are a directory and a command.
as_found_user() {
    directory=$1
    shift
    if [ "$(id -u)" != "$uid" ]; then set -- setpriv --reuid="$uid" --regid="$gid" --groups="${groups:-$gid}" "$@"; fi
    become 0 "$directory" "$@"
}

# Checks that the container of the member can be entered with the rights that the process has.
can_enter() {
    needs_programs nsenter
    [ "$(id -u)" = 0 ] || untested "only root can enter its container"
    case $uid:${groups:-$gid} in 0:* | *:"$gid") ;; *) doubt "the trial lacks the further groups of its container" ;; esac
}

# Fails with the status 77, and prints the path, unless the first path can be read and the others written.
# shellcheck disable=SC2016 # Another shell expands it.
probe='[ -r "$1" ] || { echo "$1"; exit 77; }; shift; for path; do [ -w "$path" ] || { [ ! -e "$path" ] && [ -w "${path%/*}/" ]; } || { echo "$path"; exit 77; }; done'

# Launches a shell in the place of etcd, which shows that the launcher works and that the paths can be opened.
# $1 is `refute` if the real start has the same launcher, and otherwise `untested`.
probe_launcher() {
    verdict=$1
    shift
    said=$(print_input | launch /bin/sh -c "$probe" probe "$@" 2>&1) && return 0
    status=$? said=$(printf '%s\n' "$said" | head -n 1)
    case $status in
    77) refute "it could not open $said after a start: check the owner and mode of that path, and the member's sandbox" ;;
    124 | 137 | 143) verdict=untested ;;
    200) refute "the WorkingDirectory of its unit cannot be entered: correct the unit" ;;
    216 | 217) refute "the user or a group of its unit does not exist: correct the unit" ;;
    243) refute "a credential of its unit cannot be loaded: restore that file" ;;
    esac
    [ "$verdict" != refute ] ||
        refute "no program can be started as its user ($said): install setpriv of util-linux, or use --start-command"
    untested "no trial can be launched as its user: ${said:-the launcher exits with the status $status}"
}

# Runs a command in a transient unit. systemd would expand the dollar signs after `--`.
in_transient_unit() {
    is_command=false
    for word; do
        shift
        case $is_command$word in
        false--) is_command=true ;;
        true*\$*) word=$(printf %s "$word" | sed 's/\$/$$/g') ;;
        esac
        set -- "$@" "$word"
    done
    become 0 / systemd-run --quiet --wait --pipe --collect --description='Trial start by etcd-tui' \
        --property=TimeoutStopSec=2 --property="RuntimeMaxSec=$((2 * patience))" "$@" </dev/null
}

# Launches the command, and waits until it serves. etcd says that it is ready before it loads the
# certificate for its clients.
try_start() {
    print_input | launch "$@" >&7 2>&7 3<&- &
    trial=$!
    until grep -qE 'serving (insecure )?client (traffic|requests)' "$scratch/log"; do
        if ! is_alive "$trial"; then
            wait "$trial" && status=0 || status=$?
            head -n 400 "$scratch/log" | cut -c1-4000 | sed 's/^/log /'
            printf '\nexited %s\n' "$status"
            exit 0
        fi
        pause
    done
    echo passed
}
