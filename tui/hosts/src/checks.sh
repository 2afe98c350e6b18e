# shellcheck shell=sh
# The preflight checks on a member's host. They leave the member and its data unchanged. A check fails
# with its cause and its fix, and prints what the user should know after the word `note`.

note() {
    printf 'note %s\n' "$*"
}

# Prints the directory $1, or its nearest ancestor that exists.
nearest() {
    if [ -d "$1" ]; then printf '%s\n' "$1"; else nearest "$(dirname "$1")"; fi
}

size_of() {
    du -skcL "$@" | tail -n 1 | cut -f1
}

# Fails unless $2 KiB can be written below $1.
has_room() {
    at=$(nearest "$1")
    [ -w "$at" ] || fail "$at is not writable: check its permissions and its mount"
    free=$(df -Pk "$at" | tail -n 1 | tr -s ' ' | cut -d' ' -f4)
    [ "$free" -gt "$2" ] ||
        fail "$at has $((free / 1024)) MiB of free space, and $(($2 / 1024)) MiB are needed: free some, or enlarge the volume"
}

has_programs() {
    for program; do
        found=$(command -v "$program") || found=
        # BusyBox may have a program built in, which has no path.
        [ -x "$found" ] || [ "$found" = "${program##*/}" ] || fail "$program is missing or not executable: install it"
    done
}

# Fails if a volume is mounted at or below $1, because a rename cannot move it.
can_move() {
    [ -d "$1" ] && [ ! -L "$1" ] && [ -r /proc/self/mountinfo ] || return 0
    real=$(readlink -f "$1" | sed 's/ /\\040/g')
    while read -r _ _ _ _ mounted _; do
        case $mounted/ in "$real"/*)
            fail "$mounted is a mount point, so its data cannot be moved aside: use a subdirectory of the volume"
            ;;
        esac
    done </proc/self/mountinfo
}

# Checks that the data directory $1 with the log $2 can be moved aside, and can take $3 KiB of new data.
can_rebuild() {
    case $1/ in "$2"/*) fail "the log directory $2 contains the data directory: give the log its own" ;; esac
    can_move "$1/member"
    can_move "$2"
    for link in "$1/member" "$1/member/snap" "$2"; do
        [ ! -L "$link" ] || note "the link $link is not kept: the new data is stored in its place, and its target is unchanged"
    done
    # etcd allocates two log segments of 64 MB.
    log_kib=128000 log_parent=$(nearest "$(dirname "$2")")
    case $2 in "$1"/member/*) log_parent=$(nearest "$1") ;; esac
    has_room "$log_parent" "$log_kib"
    [ "$(stat -Lc %d "$log_parent")" = "$(stat -Lc %d "$(nearest "$1")")" ] || log_kib=0
    has_room "$1" $(($3 + log_kib))
}

# Prints the status of the database in the data directory $2 as the tool $1 sees it, or `damaged` and
# the cause. A running member locks its database, so a temporary copy is read.
examine() {
    database=$2/member/snap/db
    if is_used "$2/member"; then
        rm -f "$2"/etcd-tui-examined.*
        has_room "$2" $((2 * $(size_of "$database")))
        copy=$2/etcd-tui-examined.$$
        trap 'rm -f "$copy"' EXIT
        cp "$database" "$copy"
        database=$copy
    fi
    status=0
    said=$(timeout 600 env -i ETCDCTL_API=3 "$1" snapshot status "$database" -w json 2>&1) || status=$?
    [ "$status" -lt 124 ] || fail "$1 was ended before it had read $database"
    [ "$status" = 0 ] || printf 'damaged '
    printf '%s\n' "$said" | grep -E '^(Error|panic|fatal|\{"hash")' | head -n 1 | cut -c1-200
}

# Prints the path of the database that process $1 has open.
open_database() {
    for open in "/proc/$1/fd"/*; do readlink "$open" || true; done | grep '/member/snap/db$' | head -n 1
}

# Checks with the tool of the etcd $1 that the data directory $2 with the log $3 has no v2 keys.
has_no_v2_keys() {
    if ! tool=$(tool_of "$1" 2>/dev/null) || ! "$tool" check v2store --help 2>&1 | grep -q -- --wal-dir; then
        note "the v2 store is not checked, because no etcdutl here can do that"
    elif ! said=$("$tool" check v2store --data-dir="$2" --wal-dir="$3" 2>&1); then
        fail "etcd 3.6 needs an empty v2 store, see its upgrade guide: $(printf '%s\n' "$said" | tail -n 1)"
    fi
}

# Pulls the image $1 unless the host has it.
has_image() {
    if ctr -n k8s.io images list -q 2>/dev/null | grep -qxF "$1"; then
        return 0
    elif ! crictl version >/dev/null 2>&1; then
        note "$1 is not checked, because crictl does not run: if it does not start, the old image is restored"
    elif ! crictl inspecti "$1" >/dev/null 2>&1 && ! said=$(crictl pull "$1" 2>&1); then
        fail "the image $1 cannot be pulled: $(printf '%s\n' "$said" | tail -n 1 | cut -c1-300)"
    fi
}

# The programs that the scripts for moving data use.
has_basics() {
    has_programs cat chmod chown cp cut date df dirname du env grep head id ln mkdir mktemp mv readlink rm rmdir sed \
        sleep stat sync tail timeout touch tr
}

# Checks that the unit $1 would start as it runs now.
can_start_unit() {
    [ "$(id -u)" = 0 ] || fail "$1 can be controlled only as root: allow sudo without a password"
    shown=$(systemctl show "$1" -p NeedDaemonReload,EnvironmentFiles)
    case $shown in *NeedDaemonReload=yes*)
        fail "$1 has changed on disk: check it, and run systemctl daemon-reload"
        ;;
    esac
    printf '%s\n' "$shown" | sed -n 's/^EnvironmentFiles*=\([^*]*\) (ignore_errors=no)$/\1/p' | while read -r file; do
        [ -e "$file" ] || fail "$1 needs $file, which is missing: restore it"
    done
}

# Checks that a drop-in for the unit $1 can be written, and would have the last word.
can_add_drop_in() {
    has_room /run/systemd/system 16384
    [ -n "$(exec_start "$1")" ] || fail "systemctl cat $1 shows no ExecStart"
    last=$({ systemctl show "$1" -p DropInPaths | sed -n 's/^DropInPaths=//p' | tr ' ' '\n' | sed 's,.*/,,'
        echo zz-etcd-tui-join.conf; } | LC_ALL=C sort | tail -n 1)
    [ "$last" = zz-etcd-tui-join.conf ] || fail "the drop-in $last of $1 would override the --initial-cluster flags: rename it"
}

# Checks that the file $1 can be changed for a start, and that the unit $2 does not write it anew.
can_edit() {
    { true >>"$1"; } 2>/dev/null || fail "$1 must get the --initial-cluster flags, and is read-only: make it writable"
    has_room "$(dirname "$1")" 1024
    if [ -n "$2" ] && systemctl show "$2" -p ExecStartPre | grep -qF "$1"; then
        fail "$2 may write $1 at each start, so the --initial-cluster flags cannot be passed: replace the member by hand"
    fi
}

# Checks that process $1 has the directory $2 where the host has it.
shares_directory() {
    # shellcheck disable=SC3013 # dash and BusyBox have it.
    [ ! -e "/proc/$1/root$2/member" ] || [ "/proc/$1/root$2/member" -ef "$2/member" ] ||
        fail "its sandbox has another $2 than its host: replace the member by hand"
}

# Checks that the file $1, which is $2 for the running member, is still there for its next start.
has_file() {
    [ -e "$1" ] || [ -e "$2" ] || fail "$1 is gone, so it would not start again: restore that file"
}

# Checks that the kubelet runs, and that the manifest $1 is its only one for etcd.
has_kubelet() {
    grep -qsx kubelet /proc/[0-9]*/comm || fail "the kubelet does not run, so nothing would stop or start the pod: start it"
    for other in "${1%/*}"/*; do
        if [ "$other" != "$1" ] && grep -qsx '  name: etcd' "$other"; then
            fail "the kubelet would run $other in the place of $1: move it out of that directory"
        fi
    done
}

# Checks that the files after the engine $1 and the container $2 are in its image or on its volumes.
are_shared_files() {
    changed=$("$1" diff "$2") name=$2
    shift 2
    for file; do
        if printf '%s\n' "$changed" | cut -c3- | grep -qxF "$file"; then
            fail "only the container $name has $file: put it on a volume"
        fi
    done
}

note_package() {
    if package=$(dpkg-query -S "$1" 2>/dev/null) || package=$(rpm -qf "$1" 2>/dev/null); then
        note "$1 belongs to the package ${package%%:*}, whose next update overwrites it: hold that package"
    fi
}
