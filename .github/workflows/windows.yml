# This workflow has never run; only actionlint has checked it. After its first green run, remove this line and the
# same note in docs/development/windows-tests.md.
name: windows

on:
  push:
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  msmq:
    runs-on: windows-2022
    timeout-minutes: 45
    defaults:
      run:
        shell: powershell
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: .\.github\enable-msmq.ps1
      - run: .\.github\start-docker.ps1
      - run: rustup toolchain install
      - run: cargo build --locked --package msmq --features remote --examples
        id: build
        env:
          # The container has no Visual C++ runtime.
          RUSTFLAGS: -C target-feature=+crt-static
      - name: Send, receive and run the pilot
        run: .\.github\real-msmq.ps1
      - name: Pull from a plain and a transactional queue
        if: ${{ !cancelled() && steps.build.outcome == 'success' }}
        run: .\.github\real-pull.ps1
      - uses: actions/upload-artifact@v7
        if: ${{ !cancelled() }}
        with:
          name: pilot
          path: target/pilot

  # The mqbridge binary builds only on Linux.
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: cargo build --locked --bin mqbridge && strip target/debug/mqbridge
      - uses: actions/upload-artifact@v7
        with:
          name: mqbridge
          path: target/debug/mqbridge

  daemon:
    needs: linux
    # The older image has only WSL 1.
    runs-on: windows-2025
    timeout-minutes: 45
    defaults:
      run:
        shell: powershell
    steps:
      # The shell script must keep its line ends.
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: mqbridge
          path: target/linux
      - run: .\.github\enable-msmq.ps1
      - name: Run the pilot against the daemon
        run: .\.github\real-daemon.ps1
      - uses: actions/upload-artifact@v7
        if: ${{ !cancelled() }}
        with:
          name: pilot-daemon
          path: target/pilot

  report:
    needs: [msmq, linux]
    if: ${{ !cancelled() && needs.linux.result == 'success' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: mqbridge
      - uses: actions/download-artifact@v8
        with:
          name: pilot
          path: pilot
      - run: chmod +x mqbridge
      # The pilot goes on without a capture if pktmon fails.
      - run: ./mqbridge decode --report pilot/pilot-report.pcapng > protocol-report.txt
        if: ${{ hashFiles('pilot/pilot-report.pcapng') != '' }}
      - run: ./mqbridge route import pilot/inventory.json --queue from-rust --dry-run
      - name: Decode the pulled packets
        if: ${{ !cancelled() }}
        run: |
          shopt -s nullglob
          status=0
          for packet in pilot/pull/*/*.packet; do
            echo "$packet"
            ./mqbridge decode "$packet" || status=1
          done > pulled-packets.txt
          exit "$status"
      - uses: actions/upload-artifact@v7
        if: ${{ !cancelled() }}
        with:
          name: protocol-report
          path: |
            protocol-report.txt
            pulled-packets.txt
