# shellcheck shell=sh disable=SC2034,SC2154 # It shares variables with src/trial/start.sh.
data=/data; scratch="$data"/etcd-tui-trial-1
launch() { in_transient_unit --unit=trial-start-1 --property=User=etcd --property=WorkingDirectory=/ --property=Environment=ONE_OFF_OF_ETCD_TUI=1 --property=EnvironmentFile=-/data/etcd-tui-trial-1/variables -- "$@"; }
end_launch() { systemctl stop trial-start-1.service; }
begin_trial
is_not_full /data etcd
is_not_full /data/member/wal etcd
find_user 7 etcd
probe_launcher untested /
make_scratch "$data" 0
printf 'DSN="secret"\nONE_OFF_OF_ETCD_TUI="1"\n' >"$scratch/variables"
give_scratch
try_start /bin/etcd --log-outputs=stderr --name=etcd-tui-trial --data-dir=/data/etcd-tui-trial-1/data --initial-cluster=etcd-tui-trial=https://127.0.0.1:0 --initial-cluster-token=etcd-tui-trial --listen-peer-urls=https://127.0.0.1:0 --initial-advertise-peer-urls=https://127.0.0.1:0 --listen-client-urls=http://127.0.0.1:0 --advertise-client-urls=http://127.0.0.1:0 --heartbeat-interval=10 --election-timeout=100
