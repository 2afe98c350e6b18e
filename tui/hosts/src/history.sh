# shellcheck shell=sh
# Prints logs from a time on, in seconds since 1970. A few earlier lines show that a log reaches back further.

unpacked() {
    case $1 in
        *.gz) gzip -dc "$1" ;;
        *.zst) zstd -dcq "$1" ;;
        *.xz) xz -dc "$1" ;;
        *.bz2) bzip2 -dc "$1" ;;
        *) cat "$1" ;;
    esac
}

# Prints the files after the time $1, the oldest first. One that cannot be read does not stop the others.
files_since() {
    since=$1
    shift
    # shellcheck disable=SC2010 # Only ls sorts by time everywhere.
    files=$(ls -Ltrd "$@" 2>/dev/null | grep -v '\.tmp$') || fail "$1 does not exist, or may not be read"
    printf '%s\n' "$files" | {
        status=0
        while IFS= read -r file; do
            if [ "$(stat -Lc %Y "$file")" -lt "$since" ]; then
                unpacked "$file" 2>/dev/null | head -n 20
            else
                unpacked "$file" || status=1
            fi
            echo
        done
        exit "$status"
    }
}

# The file $2, with the names that logrotate and etcd's own rotation give to its predecessors.
rotated_since() {
    stem=${2%.*}
    extension=${2#"$stem"}
    files_since "$1" "$2" "$2".[0-9]* "$2"-[0-9]* "$stem"-[0-9][0-9][0-9][0-9]-[0-9][0-9]-[0-9][0-9]T*"$extension"*
}

# All containers of the static pod that the kubelet has kept.
pod_logs_since() {
    files_since "$1" /var/log/pods/kube-system_etcd-*/etcd/*.log*
}

journal_since() {
    journalctl -u "$2" -o json --all --no-pager --reverse --until "@$(($1 - 1))" 2>/dev/null | head -n 20
    journalctl -u "$2" -o json --all --no-pager --since "@$1"
}

# $2 is docker or podman, and $3 the container.
container_since() {
    "$2" logs --timestamps --until "$1" "$3" 2>&1 | head -n 20
    "$2" logs --timestamps --since "$1" "$3" 2>&1
}
