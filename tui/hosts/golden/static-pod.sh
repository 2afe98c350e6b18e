# shellcheck shell=sh disable=SC2016 # A user's command is expanded by its own shell.
# Rendered by src/commands/golden_tests.rs. Each section is a script of its own.
## kill a
same_process 7 900
kill_held 7 park /k/manifests/etcd.yaml /k/etcd.yaml.stopped
await_end 7 900
## stop a
park /k/manifests/etcd.yaml /k/etcd.yaml.stopped
await_unused /srv/etcd/member/wal
await_end 7 900
## start a
has_log /srv/etcd/member/wal || fail its data is gone: replace it
[ -e /k/manifests/etcd.yaml ] || mv /k/etcd.yaml.stopped /k/manifests/etcd.yaml
## restart a
has_log /srv/etcd/member/wal || fail its data is gone: replace it
park /k/manifests/etcd.yaml /k/etcd.yaml.stopped
await_unused /srv/etcd/member/wal
await_end 7 900
[ -e /k/manifests/etcd.yaml ] || mv /k/etcd.yaml.stopped /k/manifests/etcd.yaml
## pause a
same_process 7 900
kill -STOP 7
## resume a
same_process 7 900
kill -CONT 7
## wipe a
park /k/manifests/etcd.yaml /k/etcd.yaml.stopped
await_unused /srv/etcd/member/wal
data=/srv/etcd; wal=/srv/etcd/member/wal; work="$data"/etcd-tui-wiped
data_directory "$data" 0
work_in "$work"
move_aside "$data/member" "$work/member"
move_log_aside "$wal" "$work"
## stop a and move its data aside
park /k/manifests/etcd.yaml /k/etcd.yaml.stopped
await_unused /srv/etcd/member/wal
await_end 7 900
data=/srv/etcd; wal=/srv/etcd/member/wal; work="$data"/etcd-tui-1
data_directory "$data" 0
work_in "$work"
move_aside "$data/member" "$work/member"
move_log_aside "$wal" "$work"
block_start "$data" "$work"
## start a as a new member
data=/srv/etcd; wal=/srv/etcd/member/wal; work="$data"/etcd-tui-1
data_directory "$data" 0
work_in "$work"
has_log "$wal" || rm -f "$work/joined"
if [ ! -e "$work/joined" ]; then
  park /k/manifests/etcd.yaml /k/etcd.yaml.stopped
  await_unused /srv/etcd/member/wal
  [ -e "$work/etcd.yaml" ] || cp -p /k/etcd.yaml.stopped "$work/etcd.yaml"
  set_flag /k/etcd.yaml.stopped initial-cluster --initial-cluster=a=https://a:2380,b=https://b:2380
  set_flag /k/etcd.yaml.stopped initial-cluster-state --initial-cluster-state=existing
  unblock_start "$data"
  touch "$work/joined"
fi
[ -e /k/manifests/etcd.yaml ] || mv /k/etcd.yaml.stopped /k/manifests/etcd.yaml
## prepare a for a new cluster
data=/srv/etcd; wal=/srv/etcd/member/wal; work="$data"/etcd-tui-1
data_directory "$data" 0
work_in "$work"
forget_preparations "${work%/*}" "$work"
take_programs "$work" cp /proc/7/root/bin/etcd
if [ ! -e "$work/restored" ]; then
  cat >"$work/snapshot.db"
  rm -rf "$work/new"
  quietly "$work/restore.log" restore_with "$work/etcdutl" 1000000005 "$work/snapshot.db" --data-dir="$work/new" --name=a --initial-cluster=a=https://a:2380 --initial-advertise-peer-urls=https://a:2380 --initial-cluster-token=etcd-tui-1
  touch "$work/restored"
fi
rm -f "$work/snapshot.db"
## copy the data of a
data=/srv/etcd; wal=/srv/etcd/member/wal; work="$data"/etcd-tui-1
data_directory "$data" 0
work_in "$work"
if [ ! -e "$work/copied" ]; then
  copy_data "$data" "$wal" "$work/copy"
  touch "$work/copied"
fi
## make a new cluster of a
data=/srv/etcd; wal=/srv/etcd/member/wal; work="$data"/etcd-tui-1
data_directory "$data" 0
work_in "$work"
if [ ! -e "$work/restored" ]; then
  until_ready "$work/force.log" 0 "$work" env -i ONE_OFF_OF_ETCD_TUI=1 "$work/etcd" --force-new-cluster --data-dir="$work/copy" --name=a --initial-cluster=a=https://a:2380 --initial-advertise-peer-urls=https://a:2380 --listen-peer-urls=unix://localhost:1 --listen-client-urls=unix://localhost:2 --advertise-client-urls=unix://localhost:2 
  rm -rf "$work/new"
  quietly "$work/restore.log" restore_with "$work/etcdutl" 1000000000 "$work/copy/member/snap/db" --skip-hash-check --data-dir="$work/new" --name=a --initial-cluster=a=https://a:2380 --initial-advertise-peer-urls=https://a:2380 --initial-cluster-token=etcd-tui-1
  touch "$work/restored"
fi
swap_data "$data" "$wal" "$work"
has_log "$wal" || fail "the restored data is gone: begin again with --anew"
[ -e /k/manifests/etcd.yaml ] || mv /k/etcd.yaml.stopped /k/manifests/etcd.yaml
rm -rf "$work/copy" "$work/new" "$work/etcd" "$work/etcdutl"
## restart a with etcd:3.7.4
park /k/manifests/etcd.yaml /k/etcd.yaml.stopped
await_unused /srv/etcd/member/wal
await_end 7 900
set_image /k/etcd.yaml.stopped etcd:3.6.5 etcd:3.7.4
[ -e /k/manifests/etcd.yaml ] || mv /k/etcd.yaml.stopped /k/manifests/etcd.yaml
if ! is_opened /srv/etcd/member/wal 180; then
  park /k/manifests/etcd.yaml /k/etcd.yaml.stopped
  await_unused /srv/etcd/member/wal
  set_image /k/etcd.yaml.stopped etcd:3.7.4 etcd:3.6.5
  [ -e /k/manifests/etcd.yaml ] || mv /k/etcd.yaml.stopped /k/manifests/etcd.yaml
  fail 'etcd:3.7.4 has not started in 3 minutes, so etcd:3.6.5 is restored'
fi
## preflight: Start
has_kubelet /k/manifests/etcd.yaml
## preflight: Rebuild { bytes: 1048576 }
data=/srv/etcd; wal=/srv/etcd/member/wal
has_basics
has_kubelet /k/manifests/etcd.yaml
has_room /k/manifests/etcd.yaml 1024
can_rebuild "$data" "$wal" 1126
## preflight: Defragment { bytes: 1048576 }
data=/srv/etcd; wal=/srv/etcd/member/wal
[ ! -w "$data" ] || has_room "$data/member/snap" 1126
## preflight: NewCluster { snapshot: None }
data=/srv/etcd; wal=/srv/etcd/member/wal
has_basics
has_kubelet /k/manifests/etcd.yaml
has_programs setsid gzip dd; can_rebuild "$data" "$wal" $((2 * $(size_of "$data/member" "$wal") - $(size_of "$wal")))
tool=$(tool_of /proc/7/root/bin/etcd)
[ -z "$(raising "$tool" 1)" ] || echo raises
## preflight: Upgrade { program: "etcd:3.7.4", drops_v2: true }
data=/srv/etcd; wal=/srv/etcd/member/wal
has_kubelet /k/manifests/etcd.yaml
has_image etcd:3.7.4
has_no_v2_keys /proc/7/root/bin/etcd "$data" "$wal"
## logs
follow tail -n 1000 -F "$(pod_log)"
## logs since
pod_logs_since 1767366245
## examine
data=/srv/etcd; wal=/srv/etcd/member/wal
tool=$(tool_of /proc/7/root/bin/etcd)
examine "$tool" "$data"
