# shellcheck shell=sh
# Rendered by src/commands/golden_tests.rs. Each section is a script of its own.
## restart a
terminate 7 900
## preflight: Start
has_programs /bin/etcd
## logs
follow tail -n 1000 -F "$(ls -t /var/log/pods/kube-system_etcd-*/etcd/*.log | head -n 1)"
