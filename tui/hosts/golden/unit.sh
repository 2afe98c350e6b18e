# shellcheck shell=sh disable=SC2016 # A user's command is expanded by its own shell.
# Rendered by src/commands/golden_tests.rs. Each section is a script of its own.
## kill a
same_process 7 900
kill_held 7 stop_unit etcd.service --no-block
stop_unit etcd.service
await_end 7 900
## stop a
stop_unit etcd.service
await_end 7 900
## start a
has_log /data/member/wal || fail its data is gone: replace it
systemctl reset-failed etcd.service 2>/dev/null || true
systemctl start --no-block etcd.service
## restart a
has_log /data/member/wal || fail its data is gone: replace it
stop_unit etcd.service
await_end 7 900
systemctl reset-failed etcd.service 2>/dev/null || true
systemctl start --no-block etcd.service
## pause a
same_process 7 900
kill -STOP 7
## resume a
same_process 7 900
kill -CONT 7
## wipe a
stop_unit etcd.service
data=/data; wal=/data/member/wal; work="$data"/etcd-tui-wiped
data_directory "$data" 0
work_in "$work"
move_aside "$data/member" "$work/member"
move_log_aside "$wal" "$work"
## stop a and move its data aside
stop_unit etcd.service
await_end 7 900
data=/data; wal=/data/member/wal; work="$data"/etcd-tui-1
data_directory "$data" 0
work_in "$work"
move_aside "$data/member" "$work/member"
move_log_aside "$wal" "$work"
block_start "$data" "$work"
## start a as a new member
data=/data; wal=/data/member/wal; work="$data"/etcd-tui-1
data_directory "$data" 0
work_in "$work"
has_log "$wal" || rm -f "$work/joined"
if [ ! -e "$work/joined" ]; then
  stop_unit etcd.service
  unit=etcd.service edited=''
  end_first_start "$unit" "$edited"
  trap '(fail_to_join "$data" "$wal" "$work") || end_first_start "$unit" "$edited"' EXIT
  add_drop_in "$unit" '"--initial-cluster=a=https://a:2380,b=https://b:2380"' 'ETCD_INITIAL_CLUSTER_STATE="existing"'
  unblock_start "$data"
  systemctl reset-failed etcd.service 2>/dev/null || true
  systemctl start --no-block etcd.service
  if ! has_joined "$wal" "$unit"; then
    stop_unit etcd.service
    fail it has not joined
  fi
  trap - EXIT
  end_first_start "$unit" "$edited"
  touch "$work/joined"
fi
systemctl reset-failed etcd.service 2>/dev/null || true
systemctl start --no-block etcd.service
## prepare a for a new cluster
data=/data; wal=/data/member/wal; work="$data"/etcd-tui-1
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
data=/data; wal=/data/member/wal; work="$data"/etcd-tui-1
data_directory "$data" 0
work_in "$work"
if [ ! -e "$work/copied" ]; then
  copy_data "$data" "$wal" "$work/copy"
  touch "$work/copied"
fi
## make a new cluster of a
data=/data; wal=/data/member/wal; work="$data"/etcd-tui-1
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
systemctl reset-failed etcd.service 2>/dev/null || true
systemctl start --no-block etcd.service
rm -rf "$work/copy" "$work/new" "$work/etcd" "$work/etcdutl"
## restart a with /new/etcd
install_over /new/etcd /bin/etcd
stop_unit etcd.service
await_end 7 900
systemctl reset-failed etcd.service 2>/dev/null || true
systemctl start --no-block etcd.service
## preflight: Start
has_programs /bin/etcd
can_start_unit etcd.service
## preflight: Rebuild { bytes: 1048576 }
data=/data; wal=/data/member/wal
has_basics
shares_directory 7 "$data"
has_programs /bin/etcd
can_start_unit etcd.service
can_add_drop_in etcd.service
can_rebuild "$data" "$wal" 1126
## preflight: Defragment { bytes: 1048576 }
data=/data; wal=/data/member/wal
[ ! -w "$data" ] || has_room "$data/member/snap" 1126
## preflight: NewCluster { snapshot: None }
data=/data; wal=/data/member/wal
has_basics
shares_directory 7 "$data"
has_programs /bin/etcd
can_start_unit etcd.service
has_programs setsid gzip dd; can_rebuild "$data" "$wal" $((2 * $(size_of "$data/member" "$wal") - $(size_of "$wal")))
tool=$(tool_of /bin/etcd)
[ -z "$(raising "$tool" 1)" ] || echo raises
## preflight: Upgrade { program: "/new/etcd", drops_v2: true }
data=/data; wal=/data/member/wal
can_start_unit etcd.service
has_programs cmp; note_package /bin/etcd; cmp -s /new/etcd /bin/etcd || has_room "$(dirname /bin/etcd)" $((4 * $(size_of /new/etcd)))
has_no_v2_keys /bin/etcd "$data" "$wal"
## logs
follow journalctl -u etcd.service -o json --all --no-pager -n 1000 -f
## logs since
journal_since 1767366245 etcd.service
## examine
data=/data; wal=/data/member/wal
tool=$(tool_of /bin/etcd)
examine "$tool" "$data"
## check the new version
{ [ -f /new/etcd ] && [ -x /new/etcd ]; } || fail there is no program /new/etcd
env -i /new/etcd --version
removed_flags /proc/7/exe /new/etcd --name=a --data-dir=/data --initial-cluster=a=https://a:2380
