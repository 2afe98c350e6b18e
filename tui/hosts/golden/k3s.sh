# shellcheck shell=sh disable=SC2016 # A user's command is expanded by its own shell.
# Rendered by src/commands/golden_tests.rs. Each section is a script of its own.
## start a
has_log /data/member/wal || fail its data is gone: replace it
systemctl start --no-block k3s.service
## restart a
systemctl restart k3s.service
## preflight: Start
has_programs /bin/etcd
## logs
follow journalctl -u k3s.service -o json --all --no-pager -n 1000 -f
## logs since
journal_since 1767366245 k3s.service
