#!/bin/sh
# Prepares the clusters $PROD and $STAGING for scripts.txt, and the contexts and the file `profile` of $CALLER.
set -eu

ctl() { etcdctl --endpoints "$PROD" --dial-timeout 60s --command-timeout 60s "$@"; }

ctl put /app/level info
ctl put /app/old '{"a":1}'
ctl put /registry/events/shop/web started
ctl user add root:secret
ctl user grant-role root root
ctl user add reader:secret
ctl role add reader
ctl role grant-permission reader --prefix read /app/
ctl user grant-role reader reader
ctl snapshot save monday.db
ctl del /app/old
ctl auth enable

user=root
if [ "$CALLER" = Restricted ]; then user=reader; fi
umask 077
echo secret >password
etcd-tui context add prod "$PROD" --user "$user" --password-from "file:$HOME/password"
etcd-tui context add admin "$PROD" --user root --password-from "file:$HOME/password"
etcd-tui context add staging "$STAGING"

: >profile
if [ "$CALLER" = WithVariables ]; then
    cat >profile <<END
export ETCDCTL_API=3 ETCDCTL_ENDPOINTS=$PROD ETCDCTL_USER=root ETCDCTL_PASSWORD=secret ETCDCTL_WRITE_OUT=json ETCDCTL_HEX=true
export ETCDCTL_DIAL_TIMEOUT=60s ETCDCTL_COMMAND_TIMEOUT=60s ETCDCTL_INSECURE_TRANSPORT=true ETCDCTL_CACERT=
END
fi
