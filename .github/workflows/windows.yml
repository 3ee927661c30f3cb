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
          New-NetFirewallRule -DisplayName 'RPC endpoint mapper' -Direction Inbound -Protocol TCP -LocalPort 135 -RemoteAddress LocalSubnet -Action Allow
          New-NetFirewallRule -DisplayName 'MSMQ RPC' -Direction Inbound -Protocol TCP -Program "$env:SystemRoot\System32\mqsvc.exe" -RemoteAddress LocalSubnet -Action Allow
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
      - name: Decode the pulled packets
        if: ${{ !cancelled() }}
        run: |
          cargo build --locked
          status=0
          for packet in pilot/pull/*/*.packet; do
            echo "$packet"
            target/debug/mqbridge decode "$packet" || status=1
          done > pulled-packets.txt
          exit "$status"
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: protocol-report
          path: |
            protocol-report.txt
            pulled-packets.txt
