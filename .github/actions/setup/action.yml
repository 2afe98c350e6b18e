name: Set up
description: Installs what .ci/install expects to find beside Rust.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v5
      with: { go-version: "1.26", cache: false }
    - uses: mamba-org/setup-micromamba@v2
      with: { init-shell: none }
    - uses: extractions/setup-just@v3
    - shell: bash
      run: |
        git config --global --add safe.directory "$PWD"
        rustup component add clippy rustfmt
