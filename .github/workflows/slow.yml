# This workflow is checked with actionlint, and has never run.
name: Slow suites
on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  suite:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        recipe: [advisories, ci --all, hosts, incidents, kubernetes, simulations, test-libraries, test-reference]
    # User-mode Linux keeps its memory in /dev/shm.
    container:
      image: rust:1.95-bookworm
      options: --init --privileged --tmpfs /dev/shm:exec,size=8g
    steps:
      - uses: actions/checkout@v4
        with: { fetch-depth: 0, persist-credentials: false }
      - uses: ./.github/actions/setup
      - run: .ci/install
      - run: .ci/install install_libraries
        if: matrix.recipe == 'test-libraries'
      - run: just ${{ matrix.recipe }}
