<#
.SYNOPSIS
The rows and facts that pilot.ps1 adds with -PullAccount. Keep this file beside it. See docs/pilot.md.
#>
#Requires -Version 5.1

if ($MyInvocation.InvocationName -ne '.') {
    $Host.UI.WriteErrorLine('This file is a part of pilot.ps1. Run: .\pilot.ps1 -Bridge NAME -PullAccount ACCOUNT')
    exit 2
}

# The routes in the template's folder "pull" name these queues.
$PullPath = 'private$\mqbridge-pilot-pull'
$TransactionalPullPath = "$PullPath-transactional"
# No route pulls from this one.
$RehearsedPath = "$PullPath-rehearsal"
$AnonymousSid = 'S-1-5-7'

# The registry values that decide who may read remotely, and how long locks and dead connections last.
$PullSettings = [ordered]@{
    'SOFTWARE\Microsoft\MSMQ\Parameters' = 'Workgroup', 'RpcCancelTimeout'
    'SOFTWARE\Microsoft\MSMQ\Parameters\Security' = 'AllowNonauthenticatedRpc', 'NewRemoteReadServerAllowNoneSecurityClient',
        'NewRemoteReadServerDenyWorkgroupClient', 'DebugRpc'
    'SOFTWARE\Policies\Microsoft\Windows NT\Rpc' = 'RestrictRemoteClients'
    'SYSTEM\CurrentControlSet\Control\Lsa\MSV1_0' = 'RestrictReceivingNTLMTraffic'
    'SYSTEM\CurrentControlSet\Services\Tcpip\Parameters' = 'KeepAliveTime'
}

# Returns the SID of an account, and the name by which this Windows knows it.
function Resolve-Account([string] $Name) {
    try {
        $sid = $AnonymousSid
        if ($Name -ne 'anonymous') {
            $given = New-Object System.Security.Principal.NTAccount ($Name -replace '^\.\\', "$env:COMPUTERNAME\")
            $sid = $given.Translate([Security.Principal.SecurityIdentifier]).Value
        }
        @{ Sid = $sid; Name = (New-Object System.Security.Principal.SecurityIdentifier $sid).Translate([Security.Principal.NTAccount]).Value }
    } catch {
        throw "Windows does not know the account '$Name'. Give -PullAccount the user from the bridge's [machines.windows], or 'anonymous'."
    }
}

# Creates a queue unless this run has. The right is granted at once, because the bridge tries to open the queue every few
# seconds, and Windows may report a missing right as it reports a wrong password.
function New-PulledQueue([string] $Path, [bool] $Transactional) {
    if ($Queues.ContainsKey($Path)) { return }
    try {
        $Queues[$Path] = [System.Messaging.MessageQueue]::Create(".\$Path", $Transactional)
    } catch {
        if ((Get-ErrorCode $_) -eq 'QueueExists') { Exit-Row PullQueueExists "$Path exists already" }
        throw
    }
    # These rights include Peek Message.
    $Queues[$Path].SetPermissions($Puller.Name, [System.Messaging.MessageQueueAccessRights] 'ReceiveMessage, ReceiveJournalMessage')
}

# Sends more messages than the bridge locks at once.
function Test-Backlog([string] $Path, $Transaction) {
    New-PulledQueue $Path ($null -ne $Transaction)
    Wait-Answer (1..50 | ForEach-Object { Send-Probe -To (Get-DirectName $env:COMPUTERNAME $Path) -Transaction $Transaction })
    $State.Pulled += $Path
}

# Opens a queue as its only reader. Returns nothing if another reader has it.
function Open-Exclusively([string] $Path) {
    $reader = [System.Messaging.MessageQueue]::new(".\$Path", $true)
    try {
        $null = $reader.Peek([timespan]::Zero)
    } catch {
        $code = Get-ErrorCode $_
        if ($code -eq 'SharingViolation') { return }
        if ($code -ne 'IOTimeout') { throw }
    }
    , $reader
}

# Each side must keep the other out, and the bridge must take over once this script lets go.
function Test-SecondReader {
    if ($State.Pulled -notcontains $PullPath) { Exit-Row Skipped 'needs "pull backlog"' }
    $reader = Open-Exclusively $PullPath
    if ($null -ne $reader) {
        $reader.Close()
        Exit-Row NotExclusive 'this script could open the queue that the bridge pulls from'
    }
    New-PulledQueue $TransactionalPullPath $true
    $reader = Open-Exclusively $TransactionalPullPath
    if ($null -eq $reader) { Exit-Row Skipped 'the bridge has opened the new queue first' }
    try {
        $probe = Send-Probe -To (Get-DirectName $env:COMPUTERNAME $TransactionalPullPath) -Transaction $Single
        # The bridge tries every 5 seconds.
        Start-Sleep -Seconds 12
        if (-not $reader.GetAllMessages().Count) { Exit-Row NotExclusive 'the bridge has taken a message beside the only reader' }
    } finally {
        $reader.Close()
    }
    Wait-Answer $probe
}

# What comes back shows how Windows stores the limit in a queue, which the specification leaves open.
function Test-PulledTimeLimit {
    foreach ($minutes in 10, 5) {
        $probe = Send-Probe @{ TimeToReachQueue = [timespan]::FromMinutes($minutes); TimeToBeReceived = [timespan]::FromMinutes(10) }
        Wait-Answer $probe
        $left = $probe.Echo.TimeToBeReceived
        $shown = if ($left.TotalDays -gt 1) { 'no limit' } else { "$([int] $left.TotalSeconds) s" }
        $State.TimeLimits += "$shown of 600 s with $($minutes * 60) s to reach the queue"
    }
}

# Leaves three messages in a queue, and two in its journal.
function Initialize-Rehearsal {
    if ($Queues.ContainsKey($RehearsedPath)) { return }
    New-PulledQueue $RehearsedPath $false
    $queue = $Queues[$RehearsedPath]
    $queue.UseJournalQueue = $true
    $unanswered = @{ AdministrationQueue = $null; AcknowledgeType = 'None' }
    $null = 1..5 | ForEach-Object { Send-Probe $unanswered -To (Get-DirectName $env:COMPUTERNAME $RehearsedPath) }
    $null = 1..2 | ForEach-Object { $queue.Receive($Timeout) }
}

function Test-Rehearsal([string] $Suffix, [int] $Expected) {
    if ($SkipRestart) { Exit-Row Skipped '-SkipRestart' }
    Initialize-Rehearsal
    $command = "mqbridge route rehearse pilot-pull --queue '$RehearsedPath$Suffix' --config mqbridge.toml"
    $answer = "$(Read-Host "In the pilot's folder on the bridge, run: $command. How many would be forwarded")".Trim()
    $left = $Queues[$RehearsedPath].GetAllMessages().Count
    if ($left -ne 3) { Exit-Row Rehearsal "$left of 3 messages are left in the queue" }
    if ($answer -ne "$Expected") { Exit-Row Rehearsal "'$answer' instead of $Expected" }
}

# Skips the row if Windows does not put such a message into its own queue.
function Test-SecuredPull([hashtable] $With) {
    try {
        # Windows encrypts for no direct name. In a domain, this name is not one.
        Wait-Answer (Send-Probe $With -To $Queues[$PullPath].FormatName)
    } catch {
        $code = Get-ErrorCode $_
        $kind = $_.Exception.GetBaseException().Data['Kind']
        if ($kind -in 'NotQueued', 'BadSignature', 'BadEncryption', 'CouldNotEncrypt') { $code = $kind }
        if ($code) { Exit-Row Skipped "Windows does not queue such a message: $code" }
        throw
    }
}

function Test-Pulling {
    $before = @{ To = $State.To; GivenUp = $State.GivenUp }
    $State.Pulling = $true
    $State.To = Get-DirectName $env:COMPUTERNAME $PullPath
    Invoke-Row 'backlog' { Test-Backlog $PullPath }
    Invoke-Row 'second reader' { Test-SecondReader }
    Invoke-Row 'transactional backlog' { Test-Backlog $TransactionalPullPath $Single }
    Invoke-Row '20 in one transaction' {
        if ($State.Pulled -notcontains $TransactionalPullPath) { Exit-Row Skipped 'needs "pull transactional backlog"' }
        Test-Transaction (Get-DirectName $env:COMPUTERNAME $TransactionalPullPath)
    }
    # Without that row, the queue may be missing or may belong to someone else.
    if (-not $State.GivenUp -and $State.Pulled -notcontains $PullPath) { $State.GivenUp = 'needs "pull backlog"' }
    Invoke-Row 'express' { Wait-Answer (Send-Probe @{ Recoverable = $false }) }
    Test-Content
    Invoke-Row 'time to be received' { Test-PulledTimeLimit }
    Invoke-Row 'signed' { Test-SecuredPull @{ UseAuthentication = $true } }
    Invoke-Row 'encrypted' { Test-SecuredPull @{ UseEncryption = $true } }
    Invoke-Row 'rehearsal' { Test-Rehearsal '' 3 }
    Invoke-Row 'rehearsal of a journal' { Test-Rehearsal ';journal' 2 }
    $State.Pulling = $false
    $State.To = $before.To
    $State.GivenUp = $before.GivenUp
}

# Returns the text of a fact. A query that fails, mostly for lack of administrator rights, costs only its own fact.
function Read-Fact([scriptblock] $Query) {
    try {
        $values = @(& $Query)
        if ($values.Count) { $values -join ', ' } else { 'none' }
    } catch {
        "unknown: $($_.Exception.GetBaseException().Message)"
    }
}

function Read-RegistryValue([string] $Key, [string] $Name) {
    try {
        $value = Get-ItemProperty -LiteralPath "HKLM:\$Key" | ForEach-Object { $_.PSObject.Properties[$Name] }
    } catch [Management.Automation.ItemNotFoundException] {
        $value = $null
    }
    if ($null -eq $value) { 'not set' } else { $value.Value }
}

# Returns the ports, other than 1801, on which Message Queuing has a socket in this state.
# The Get-Net* commands are functions of a module, which do not see the $ErrorActionPreference of this script.
function Get-RpcPort([string] $InState, [string] $Peer = '*') {
    $process = (Get-CimInstance Win32_Service -Filter "Name = 'MSMQ'").ProcessId
    Get-NetTCPConnection -OwningProcess $process -ErrorAction Stop |
        Where-Object { [string] $_.State -eq $InState -and $_.RemoteAddress -like $Peer -and $_.LocalPort -ne 1801 -and $_.RemotePort -ne 1801 } |
        ForEach-Object { [string] $_.LocalPort } | Sort-Object -Unique
}

# Returns the enabled inbound rules that name the endpoint mapper, an RPC port or the program of Message Queuing.
function Get-RpcFirewallRule {
    $ports = @('135', 'RPCEPMap') + @(Get-RpcPort Listen)
    $filters = @(Get-NetFirewallPortFilter -PolicyStore ActiveStore -ErrorAction Stop | Where-Object { $_.LocalPort | Where-Object { $_ -in $ports } }) +
        @(Get-NetFirewallApplicationFilter -PolicyStore ActiveStore -ErrorAction Stop | Where-Object { $_.Program -like '*\mqsvc.exe' })
    $ids = @($filters | ForEach-Object { $_.InstanceID })
    Get-NetFirewallRule -PolicyStore ActiveStore -ErrorAction Stop -Enabled True -Direction Inbound | Where-Object { $_.InstanceID -in $ids } |
        ForEach-Object { "$($_.DisplayName) [$($_.Action); $($_.Profile)]" }
}

# Returns the network logons of the past hour with this event id, newest first, each as a table of its fields.
function Get-Logon([int] $EventId, [string] $Condition = '') {
    $filter = "*[System[EventID=$EventId and TimeCreated[timediff(@SystemTime) <= 3600000]] and EventData[Data[@Name='LogonType']='3']$Condition]"
    try {
        $logons = Get-WinEvent -LogName Security -FilterXPath $filter -MaxEvents 200 -ErrorAction Stop
    } catch {
        if ($_.FullyQualifiedErrorId -like 'NoMatchingEventsFound*') { return }
        throw
    }
    foreach ($logon in $logons) {
        $fields = @{ Time = "$($logon.TimeCreated.ToUniversalTime().ToString('s'))Z" }
        foreach ($field in ([xml] $logon.ToXml()).SelectNodes('//*[@Name]')) { $fields[$field.GetAttribute('Name')] = $field.InnerText }
        $fields
    }
}

function Get-LatestLogin([string] $Sid) {
    Get-Logon 4624 " and EventData[Data[@Name='TargetUserSid']='$Sid']" | Select-Object -First 1 |
        ForEach-Object { "$($_['AuthenticationPackageName']) at $($_['Time'])" }
}

# A failed logon has no SID, only the name as the client has written it.
function Get-LatestFailedLogin([string] $Account) {
    $user = $Account.Split('\')[-1]
    Get-Logon 4625 | Where-Object { "$($_['TargetUserName'])".Split('@')[0] -eq $user } | Select-Object -First 1 |
        ForEach-Object { "$($_['Status'])/$($_['SubStatus']) with $($_['AuthenticationPackageName']) at $($_['Time'])" }
}

# Returns how far a bridge that does not pull has got, and the code of Windows if there is one.
function Get-FailingStep($Facts) {
    if ($Facts['latest failed login'] -like '0x*') { return 'logging in', $Facts['latest failed login'].Split(' ')[0] }
    if ($Facts['latest login'] -like '* at *Z') { return 'opening or reading the queue', $null }
    if ($Facts['latest login'] -eq 'none' -and $Facts['account'] -ne 'anonymous') { return 'connecting', $null }
    'connecting, logging in or opening the queue', $null
}

# Returns what is known about this machine as a server for remote reads.
function Get-MachineFact {
    $facts = [ordered]@{}
    $facts['member of'] = Read-Fact { if ((Get-CimInstance Win32_ComputerSystem).PartOfDomain) { 'domain' } else { 'workgroup' } }
    foreach ($key in $PullSettings.Keys) {
        foreach ($name in $PullSettings[$key]) { $facts[$name] = Read-Fact { Read-RegistryValue $key $name } }
    }
    $facts['RPC ports'] = Read-Fact { Get-RpcPort Listen }
    $facts['firewall rules'] = Read-Fact { Get-RpcFirewallRule }
    $facts
}

# Must run before the queues are deleted, while the bridge is connected.
function Get-PullFact {
    $facts = Get-MachineFact
    $facts['RPC port in use'] = Read-Fact { Get-RpcPort Established ([string] $State.Address) }
    $facts['account'] = if ($Puller.Sid -eq $AnonymousSid) { 'anonymous' } elseif ($Puller.Name -like "$env:COMPUTERNAME\*") { 'local' } else { 'domain' }
    $facts['latest login'] = if ($Puller.Sid -eq $AnonymousSid) { 'none' } else { Read-Fact { Get-LatestLogin $Puller.Sid } }
    $facts['latest failed login'] = Read-Fact { Get-LatestFailedLogin $Puller.Name }
    foreach ($row in @($Rows | Where-Object { $_.step -eq 'NotPulled' })) {
        $row.step, $row.code = Get-FailingStep $facts
        $facts['failing step'] = "$($row.step) $($row.code)".Trim()
    }
    $facts['time to be received'] = Read-Fact { $State.TimeLimits }
    $pulled = $State.Pulled.Count -gt 0
    $facts['pulled from'] = Read-Fact { $State.Pulled }
    $usedNtlm = $facts['latest login'] -like 'NTLM *' -or $facts['latest failed login'] -like '* with NTLM *'
    # Whether this run meets the conditions of each open point.
    $answers = [ordered]@{
        '1 NTLM in a domain' = $facts['member of'] -eq 'domain' -and $usedNtlm
        '2 local account in a workgroup' = $facts['member of'] -eq 'workgroup' -and $facts['account'] -eq 'local'
        '2 anonymous' = $facts['account'] -eq 'anonymous'
        '3 with workgroup clients denied' = $facts['NewRemoteReadServerDenyWorkgroupClient'] -match '^-?[1-9]'
    }
    foreach ($point in $answers.Keys) {
        $facts[$point] = if (-not $answers[$point]) { 'not shown by this run' } elseif ($pulled) { 'works' } else { 'did not work in this run' }
    }
    $facts
}

function Format-Fact($Facts) {
    foreach ($name in $Facts.Keys) { '{0,-43} {1}' -f $name, $Facts[$name] }
}
