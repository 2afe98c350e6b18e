# What a change needs: `just check`, `just test-fast`, and before it is done `just test`.

# Show the recipes.
default:
    @just --list

# Format and lints, as CI requires them.
check:
    cargo fmt --all --check
    cargo clippy --workspace --all-targets --locked -- -D warnings

# Unit tests, among them golden screens, layers and documentation.
test-fast:
    cargo test --workspace --lib --bins --locked

# The first tier: the unit tests, and some tests of each feature. `.ci/run` has the other two.
test:
    cargo test --workspace --locked

# The second tier, or parts of the third: `just ci drills`, `just ci --all`.
ci *PARTS:
    .ci/run {{PARTS}}

# The scenarios on real etcd alone: after adding or changing one, `just test-reference compat::kv`.
test-reference *FILTER:
    ETCD_TUI_SUITES=reference cargo test --workspace --locked --test it -- {{FILTER}}

# The verdicts of the client drills on released libraries: all, or `just test-libraries jetcd`.
test-libraries *NAMES:
    cargo build --release --locked
    tests/libraries/run target/release/etcd-tui {{NAMES}}

# Remote control on real systemd, docker, supervisord and a kubelet, as root: all, or `just hosts kubelet`.
hosts *FILTER:
    .ci/install install_hosts
    CI=true RUST_TEST_THREADS=$(nproc) ETCD_TUI_SUITES=hosts cargo test --workspace --locked --test it -- {{FILTER}}

# Break real etcd and follow `check` back to health, as root: all faults and 60 seeds, or `just incidents 7`.
incidents *INCIDENTS="singles ui 1-60":
    .ci/install
    cargo build --locked
    tests/incidents/run target/debug/etcd-tui {{INCIDENTS}}

# A deleted namespace comes back under a real API server and controller manager.
kubernetes:
    .ci/install install_kubernetes
    CI=true ETCD_TUI_SUITES=kubernetes cargo test --workspace --locked --test it

# Thousands of seeds of the simulations of consensus and of the plans.
simulations:
    CARGO_PROFILE_TEST_OPT_LEVEL=1 SIM_SEEDS=5000 PLAN_SIM_SEEDS=4000 cargo test --locked --lib -p etcd-tui-node -p etcd-tui-operations simulation::

# The consensus simulation with one seed.
sim SEED:
    SIM_SEED={{SEED}} cargo test -p etcd-tui-node --lib simulation::a_cluster_keeps_its_guarantees_under_faults

# etcdctl's performance check on a fresh cluster of three: `just bench`, `just bench etcd`, `just bench builtin s`.
bench ENGINE="builtin" LOAD="l":
    #!/usr/bin/env bash
    set -euo pipefail
    cargo build --release --locked
    program=target/release/etcd-tui
    trap '$program down bench --now --purge' EXIT
    $program up bench --engine {{ENGINE}} --nodes 3 --ephemeral --detach
    eval "$($program env bench)"
    etcdctl check perf --load={{LOAD}}

# Build packages for glibc 2.17 into target/dist: for both architectures, or `just dist x86_64`.
dist *ARCHITECTURES:
    .ci/install install_dist
    .ci/build-dist {{ARCHITECTURES}}

# Try the .deb of `just dist`, its unit and the container image on real systemd and docker, as root.
test-packages:
    .ci/install install_hosts
    tests/hosts/packages

# Look for known vulnerabilities in the dependencies. It downloads RustSec's database.
advisories:
    .ci/install install_checkers
    target/tools/checkers/bin/cargo-deny --locked check advisories

# Compile and link the program for macOS on arm64, without running it.
macos:
    .ci/check-macos

# Generate the code of node/proto anew, after a change of a .proto file.
proto:
    UPDATE_GOLDENS=1 cargo test -p etcd-tui-proto --test generated

# Record the pictures of the documentation from real clusters: all, or `just pictures failover keys`.
pictures *NAMES:
    cargo build --release --locked
    python3 -B .ci/recorder "${CARGO_TARGET_DIR:-target}/release/etcd-tui" {{NAMES}}

# Run the examples of the documentation again and write their output into the pages.
examples:
    cargo build --release --locked
    .ci/run-examples target/release/etcd-tui
