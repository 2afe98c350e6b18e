# shellcheck shell=sh disable=SC2034,SC2154 # It shares variables with src/trial/start.sh.
data=/data; scratch="$data"/etcd-tui-trial-1
use_input DSN=secret
launch() { become 0 / timeout $((2 * patience)) ctr -n k8s.io run --rm --env-file=/dev/stdin --env=ONE_OFF_OF_ETCD_TUI=1 --cwd=/ etcd:3.7.4 trial-start-1 "$@"; }
end_launch() { ctr -n k8s.io tasks delete --force trial-start-1; ctr -n k8s.io containers delete trial-start-1; }
begin_trial
is_not_full /data etcd
is_not_full /data/member/wal etcd
find_user 7 etcd
needs_programs ctr
make_scratch "$data" 0
give_scratch
try_start /bin/etcd --log-outputs=stderr --name=etcd-tui-trial --data-dir=/data/etcd-tui-trial-1/data --initial-cluster=etcd-tui-trial=https://127.0.0.1:0 --initial-cluster-token=etcd-tui-trial --listen-peer-urls=https://127.0.0.1:0 --initial-advertise-peer-urls=https://127.0.0.1:0 --listen-client-urls=http://127.0.0.1:0 --advertise-client-urls=http://127.0.0.1:0 --heartbeat-interval=10 --election-timeout=100
