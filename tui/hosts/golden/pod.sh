# shellcheck shell=sh disable=SC2016 # A user's command is expanded by its own shell.
# Rendered by src/commands/golden_tests.rs. Each section is a script of its own.
## kill a
kubectl --context=c delete pod/etcd --now
## restart a
kubectl --context=c delete pod/etcd
## preflight: Start
has_programs /bin/etcd
## logs
follow kubectl --context=c logs pod/etcd -c etcd --tail=1000 -f
