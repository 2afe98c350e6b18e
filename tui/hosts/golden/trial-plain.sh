# shellcheck shell=sh disable=SC2034,SC2154 # It shares variables with src/trial/start.sh.
data=/data; scratch="$data"/etcd-tui-trial-1
use_variables 'DSN=secret ONE_OFF_OF_ETCD_TUI=1'
launch() { become etcd / timeout -s KILL $((2 * patience)) env -i /bin/sh -s -- "$@"; }
end_launch() { :; }
begin_trial
is_not_full /data etcd
is_not_full /data/member/wal etcd
find_user 7 etcd
probe_launcher refute /
make_scratch "$data" 0
give_scratch
try_start /bin/etcd --log-outputs=stderr --name=etcd-tui-trial --data-dir=/data/etcd-tui-trial-1/data --initial-cluster=etcd-tui-trial=https://127.0.0.1:0 --initial-cluster-token=etcd-tui-trial --listen-peer-urls=https://127.0.0.1:0 --initial-advertise-peer-urls=https://127.0.0.1:0 --listen-client-urls=http://127.0.0.1:0 --advertise-client-urls=http://127.0.0.1:0 --heartbeat-interval=10 --election-timeout=100
