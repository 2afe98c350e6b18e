# shellcheck shell=sh disable=SC2016 # A user's command is expanded by its own shell.
# Rendered by src/commands/golden_tests.rs. Each section is a script of its own.
## restart a
terminate 7 900
## preflight: Start
has_programs /bin/etcd
## logs
follow tail -n 1000 -F "$(pod_log)"
## logs since
pod_logs_since 1767366245
