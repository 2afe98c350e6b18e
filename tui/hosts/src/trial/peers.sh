# shellcheck shell=sh
# The functions that test peer certificates with openssl. They write no file, and print no private key.
# openssl is stricter than Go in places, so only the failures that Go shares refute.

certificates_in() {
    sed -n '/^-----BEGIN CERTIFICATE-----/,/^-----END CERTIFICATE-----/p' "$@"
}

# Prints the first of the paths that can be read, or else the last.
readable() {
    for path; do [ ! -r "$path" ] || break; done
    printf %s "$path"
}

# Takes the process $1, and its CA, certificate and key for connecting. The files may be empty words.
use_files() {
    pid=$1 ca=$2 certificate=$3 key=$4
    needs_programs openssl timeout
    for file in "$ca" "$certificate" "$key"; do
        [ -z "$file" ] || [ -r "$file" ] || untested "$file cannot be read"
    done
}

# Checks that the certificate $1 belongs to the key $2.
is_pair() {
    public=$(openssl pkey -in "$2" -passin pass: -pubout 2>/dev/null) || untested "openssl cannot read the key $2"
    certified=$(openssl x509 -in "$1" -noout -pubkey 2>/dev/null) || untested "openssl cannot read $1"
    [ "$public" = "$certified" ] || refute "the certificate $1 does not match the key $2: install the pair that belongs together"
}

# Verifies the chain $1 with $ca and this host's clock.
verify() {
    printf '%s\n' "$1" | openssl verify -partial_chain -auth_level 0 ${ca:+-no-CApath -CAfile "$ca"} -untrusted /dev/fd/4 2>&1 4<<END
$1
END
}

# Checks the chain $2, which is called $1, for the usage $3, which is Server or Client.
is_valid() {
    if ! said=$(verify "$2"); then
        case $said in
        *'error 10 at 0 '*) refute "$1 has expired: renew it" ;;
        *'error 10 at '*) refute "the CA of $1 has expired: renew it" ;;
        *'error 9 at '*) refute "$1 is not valid yet: check the clocks of the hosts" ;;
        *'error '[27]' at '* | *'error 1'[89]' at '* | *'error 2'[01]' at '*)
            [ -z "$ca" ] || refute "$1 is not signed by a CA in $ca: keep the old and the new CA in that file until all members have changed"
            note "$1 is untested, because no peer-trusted-ca-file is set and openssl does not know its CA"
            ;;
        *) note "$1 is untested, because openssl says: $(printf '%s\n' "$said" | grep -v '^CN' | head -n 2 | tr '\n' ' ')" ;;
        esac
    fi
    shown=$(printf '%s\n' "$2" | openssl x509 -noout -text)
    case $shown in
    *"TLS Web $3 Authentication"* | *'Any Extended Key Usage'*) ;;
    *'Extended Key Usage'*) refute "$1 lacks the usage $3 Authentication: issue one with serverAuth and clientAuth" ;;
    esac
}

# Sets $option to the one that looks for the host $1. With -checkip, any name would match.
choose_option() {
    case $1 in *:*) option=-checkip ;; *[!0-9.]*) option=-checkhost ;; *) option=-checkip ;; esac
}

# Checks that the chain $2, which is called $1, is for the host $3.
names_host() {
    choose_option "$3"
    shown=$(printf '%s\n' "$2" | openssl x509 -noout -text "$option" "${3%.}") || [ -n "$shown" ]
    # openssl falls back on the common name, which Go has not done since 1.15.
    case $option$shown in
    *'does NOT match'*) refute "$1 does not name $3: issue one with that address as a SAN" ;;
    *DNS:*) ;;
    -checkhost*) note "$1 has $3 only as its common name, which etcd 3.5 and later refuse: add it as a SAN" ;;
    esac
}

# Checks that the chain $2, which is called $1, has one of the common names after them.
has_allowed_cn() {
    title=$1
    name=$(printf '%s\n' "$2" | openssl x509 -noout -subject -nameopt sep_multiline,utf8 | sed -n 's/^ *CN=//p' | tail -n 1)
    shift 2
    for allowed; do [ "$allowed" != "$name" ] || return 0; done
    refute "$title has the common name $name, which peer-cert-allowed-cn does not allow: correct the setting or the certificate"
}

# The same for host names.
has_allowed_hostname() {
    title=$1 chain=$2
    shift 2
    for allowed; do
        choose_option "$allowed"
        if printf '%s\n' "$chain" | openssl x509 -noout "$option" "$allowed" 2>&1 | grep -q 'does match'; then return 0; fi
    done
    refute "$title has no name that peer-cert-allowed-hostname allows: correct the setting or the certificate"
}

# Sends a request to the peer port $1 of the host $2. Sets $chain to the peer's chain, $reason, and $result
# to accepted, rejected, broken or unknown. Only a response shows acceptance: TLS 1.3 rejects a client after the
# handshake, and so does etcd when it compares the client's address with its certificate.
connect_once() {
    set -- openssl s_client -connect "$1" -servername "$2" -showcerts -ign_eof -cipher DEFAULT:@SECLEVEL=0 -no-CApath -no-CAfile
    if [ -n "$certificate" ]; then
        set -- "$@" -cert "$certificate" -key "$key" -pass pass:
        [ "$(grep -c 'BEGIN CERTIFICATE' "$certificate")" = 1 ] || set -- "$@" -cert_chain "$certificate"
    fi
    # shellcheck disable=SC3013 # dash and BusyBox have it.
    if [ -e "/proc/$pid/ns/net" ] && [ ! "/proc/$pid/ns/net" -ef /proc/self/ns/net ]; then set -- nsenter -t "$pid" -n "$@"; fi
    # Without a Host header etcd responds and closes at once. After a valid request it may wait for 5 s.
    said=$(printf 'GET /version HTTP/1.1\r\nConnection: close\r\n\r\n' | timeout 10 "$@" 2>&1) && status=0 || status=$?
    case $said in *HTTP/1.[01]' '[0-9][0-9][0-9]*) result=accepted ;; *) result=unknown ;; esac
    chain=$(printf '%s\n' "$said" | certificates_in)
    [ "$result" != accepted ] || return 0
    reason=$(printf '%s\n' "$said" | sed -n 's/.*\(alert [a-z ]*[a-z]\):.*/\1/p' | head -n 1)
    if [ "$status" -ge 124 ]; then
        reason='it has not responded in 10 s'
    elif [ -n "$chain" ]; then
        result=rejected reason=${reason:-it closes the connection}
    elif [ "$reason" = 'alert internal error' ]; then
        result=broken
    else
        reason=${reason:-$(printf '%s\n' "$said" | head -n 1)}
    fi
}

# etcd also closes the connection of a client that an overloaded host has delayed.
connect() {
    connect_once "$@"
    [ "$result" != rejected ] || connect_once "$@"
}

# Judges the last connection, from the member $1 to the member $2.
judge_connection() {
    # The peer's alert does not tell an expired certificate from one with the wrong usage.
    if [ "$result" = rejected ] && [ -n "$certificate" ]; then
        ca=$certificate
        is_valid "the peer certificate of $1" "$(certificates_in "$certificate")" Client
    fi
    case $result in
    rejected) refute "$2 rejects the peer certificate of $1 ($reason): it needs the address of $1 as a SAN, a name that $2 allows, and a CA that $2 trusted at its last start" ;;
    broken) refute "$2 cannot load its peer certificate: check that it can read the files, and that the key matches" ;;
    unknown) untested "no connection from $1 to $2 could be made: $reason" ;;
    esac
}
