# shellcheck shell=sh disable=SC2016 # A user's command is expanded by its own shell.
# Rendered by src/commands/golden_tests.rs. Each section is a script of its own.
## kill a
same_process 7 900
kill -KILL 7
await_end 7 900
## stop a
terminate 7 900
## start a
has_log /data/member/wal || fail its data is gone: replace it
use_variables ''
detach /log 0 '' env -i /bin/sh -s -- /bin/etcd --name=a --data-dir=/data
## restart a
has_log /data/member/wal || fail its data is gone: replace it
terminate 7 900
use_variables ''
detach /log 0 '' env -i /bin/sh -s -- /bin/etcd --name=a --data-dir=/data
## pause a
same_process 7 900
kill -STOP 7
## resume a
same_process 7 900
kill -CONT 7
## wipe a
data=/data; wal=/data/member/wal; work="$data"/etcd-tui-wiped
data_directory "$data" 0
work_in "$work"
move_aside "$data/member" "$work/member"
move_log_aside "$wal" "$work"
## stop a and move its data aside
terminate 7 900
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
  unblock_start "$data"
  (use_variables ONE_OFF_OF_ETCD_TUI=1; until_ready "$work/join.log" 0 '' env -i /bin/sh -s -- /bin/etcd --name=a --data-dir=/data --initial-cluster=a=https://a:2380,b=https://b:2380 --initial-cluster-state=existing --log-outputs=stderr) || fail_to_join "$data" "$wal" "$work"
  touch "$work/joined"
fi
if ! is_used "$data/member"; then
  use_variables ''
  detach /log 0 '' env -i /bin/sh -s -- /bin/etcd --name=a --data-dir=/data
  await_use "$data/member"
fi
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
if ! is_used "$data/member"; then
  use_variables ''
  detach /log 0 '' env -i /bin/sh -s -- /bin/etcd --name=a --data-dir=/data
  await_use "$data/member"
fi
rm -rf "$work/copy" "$work/new" "$work/etcd" "$work/etcdutl"
## restart a with /new/etcd
terminate 7 900
use_variables ''
detach /log 0 '' env -i /bin/sh -s -- /new/etcd --name=a --data-dir=/data
## preflight: Start
has_programs /bin/etcd
has_programs setsid
## preflight: Rebuild { bytes: 1048576 }
data=/data; wal=/data/member/wal
has_basics
shares_directory 7 "$data"
has_programs /bin/etcd
has_programs setsid
can_rebuild "$data" "$wal" 1126
## preflight: Defragment { bytes: 1048576 }
data=/data; wal=/data/member/wal
[ ! -w "$data" ] || has_room "$data/member/snap" 1126
## preflight: NewCluster { snapshot: None }
data=/data; wal=/data/member/wal
has_basics
shares_directory 7 "$data"
has_programs /bin/etcd
has_programs setsid
has_programs setsid gzip dd; can_rebuild "$data" "$wal" $((2 * $(size_of "$data/member" "$wal") - $(size_of "$wal")))
tool=$(tool_of /bin/etcd)
[ -z "$(raising "$tool" 1)" ] || echo raises
## preflight: Upgrade { program: "/new/etcd", drops_v2: true }
data=/data; wal=/data/member/wal
has_programs setsid
has_no_v2_keys /bin/etcd "$data" "$wal"
## logs
follow tail -n 1000 -F /log
## logs since
rotated_since 1767366245 /log
## examine
data=/data; wal=/data/member/wal
tool=$(tool_of /bin/etcd)
examine "$tool" "$data"
## check the new version
{ [ -f /new/etcd ] && [ -x /new/etcd ]; } || fail there is no program /new/etcd
env -i /new/etcd --version
removed_flags /proc/7/exe /new/etcd --name=a --data-dir=/data
