# shellcheck shell=sh
# Reports what a process uses and waits for, at the beginning and at the end of a period. It changes nothing.
set +e

# The directories of the cgroups of process $1 that can limit its CPU or memory, and of their ancestors.
cgroups() {
    while IFS=: read -r _ controllers path; do
        case ,$controllers, in
        ,,) top=/sys/fs/cgroup ;;
        *,cpu,*) top=/sys/fs/cgroup/cpu ;;
        *,memory,*) top=/sys/fs/cgroup/memory ;;
        *) continue ;;
        esac
        path=${path%/}
        while [ -n "$path" ]; do
            printf '%s\n' "$top$path"
            path=${path%/*}
        done
        echo "$top"
    done <"/proc/$1/cgroup"
}

# Hundredths of a second since the boot.
clock() {
    read -r clock _ </proc/uptime
    clock=${clock%.*}${clock#*.}
}

# A container has a network of its own, but often no ss.
sockets() {
    # shellcheck disable=SC3013 # dash and BusyBox have it.
    if [ "/proc/$1/ns/net" -ef /proc/self/ns/net ]; then
        ss -tin "$2"
    else
        nsenter -t "$1" -n ss -tin "$2"
    fi
}

# $2 and $3 are filters for the sockets of peers and of clients.
sample() {
    clock
    echo "@sample $clock"
    (cd "/proc/$1" && grep -H '' stat && grep -H 'open files' limits && cat task/*/schedstat | sed 's/^/schedstat:/')
    # shellcheck disable=SC2012 # The names are numbers.
    echo "descriptors:$(ls "/proc/$1/fd" | wc -l)"
    printf '%s\n' "$cgroups" | while IFS= read -r group; do
        echo @cgroup
        cd "$group" && grep -H '' cpu.stat memory.events memory.pressure memory.max memory.high \
            memory.failcnt memory.oom_control memory.limit_in_bytes
    done
    echo @peers
    sockets "$1" "$2" | head -n 2000
    echo @clients
    sockets "$1" "$3" | head -n 8000
    echo
}

# Watches process $1 for $2 hundredths of a second, and looks at its threads after each pause of $3 seconds.
usage() {
    cgroups=$(cgroups "$1")
    sample "$1" "$4" "$5"
    echo "@looks $(uname -m)"
    end=$((clock + $2))
    while [ "$clock" -lt "$end" ] && read -r stat <"/proc/$1/stat"; do
        stat=${stat##*) }
        # shellcheck disable=SC2046 # One word for each thread.
        echo "${stat%% *}" $(cut -d' ' -f1 "/proc/$1"/task/*/syscall)
        sleep "$3"
        clock
    done
    sample "$1" "$4" "$5"
    echo @host
    grep -E '^Mem(Total|Available):' /proc/meminfo
} 2>/dev/null
