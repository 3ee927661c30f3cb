# This workflow has never run; only actionlint has checked it. After its first green run, remove this line and the
# same note in docs/pilot.md.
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
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Enable Message Queuing
        run: |
          if (-not (Get-WindowsFeature MSMQ-Server).Installed) { Install-WindowsFeature MSMQ-Server }
          Start-Service MSMQ
          New-NetFirewallRule -DisplayName MSMQ -Direction Inbound -Protocol TCP -LocalPort 1801 -RemoteAddress LocalSubnet -Action Allow
      - run: rustup toolchain install
      - run: cargo build --locked --package msmq --examples
        env:
          # The container has no Visual C++ runtime.
          RUSTFLAGS: -C target-feature=+crt-static
      - name: Send, receive and run the pilot
        run: .\.github\real-msmq.ps1
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: pilot
          path: target/pilot

  # The mqbridge binary builds only on Linux.
  report:
    needs: msmq
    if: ${{ !cancelled() }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: pilot
          path: pilot
      - run: rustup toolchain install
      - run: cargo run --locked -- decode --report pilot/pilot-report.pcapng > protocol-report.txt
      - run: cargo run --locked -- route import pilot/inventory.json --queue from-rust --dry-run
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: protocol-report
          path: protocol-report.txt
