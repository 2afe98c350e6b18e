# shellcheck shell=sh disable=SC2016 # A user's command is expanded by its own shell.
# Rendered by src/commands/golden_tests.rs. Each section is a script of its own.
## kill a
kubectl --context=c delete pod/etcd --now
## stop a
kubectl --context=c set image pod/etcd etcd=STOPPED-BY-ETCD-TUI
## start a
kubectl --context=c delete pod/etcd
## restart a
kubectl --context=c delete pod/etcd
## wipe a
kubectl --context=c set image pod/etcd etcd=STOPPED-BY-ETCD-TUI
# in the pod etcd-utility
data=/data; wal=/data/member/wal; work=/data/etcd-tui-wiped-TIME
data_directory "$data" 0
work_in "$work"
move_aside "$data/member" "$work/member"
move_log_aside "$wal" "$work"
block_start "$data" "$work"
## stop a and move its data aside
kubectl --context=c set image pod/etcd etcd=STOPPED-BY-ETCD-TUI
# in the pod etcd-utility
data=/data; wal=/data/member/wal; work=/data/etcd-tui-1
data_directory "$data" 0
work_in "$work"
move_aside "$data/member" "$work/member"
move_log_aside "$wal" "$work"
block_start "$data" "$work"
## start a as a new member
# etcd runs in an ephemeral container of etcd, with --initial-cluster-state=existing
## prepare a for a new cluster
# in the pod etcd-utility
data=/data; wal=/data/member/wal; work=/data/etcd-tui-1
data_directory "$data" 0
work_in "$work"
forget_preparations "${work%/*}" "$work"
take_programs "$work" 'ln -s' /bin/etcd
if [ ! -e "$work/restored" ]; then
  cat >"$work/snapshot.db"
  rm -rf "$work/new"
  quietly "$work/restore.log" restore_with "$work/etcdutl" 1000000005 "$work/snapshot.db" --data-dir="$work/new" --name=a --initial-cluster=a=https://a:2380 --initial-advertise-peer-urls=https://a:2380 --initial-cluster-token=etcd-tui-1
  touch "$work/restored"
fi
rm -f "$work/snapshot.db"
## copy the data of a
# in the pod etcd-utility
data=/data; wal=/data/member/wal; work=/data/etcd-tui-1
data_directory "$data" 0
work_in "$work"
if [ ! -e "$work/copied" ]; then
  copy_data "$data" "$wal" "$work/copy"
  touch "$work/copied"
fi
## make a new cluster of a
# in the pod etcd-utility
data=/data; wal=/data/member/wal; work=/data/etcd-tui-1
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
forget_removal "$data" "$work"
rm -rf "$work/copy" "$work/new" "$work/etcd" "$work/etcdutl"
# etcd runs in an ephemeral container of etcd, with the new data
## preflight: Start
has_programs /bin/etcd
has_room /data/ 1
## preflight: Rebuild { bytes: 1048576 }
data=/data; wal=/data/member/wal
has_basics
has_programs /bin/etcd
has_room /data/ 1
can_rebuild "$data" "$wal" 1126
## preflight: Defragment { bytes: 1048576 }
data=/data; wal=/data/member/wal
[ ! -w "$data" ] || has_room "$data/member/snap" 1126
## preflight: NewCluster { snapshot: None }
data=/data; wal=/data/member/wal
has_basics
has_programs /bin/etcd
has_room /data/ 1
has_programs setsid gzip dd; can_rebuild "$data" "$wal" $((2 * $(size_of "$data/member" "$wal") - $(size_of "$wal")))
tool=$(tool_of /bin/etcd)
[ -z "$(raising "$tool" 1)" ] || echo raises
## examine
data=/data; wal=/data/member/wal
tool=$(tool_of /bin/etcd)
examine "$tool" "$data"
