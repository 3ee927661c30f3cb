# This workflow has never run on GitHub; only actionlint has checked it. Remove this line after its first green run.
name: test

on:
  push:
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Install Rust and micromamba
        run: |
          rustup toolchain install
          "$CONDA/bin/conda" create --yes --override-channels --channel conda-forge --prefix "$RUNNER_TEMP/mamba" micromamba
          sudo ln -s "$RUNNER_TEMP/mamba/bin/micromamba" /usr/local/bin/
      # As root the run first installs its tools. Ubuntu has no package chromium-headless-shell.
      - name: Test
        run: sudo env "PATH=$PATH" "RUSTUP_HOME=$HOME/.rustup" CARGO_INCREMENTAL=0 cargo xtask test --ci --allow-skip chromium
      - name: Compare the costs of a message with the recorded ones
        run: sudo env "PATH=$PATH" "RUSTUP_HOME=$HOME/.rustup" CARGO_INCREMENTAL=0 cargo xtask bench costs

  package:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Install Rust and micromamba
        run: |
          rustup toolchain install
          "$CONDA/bin/conda" create --yes --override-channels --channel conda-forge --prefix "$RUNNER_TEMP/mamba" micromamba
          sudo ln -s "$RUNNER_TEMP/mamba/bin/micromamba" /usr/local/bin/
      - name: Build and test the package, the archive and the image
        run: sudo env "PATH=$PATH" "RUSTUP_HOME=$HOME/.rustup" CARGO_INCREMENTAL=0 cargo xtask package --ci
