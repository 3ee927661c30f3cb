# Used by workflows/windows.yml: runs the pilot against the daemon and RabbitMQ in WSL 2, which has an address of its own.
# It creates an account while it runs. On a machine that can't run WSL 2 it only says so.

$ErrorActionPreference = 'Stop'
if ($env:GITHUB_ACTIONS -ne 'true') { throw 'This script is for the disposable machines of GitHub. On your own, run windows\pilot.ps1.' }

$Distribution = 'Ubuntu-24.04'
$Program = 'target/linux/mqbridge'
$User = 'mqbridge-test'
$Account = "$env:COMPUTERNAME\$User"
$InLinux = '--distribution', $Distribution, '--user', 'root', '--exec'
$Config = '--config', '/opt/pilot/mqbridge.toml'

# Runs a command in this folder, without a shell between.
function Invoke-Linux([string[]] $Words) {
    wsl @InLinux @Words
    if ($LASTEXITCODE -ne 0) { throw "$Words failed." }
}

function Install-Linux {
    $null = wsl --install $Distribution --no-launch --web-download
    if ($LASTEXITCODE -ne 0) { return $false }
    # WSL 1 shares the addresses of Windows, whose own service has port 1801.
    "$(wsl @InLinux uname -r)" -like '*WSL2*'
}

if (-not (Install-Linux)) {
    '::warning::This runner has no WSL 2, so the daemon was not tested.'
    exit 0
}
$results = (New-Item -ItemType Directory -Force target\pilot).FullName
# The distribution stops when no command runs in it.
$running = @(Start-Process wsl -ArgumentList ($InLinux + 'sleep', '3600') -NoNewWindow -PassThru)
$random = [byte[]]::new(24)
[Security.Cryptography.RandomNumberGenerator]::Create().GetBytes($random)
# The prefix satisfies the complexity rules.
$env:WINDOWS_PASSWORD = 'Aa1-' + [Convert]::ToBase64String($random)
$env:WSLENV = 'WINDOWS_PASSWORD'
$null = New-LocalUser -Name $User -Password (ConvertTo-SecureString $env:WINDOWS_PASSWORD -AsPlainText -Force)
try {
    Invoke-Linux 'apt-get', 'update', '--quiet'
    Invoke-Linux 'env', 'DEBIAN_FRONTEND=noninteractive', 'apt-get', 'install', '--quiet', '--yes', 'rabbitmq-server'
    Invoke-Linux 'service', 'rabbitmq-server', 'start'
    Invoke-Linux 'install', $Program, '/usr/local/bin/mqbridge'
    $bridge = "$(Invoke-Linux 'hostname', '-I')".Trim().Split(' ')[0]
    # The line reads: default via ADDRESS dev eth0
    $windows = "$(Invoke-Linux 'ip', 'route', 'show', 'default')".Split(' ')[2]
    Add-Content "$env:SystemRoot\System32\drivers\etc\hosts" "`r`n$bridge bridge01"
    # Restart MSMQ so that it picks up its address on the network of WSL.
    Restart-Service MSMQ -Force
    Invoke-Linux 'sh', '.github/pilot-bridge.sh', 'mqbridge', '/opt/pilot', $windows, $Account
    $logs = @{ RedirectStandardOutput = Join-Path $results 'daemon.out'; RedirectStandardError = Join-Path $results 'daemon.log' }
    $running += Start-Process wsl -ArgumentList ($InLinux + 'mqbridge', 'run' + $Config) -NoNewWindow -PassThru @logs
    foreach ($attempt in 1..30) {
        if ((Test-NetConnection -ComputerName $bridge -Port 1801 -WarningAction SilentlyContinue).TcpTestSucceeded) { break }
        Start-Sleep -Seconds 2
    }
    # A machine in a workgroup has no certificates to sign with.
    & (Join-Path $PSScriptRoot '..\windows\pilot.ps1') -Bridge bridge01 -ReplyTo $windows -PullAccount $Account -SkipRestart -Skip 'signed with*, signed via*' `
        -Report (Join-Path $results 'daemon-report.json')
    $pilot = $LASTEXITCODE
    # This only reports: the pilot has deleted its queues, but the system queue shows how Windows takes a suffix.
    wsl @InLinux mqbridge route rehearse pilot-pull --queue 'system$;deadletter' --report target/pilot/rehearsal.json @Config
} finally {
    $running | Stop-Process -ErrorAction SilentlyContinue
    Remove-LocalUser -Name $User
}
exit $pilot
