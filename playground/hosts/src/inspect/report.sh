# shellcheck shell=sh
# Reports what runs etcd on this host, and changes nothing. Each line is a word and its fields; texts are
# base64 after a colon. `report` takes the names of systemd units that are known already.
# Of the processes in $known, as PID:START, only state and parent are reported.
set +e

# A host may be busy, so few processes are started.
field() {
    printf ' :'
    "$@" 2>/dev/null | base64 -w0
}

content() {
    printf ' :'
    base64 -w0 2>/dev/null <"$1"
}

# $1 is the path, and $2 the same as a field.
file() {
    [ -f "$1" ] && [ -r "$1" ] || return 0
    printf 'file :%s' "$2"
    field head -c 1048576 "$1"
    echo
}

# The beginning of the last segment of a log.
wal() {
    for segment in "$1"/*.wal; do :; done
    [ -e "$segment" ] || return 0
    printf 'wal :%s' "$2"
    field head -c 256 "$segment"
    echo
}

addresses() {
    cat /proc/sys/kernel/hostname
    hostname -I || ip -o address | tr -s ' ' | cut -d' ' -f4 | cut -d/ -f1
}

is_same() {
    # shellcheck disable=SC3013 # dash and BusyBox have it.
    if [ "$1" -ef "$2" ]; then printf ' y'; else printf ' n'; fi
}

process() {
    at=/proc/$1
    read -r stat 2>/dev/null <"$at/stat" || return 0
    # shellcheck disable=SC2086 # Its state, its parent and its start time are words of it.
    set -- "$1" ${stat##*) }
    while read -r group; do
        case $group in *.service) units="$units ${group##*/}" ;; esac
    done 2>/dev/null <"$at/cgroup"
    case " ${known:-} " in *" $1:${21} "*)
        echo "known $1:${21} $2 $3"
        return 0
        ;;
    esac
    printf 'process %s %s %s %s' "$1" "$2" "$3" "${21}"
    is_same "$at/ns/net" /proc/self/ns/net
    is_same "$at/root/" /
    content "$at/status"
    content "$at/cmdline"
    content "$at/environ"
    field readlink "$at/cwd"
    field readlink "$at/exe"
    if [ -f "$at/fd/2" ]; then field readlink "$at/fd/2"; else printf ' :'; fi
    # shellcheck disable=SC2012 # The targets of the links are wanted.
    log=$(ls -ln "$at/fd" 2>/dev/null | sed -n '/\.wal\( (deleted)\)*$/{s/ -> .*//;s/.* //p;q;}')
    field head -c 256 "$at/fd/${log:-none}"
    echo
}

report() {
    printf addresses
    field addresses
    echo
    units="etcd.service $*"
    pids=$(etcd_pids)
    for pid in $pids; do process "$pid"; done
    units="$units $(systemctl list-units --all --plain --no-legend 'etcd*.service' 2>/dev/null | cut -d' ' -f1)"
    shown=
    for unit in $units; do
        case "$shown " in *" $unit "*) continue ;; esac
        shown="$shown $unit"
        printf unit
        field systemctl show "$unit" -p \
            Id,LoadState,MainPID,ExecStart,Environment,EnvironmentFiles,User,WorkingDirectory
        echo
    done
    for engine in docker podman; do
        command -v "$engine" >/dev/null || continue
        timeout 5 "$engine" ps -a --no-trunc --format '{{.ID}} {{.Image}} {{.Command}} {{.Names}}' 2>/dev/null |
            grep etcd | grep -v ' k8s_' | while read -r id _; do
            printf 'container %s' "$engine"
            field "$engine" inspect "$id"
            echo
        done
    done
    # A process may have ended since it was listed. Its unit no longer names it, so it would look plain.
    for pid in $pids; do
        read -r stat 2>/dev/null <"/proc/$pid/stat" || stat=Z
        case ${stat##*) } in [ZX]*) echo "ended $pid" ;; esac
    done
}
