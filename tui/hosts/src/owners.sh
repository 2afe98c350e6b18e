# shellcheck shell=sh
# The functions that work through a member's owner: systemd, the kubelet, or another supervisor.
# What they change for a first start is undone by `end_first_start`, also in a later attempt.

# Stops the unit $1, but not the units that require it, because a start would not bring those back.
stop_unit() {
    systemctl stop "$@" --job-mode=ignore-requirements
}

# Freezes process $1, tells its owner to stop it with the command after $1, and kills it. So the owner
# does not start it again. An owner's SIGCONT ends the wait, before a graceful shutdown gets far.
kill_held() {
    pid=$1
    shift
    kill -STOP "$pid"
    "$@" &
    was=
    while read -r held <"/proc/$pid/stat" && read -r holder <"/proc/$!/stat"; do
        case ${holder##*) } in Z*) break ;; esac
        case $was${held##*) } in T*) was=stopped ;; stopped[!T]*) break ;; esac
    done 2>/dev/null
    kill -KILL "$pid" 2>/dev/null || true
    wait $!
}

# Moves the manifest $1 to $2, out of the kubelet's sight.
park() {
    [ ! -e "$1" ] || mv "$1" "$2"
}

# The log of the static pod's latest container.
pod_log() {
    # shellcheck disable=SC2012 # The kubelet's names are plain.
    ls -t /var/log/pods/kube-system_etcd-*/etcd/*.log | head -n 1
}

# Waits until no member uses $1. A kubelet may just have started its container again.
await_unused() {
    limit=$(($(date +%s) + ${patience:?}))
    while is_used "$1" && [ "$(date +%s)" -lt "$limit" ]; do sleep 0.5; done
    unused "$1"
}

# The last ExecStart of the unit $1 as it is written, with its quotes, variables and specifiers.
exec_start() {
    systemctl cat "$1" | sed '/^[[:space:]]*[#;]/d' | sed -e :a -e '/\\$/{' -e '$s/\\$//;$!N;s/\\\n/ /;ba' -e '}' |
        sed -n 's/^[[:space:]]*ExecStart[[:space:]]*=//p' | tail -n 1
}

# Gives the unit $1 the further flags $2 and the variables after them, until the next reboot at most. A failure
# must show, and the usual timeout of a start is too short to receive a large database.
add_drop_in() {
    start=$(exec_start "$1") drop_in=/run/systemd/system/$1.d/zz-etcd-tui-join
    mkdir -p "${drop_in%/*}"
    (shift 2 && printf '%s\n' "$@") >"$drop_in.env"
    (
        umask 077
        printf '[Service]\nRestart=no\nTimeoutStartSec=20min\nEnvironmentFile=%s\n' "$drop_in.env" >"$drop_in.conf"
        [ -z "$2" ] || printf 'ExecStart=\nExecStart=%s %s\n' "$start" "$2" >>"$drop_in.conf"
    )
    systemctl daemon-reload
}

# Keeps a copy of the file $1, which is then changed in place: a container may have mounted it.
keep_original() {
    cp -p "$1" "$1.etcd-tui-new"
    mv "$1.etcd-tui-new" "$1.etcd-tui-original"
    sync "$1.etcd-tui-original" 2>/dev/null || sync
}

# Removes the drop-in of the unit $1, and restores the file $2. Either may be empty.
end_first_start() {
    if [ -n "$2" ] && [ -e "$2.etcd-tui-original" ]; then
        cat "$2.etcd-tui-original" >"$2"
        touch -r "$2.etcd-tui-original" "$2" 2>/dev/null || true
        sync "$2" 2>/dev/null || sync
        rm "$2.etcd-tui-original"
    fi
    drop_in=/run/systemd/system/$1.d/zz-etcd-tui-join
    [ -e "$drop_in.env" ] || return 0
    rm -f "$drop_in.conf"
    systemctl daemon-reload
    rm "$drop_in.env"
    rmdir "${drop_in%/*}" 2>/dev/null || true
}

# Whether the unit $1 is stopped, and no start of it is queued.
is_stopped() {
    shown=$(systemctl show "$1" -p ActiveState,Job) || return 1
    case $shown in *Job=[1-9]*) return 1 ;; *=inactive* | *=failed*) return 0 ;; *) return 1 ;; esac
}

# Waits until the member has made the log $1. From then on etcd ignores the flags of joining.
# $2 is its unit, which must also have finished its start, or empty.
has_joined() {
    limit=$(($(date +%s) + ${patience:?}))
    until has_log "$1"; do
        if [ "$(date +%s)" -ge "$limit" ] || { [ -n "$2" ] && is_stopped "$2"; }; then return 1; fi
        sleep 0.5
    done
    while [ -n "$2" ] && [ "$(systemctl show "$2" -p ActiveState)" = ActiveState=activating ]; do sleep 1; done
}

# In the manifest $1, puts the line "- $3" in the place of the flag $2.
set_flag() {
    cp -p "$1" "$1.new"
    while IFS= read -r line || [ -n "$line" ]; do
        case $line in
        *"- --$2="* | *"- \"--$2="*) ;;
        *"- --name="*) printf '%s\n%s- %s\n' "$line" "${line%%-*}" "$3" ;;
        *) printf '%s\n' "$line" ;;
        esac
    done <"$1" >"$1.new"
    mv "$1.new" "$1"
}

# In the manifest $1, replaces the image $2 by $3.
set_image() {
    cp -p "$1" "$1.new"
    while IFS= read -r line || [ -n "$line" ]; do
        case $line in
        *"image: "*"$2"*) printf '%s%s%s\n' "${line%%"$2"*}" "$3" "${line#*"$2"}" ;;
        *) printf '%s\n' "$line" ;;
        esac
    done <"$1" >"$1.new"
    mv "$1.new" "$1"
}
