# shellcheck shell=sh
# Reports what a member depends on at its host. It changes nothing, and prints no private key.
set +e

# Prints the KiB that the user $3 can write below $2, or `read-only`. Root may use the reserved blocks.
disk() {
    at=$(nearest "$2")
    case $3 in 0 | root) blocks=%f ;; *) blocks=%a ;; esac
    # shellcheck disable=SC2046 # Five numbers.
    set -- "$1" $(stat -fc "%b $blocks %S %c %d" "$at")
    [ "${2:-0}" -gt 0 ] || return 0
    if [ "$(id -u)" = 0 ] && [ ! -w "$at" ]; then
        echo "disk $1 read-only"
    elif [ "$5" != 0 ] && [ "$6" = 0 ]; then
        echo "disk $1 0"
    else
        echo "disk $1 $(($3 * $4 / 1024))"
    fi
}

# Prints the age of process $1 in seconds. The kernel gives its start in hundredths of a second since the boot.
running_for() {
    start=$(started "$1")
    read -r uptime _ </proc/uptime
    [ -z "$start" ] || echo "running-for $((${uptime%.*} - start / 100))"
}

# Prints the size and the path of all that plans have left in the data directory $1, and beside the log $2.
leftovers() {
    for left in "$1"/etcd-tui-[0-9]* "$1"/etcd-tui-wiped* "$1"/etcd-tui-examined.* "$2".etcd-tui-*; do
        [ -e "$left" ] || continue
        echo "leftover $(timeout 5 du -sk "$left" | sed 's/[^0-9].*//;q') $(printf %s "$left" | base64 -w0)"
    done
} 2>/dev/null

# Prints the revocation list $2, or else the file $4 of process $3, unless it has more than $5 bytes.
revocations() {
    if [ -f "$2" ]; then list=$2; else list=/proc/$3/root$4; fi
    [ -f "$list" ] && [ "$(stat -Lc %s "$list")" -le "$5" ] || return 0
    printf 'revocations %s ' "$1"
    if grep -q -- '-----BEGIN ' "$list"; then
        sed -n '/-----BEGIN X509 CRL-----/,/-----END X509 CRL-----/p' "$list" | base64 -w0
    else
        base64 -w0 <"$list"
    fi
    echo
} 2>/dev/null

# Prints the certificates in the file $2, and whether the key $3 is proven not to belong to them.
certificates() {
    [ -f "$2" ] || return 0
    grep -q -- '-----END CERTIFICATE-----' "$2"
    [ $? != 1 ] || echo "no-certificate $1"
    printf 'certificates %s ' "$1"
    head -c 1048576 "$2" | sed -n '/-----BEGIN CERTIFICATE-----/,/-----END CERTIFICATE-----/p' | base64 -w0
    echo
    if [ -n "$3" ] && public=$(openssl pkey -in "$3" -passin pass: -pubout) &&
        certified=$(openssl x509 -in "$2" -noout -pubkey) && [ "$public" != "$certified" ]; then
        echo "other-key $1"
    fi
} 2>/dev/null
