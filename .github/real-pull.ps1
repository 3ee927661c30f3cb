# Used by workflows/windows.yml: fills two queues of this machine's MSMQ service, and empties them with the example
# pull_probe from a container. It creates an account and changes the service's security settings while it runs.

$ErrorActionPreference = 'Stop'
if ($env:GITHUB_ACTIONS -ne 'true') { throw 'This script is for the disposable machines of GitHub. On your own, run windows\pilot.ps1.' }

. (Join-Path $PSScriptRoot '..\windows\pilot-pull.ps1')
Add-Type -AssemblyName System.Messaging

$Results = (New-Item -ItemType Directory -Force target\pilot\pull).FullName
$User = 'mqbridge-test'
$SecurityKey = 'HKLM:\SOFTWARE\Microsoft\MSMQ\Parameters\Security'
$Plain, $Transactional = 'mqbridge-test-plain', 'mqbridge-test-transactional'
$Receive = [System.Messaging.MessageQueueAccessRights]::ReceiveMessage
$Queues = [ordered]@{}
# The bodies in each queue, in order, as Base64.
$Sent = @{ $Plain = @(); $Transactional = @() }

function Invoke-Docker([string[]] $Words) {
    docker @Words
    if ($LASTEXITCODE -ne 0) { throw "docker $Words failed." }
}

function Write-Report([Parameter(ValueFromPipeline = $true)] [string] $Line) {
    process {
        Write-Host $Line
        Add-Content -LiteralPath (Join-Path $Results 'report.txt') -Value $Line -Encoding UTF8
    }
}

function Get-QueueName([string] $Name) { "DIRECT=OS:$env:COMPUTERNAME\private$\$Name" }

function Send-Local([string] $Name, [string] $Label, [hashtable] $With = @{}, [int] $Size = 100) {
    $body = [byte[]]::new($Size)
    [random]::new($Sent[$Name].Count).NextBytes($body)
    $message = [System.Messaging.Message]::new()
    $message.BodyStream = [IO.MemoryStream]::new($body)
    $message.Label = $Label
    $message.Recoverable = $true
    foreach ($property in $With.Keys) { $message.$property = $With[$property] }
    $type = if ($Name -eq $Transactional) { 'Single' } else { 'None' }
    $Queues[$Name].Send($message, [System.Messaging.MessageQueueTransactionType] $type)
    # Windows drops some messages without an error, such as one with a signature that it does not accept.
    $null = $Queues[$Name].PeekById($message.Id, [timespan]::FromSeconds(10))
    $Sent[$Name] += [Convert]::ToBase64String($body)
}

# The runner is in a workgroup, where Windows may be unable to sign or encrypt.
function Send-IfPossible([string] $Label, [scriptblock] $With) {
    try { Send-Local $Plain $Label (& $With) } catch { Write-Report "6 ${Label}: not sent: $($_.Exception.GetBaseException().Message)" }
}

function Send-Backlog {
    foreach ($name in $Plain, $Transactional) {
        1..40 | ForEach-Object { Send-Local $name "local $_" }
        Send-Local $name 'empty' -Size 0
        Send-Local $name 'nearly 4 MiB' -Size (4MB - 8KB)
    }
    Send-Local $Plain 'express' @{ Recoverable = $false }
    Send-IfPossible 'signed' {
        # There is no internal certificate without a domain. MSMQ signs with CryptoAPI, so the key must be there.
        $provider = 'Microsoft Enhanced RSA and AES Cryptographic Provider'
        $certificate = New-SelfSignedCertificate -Subject "CN=$User" -CertStoreLocation Cert:\CurrentUser\My -Provider $provider -KeySpec Signature
        @{ UseAuthentication = $true; AttachSenderId = $false; SenderCertificate = $certificate.RawData }
    }
    Send-IfPossible 'encrypted' { @{ UseEncryption = $true } }
    $Queues[$Plain].SetPermissions('ANONYMOUS LOGON', [System.Messaging.MessageQueueAccessRights]::WriteMessage)
    $text = 'over the network'
    $null = Invoke-Docker 'exec', 'reader', 'C:\examples\send.exe', "${Own}:1801", (Get-QueueName $Plain), $text
    $Sent[$Plain] += [Convert]::ToBase64String([Text.Encoding]::Unicode.GetBytes($text))
}

# Runs the probe, and returns whether it passed. With $Folder it empties the queues.
function Invoke-Probe([string] $Title, [string] $Folder, [switch] $Anonymous) {
    '', "== $Title" | Write-Report
    # An open handle of this script would exclude the probe.
    foreach ($queue in $Queues.Values) { $queue.Close() }
    $words = @('exec')
    # Without a value, docker takes it from its environment, so that it is on no command line.
    if (-not $Anonymous) { $words += '--env', 'MSMQ_USER', '--env', 'MSMQ_PASSWORD' }
    $words += 'reader', 'C:\examples\pull_probe.exe', '--host', $Own
    if ($Folder) { $words += '--save', "C:\results\$Folder" } else { $words += '--logins-only' }
    foreach ($name in $Queues.Keys) { $words += '--test-queue', (Get-QueueName $name) }
    docker @words | Write-Report
    $LASTEXITCODE -eq 0
}

function Invoke-WithSetting([string] $Name, [scriptblock] $Work) {
    if (-not (Test-Path $SecurityKey)) { $null = New-Item $SecurityKey }
    $before = Read-RegistryValue $SecurityKey.Substring('HKLM:\'.Length) $Name
    Set-ItemProperty $SecurityKey -Name $Name -Type DWord -Value 1
    try {
        Restart-Service MSMQ -Force
        $null = & $Work
    } finally {
        if ("$before" -eq 'not set') { Remove-ItemProperty $SecurityKey -Name $Name } else { Set-ItemProperty $SecurityKey -Name $Name -Type DWord -Value $before }
    }
}

# Returns what is wrong with the messages that the probe has saved from a queue.
function Compare-Pulled([string] $Name) {
    $files = @(Get-ChildItem -LiteralPath $Results -Recurse -Filter "$Name.*.body" | Sort-Object Name)
    $pulled = @($files | ForEach-Object { [Convert]::ToBase64String([IO.File]::ReadAllBytes($_.FullName)) })
    $lost = @($Sent[$Name] | Where-Object { $pulled -cnotcontains $_ })
    if ($lost.Count) {
        "${Name}: $($lost.Count) of $($Sent[$Name].Count) messages are missing or changed"
    } elseif (-not [string]::Equals($pulled -join ',', $Sent[$Name] -join ',')) {
        "${Name}: messages are out of order or repeated"
    }
    $left = $Queues[$Name].GetAllMessages().Count
    if ($left) { "${Name}: $left messages are left over" }
}

function Test-RemoteRead {
    foreach ($name in $Plain, $Transactional) {
        $Queues[$name] = [System.Messaging.MessageQueue]::Create(".\private$\$name", $name -eq $Transactional)
        $Queues[$name].SetPermissions($env:MSMQ_USER, $Receive)
    }
    Format-Fact (Get-MachineFact) | Write-Report
    Send-Backlog
    $passed = Invoke-Probe 'A local account, and the settings above' 'account'
    $problems = @(Compare-Pulled $Plain) + @(Compare-Pulled $Transactional)
    # The further runs only report. After a failure the password is not tried again.
    if ($passed) {
        Invoke-WithSetting NewRemoteReadServerDenyWorkgroupClient { Invoke-Probe 'With NewRemoteReadServerDenyWorkgroupClient = 1' }
    } else {
        $problems += 'The probe has failed; see its lines with FAILED.'
    }
    foreach ($queue in $Queues.Values) { $queue.SetPermissions('ANONYMOUS LOGON', $Receive) }
    # If the account could not pull, an anonymous reader may still answer the other open points.
    $folder = if ($passed) { '' } else { 'anonymous' }
    Invoke-WithSetting AllowNonauthenticatedRpc { Invoke-Probe 'Anonymous, with AllowNonauthenticatedRpc = 1' $folder -Anonymous }
    $problems
}

$random = [byte[]]::new(24)
[Security.Cryptography.RandomNumberGenerator]::Create().GetBytes($random)
$env:MSMQ_USER = "$env:COMPUTERNAME\$User"
# The prefix satisfies the complexity rules.
$env:MSMQ_PASSWORD = 'Aa1-' + [Convert]::ToBase64String($random)
$examples = Resolve-Path target\debug\examples
$null = New-LocalUser -Name $User -Password (ConvertTo-SecureString $env:MSMQ_PASSWORD -AsPlainText -Force)
try {
    # The ping only keeps the container running.
    Invoke-Docker 'run', '--detach', '--name', 'reader', '--volume', "${examples}:C:\examples", '--volume', "${Results}:C:\results",
        'mcr.microsoft.com/windows/servercore:ltsc2022', 'ping', '-t', '127.0.0.1'
    $Own = Invoke-Docker 'inspect', '--format', '{{.NetworkSettings.Networks.nat.Gateway}}', 'reader'
    # Restart MSMQ so that it picks up its address on the container network.
    Restart-Service MSMQ -Force
    $problems = @(Test-RemoteRead)
} finally {
    Remove-LocalUser -Name $User
    foreach ($name in $Queues.Keys) { [System.Messaging.MessageQueue]::Delete(".\private$\$name") }
    docker rm --force reader
}
'' | Write-Report
$problems | Write-Report
if ($problems.Count) { exit 1 }
Write-Report "All $($Sent[$Plain].Count + $Sent[$Transactional].Count) messages were pulled unchanged and in order."
exit 0
