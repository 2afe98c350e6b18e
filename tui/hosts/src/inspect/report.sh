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

# The same if it is a script.
script() {
    [ "$(head -c 2 "$1" 2>/dev/null)" != '#!' ] || file "$@"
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

# Whether process $1 with the status line $2 is a shell, or another program that only passes control on.
is_wrapper() {
    name=${2#*(}
    case ${name%)*} in sh | ?ash | su | sudo | runuser | tini | docker-init | dumb-init | catatonit) return 0 ;; esac
    # A script has its own name.
    # shellcheck disable=SC3013 # dash and BusyBox have it.
    [ "/proc/$1/exe" -ef "/proc/$1/root/bin/sh" ] || [ "/proc/$1/exe" -ef "/proc/$1/root/bin/bash" ]
}

# The unit of process $1, and its ancestors up to the first one that is no wrapper.
lineage() {
    unit=- next=$1
    while read -r group; do
        case $group in
        */user@*/*.service) unit=user:${group##*/} ;;
        */user@*) ;;
        *.service) unit=${group##*/} units="$units ${group##*/}" ;;
        esac
    done 2>/dev/null <"/proc/$1/cgroup"
    printf 'lineage %s %s' "$1" "$unit"
    while [ "$next" -gt 0 ] && read -r line 2>/dev/null <"/proc/$next/stat"; do
        printf ' %s' "$next"
        content "/proc/$next/cmdline"
        [ "$next" = "$1" ] || is_wrapper "$next" "$line" || break
        line=${line##*) ? }
        next=${line%% *}
    done
    echo
}

# Prints the line $1 with the output of a command, or that the command has failed.
ask() {
    word=$1
    shift
    if said=$("$@" 2>/dev/null); then printf %s "$word"; else printf 'failed %s' "$word"; fi
    field printf %s "$said"
    echo
}

containers() {
    listed=$(timeout "${engine_seconds:-5}" "$1" ps -a --no-trunc --format '{{.ID}} {{.Image}} {{.Command}} {{.Names}}') || return
    ids=$(printf '%s\n' "$listed" | grep etcd | grep -v ' k8s_' | cut -d' ' -f1)
    for id in $ids; do
        if shown=$(timeout "${engine_seconds:-5}" "$1" inspect "$id"); then
            printf '%s\n' "$shown"
        else
            # A unit that restarts may just have removed its container.
            left=$(timeout "${engine_seconds:-5}" "$1" ps -aq --no-trunc) || return
            case $left in *"$id"*) return 1 ;; esac
        fi
    done
}

# Each argument once, unless it is a template.
distinct_units() {
    shown=
    for unit; do
        case "$shown " in *" ${unit##*/} "*) continue ;; esac
        case $unit in *@.service) ;; *) shown="$shown ${unit##*/}" ;; esac
    done
}

process() {
    at=/proc/$1
    read -r stat 2>/dev/null <"$at/stat" || return 0
    # shellcheck disable=SC2086 # Its state, its parent and its start time are words of it.
    set -- "$1" ${stat##*) }
    case " ${known:-} " in *" $1:${21} "*)
        echo "known $1:${21} $2 $3"
        return 0
        ;;
    esac
    # Of our own commands, only `node` is a member. The shell drops the zeros between the words.
    read -r words 2>/dev/null <"$at/cmdline"
    case $stat$words in *'(etcd-tui)'*node* | *etcd-tui) ;; *'(etcd-tui)'*) return 0 ;; esac
    lineage "$1"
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
    for engine in docker podman; do
        command -v "$engine" >/dev/null || continue
        ask "container $engine" containers "$engine"
        # The clients that are attached to containers, and the units that may start some.
        clients=$(grep -lsxE "$engine(-compose)?" /proc/[0-9]*/comm | cut -d/ -f3)
        for pid in $clients; do lineage "$pid"; done
        units="$units $(grep -ls "^Exec.*$engine" /etc/systemd/system/*.service /run/systemd/generator/*.service)"
    done
    if command -v systemctl >/dev/null; then
        read -r init 2>/dev/null </proc/1/comm && echo "init $init"
        # shellcheck disable=SC2046,SC2086 # Names of units have no blanks.
        distinct_units $units $(systemctl list-units --all --plain --no-legend '*etcd*.service' 2>/dev/null | cut -d' ' -f1)
        properties=Id,LoadState,ActiveState,SubState,Job,MainPID,ExecStart,Environment,EnvironmentFiles,User
        # shellcheck disable=SC2086
        ask unit systemctl show $shown -p "$properties,WorkingDirectory,Transient,RefuseManualStart,RefuseManualStop,BoundBy"
    fi
    # A process may have ended since it was listed. Its unit no longer names it, so it would look plain.
    for pid in $pids; do
        read -r stat 2>/dev/null <"/proc/$pid/stat" || stat=Z
        case ${stat##*) } in [ZX]*) echo "ended $pid" ;; esac
    done
}
