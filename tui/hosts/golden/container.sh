# shellcheck shell=sh disable=SC2016 # A user's command is expanded by its own shell.
# Rendered by src/commands/golden_tests.rs. Each section is a script of its own.
## kill a
docker kill etcd
## stop a
docker stop etcd
await_end 7 900
## start a
has_log /srv/etcd/member/wal || fail its data is gone: replace it
docker start etcd
## restart a
has_log /srv/etcd/member/wal || fail its data is gone: replace it
docker stop etcd
await_end 7 900
docker start etcd
## pause a
docker pause etcd
## resume a
docker unpause etcd
## wipe a
docker stop etcd
data=/srv/etcd; wal=/srv/etcd/member/wal; work="$data"/etcd-tui-wiped
data_directory "$data" 0
work_in "$work"
move_aside "$data/member" "$work/member"
move_log_aside "$wal" "$work"
## stop a and move its data aside
docker stop etcd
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
  docker stop etcd
  unblock_start "$data"
  (use_input ''; until_ready "$work/join.log" 0 / docker run --rm --network=host --volumes-from etcd --entrypoint /bin/etcd --env-file=/dev/stdin --env=ONE_OFF_OF_ETCD_TUI=1 etcd:3.6.5 --name=a --data-dir=/data --initial-cluster=a=https://a:2380,b=https://b:2380 --initial-cluster-state=existing --log-outputs=stderr) || fail_to_join "$data" "$wal" "$work"
  touch "$work/joined"
fi
docker start etcd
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
docker start etcd
rm -rf "$work/copy" "$work/new" "$work/etcd" "$work/etcdutl"
## preflight: Rebuild { bytes: 1048576 }
data=/srv/etcd; wal=/srv/etcd/member/wal
has_basics
has_programs setsid; are_shared_files docker etcd
said=$(print_input | docker run --rm --network=host --volumes-from etcd --entrypoint /bin/etcd --env-file=/dev/stdin --env=ONE_OFF_OF_ETCD_TUI=1 etcd:3.6.5 --version 2>&1) || fail "no second container of its image starts: $(echo "$said" | head -n 1)"
can_rebuild "$data" "$wal" 1126
## preflight: Defragment { bytes: 1048576 }
data=/srv/etcd; wal=/srv/etcd/member/wal
[ ! -w "$data" ] || has_room "$data/member/snap" 1126
## preflight: NewCluster { snapshot: None }
data=/srv/etcd; wal=/srv/etcd/member/wal
has_basics
has_programs setsid gzip dd; can_rebuild "$data" "$wal" $((2 * $(size_of "$data/member" "$wal") - $(size_of "$wal")))
tool=$(tool_of /proc/7/root/bin/etcd)
[ -z "$(raising "$tool" 1)" ] || echo raises
## logs
follow docker logs --tail 1000 -f etcd
## logs since
container_since 1767366245 docker etcd
## examine
data=/srv/etcd; wal=/srv/etcd/member/wal
tool=$(tool_of /proc/7/root/bin/etcd)
examine "$tool" "$data"
