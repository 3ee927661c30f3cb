# Used by workflows/windows.yml: runs the examples of the msmq crate against this machine's MSMQ service.
# They run in a container, because Windows delivers to its own addresses without the network.

$ErrorActionPreference = 'Stop'

function Invoke-Docker([string[]] $Words) {
    docker @Words
    if ($LASTEXITCODE -ne 0) { throw "docker $Words failed." }
}

function Save-ContainerLog([string] $Container, [string] $Path) {
    # Windows PowerShell turns each redirected stderr line into an error, so 'Stop' would abort at the first one.
    $ErrorActionPreference = 'Continue'
    docker logs $Container 2>&1 | ForEach-Object { "$_" } | Set-Content -LiteralPath $Path -Encoding UTF8
}

# The example sends its text as a BSTR, which is UTF-16 without a byte order mark.
function Read-Text([IO.Stream] $Body) { [IO.StreamReader]::new($Body, [Text.Encoding]::Unicode).ReadToEnd() }

$results = (New-Item -ItemType Directory -Force target\pilot).FullName
$examples = Resolve-Path target\debug\examples
$image = 'mcr.microsoft.com/windows/servercore:ltsc2022'
Invoke-Docker 'run', '--detach', '--name', 'peer', '--volume', "${examples}:C:\examples", $image,
    'C:\examples\receiver.exe', '0.0.0.0:1801', '--echo', 'private$\pilot'
try {
    $peer = Invoke-Docker 'inspect', '--format', '{{.NetworkSettings.Networks.nat.IPAddress}}', 'peer'
    $own = Invoke-Docker 'inspect', '--format', '{{.NetworkSettings.Networks.nat.Gateway}}', 'peer'
    Add-Content "$env:SystemRoot\System32\drivers\etc\hosts" "`r`n$peer bridge01"
    # Restart MSMQ so that it picks up its address on the container network.
    Restart-Service MSMQ -Force

    # The receiver checks no signatures.
    .\windows\pilot.ps1 -Bridge bridge01 -SkipRestart -Skip 'signed*' -Capture -Report "$results\pilot-report.json"
    $pilot = $LASTEXITCODE

    Add-Type -AssemblyName System.Messaging
    $queue = [System.Messaging.MessageQueue]::Create('.\private$\from-rust')
    $queue.SetPermissions('ANONYMOUS LOGON', [System.Messaging.MessageQueueAccessRights]::WriteMessage)
    .\windows\inventory.ps1 -Path "$results\inventory.json"
    Invoke-Docker 'exec', 'peer', 'C:\examples\send.exe', "${own}:1801", "DIRECT=OS:$env:COMPUTERNAME\private$\from-rust", 'order-4711'
    $body = Read-Text $queue.Receive([timespan]::FromSeconds(30)).BodyStream
    if ($body -cne 'order-4711') { throw "The example's message arrived as '$body'." }
} finally {
    Save-ContainerLog peer "$results\receiver.log"
    docker rm --force peer
}
exit $pilot
