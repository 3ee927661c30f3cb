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

# Creates a queue, fills it with more messages than the bridge locks at once, and only then lets the bridge read it.
function Test-Backlog([string] $Path, $Transaction) {
    try {
        $queue = [System.Messaging.MessageQueue]::Create(".\$Path", $null -ne $Transaction)
    } catch {
        if ((Get-ErrorCode $_) -eq 'QueueExists') { Exit-Row PullQueueExists "$Path exists already" }
        throw
    }
    $Queues[$Path] = $queue
    $probes = 1..50 | ForEach-Object { Send-Probe -To (Get-DirectName $env:COMPUTERNAME $Path) -Transaction $Transaction }
    # This right includes Peek Message.
    $queue.SetPermissions($Puller.Name, [System.Messaging.MessageQueueAccessRights]::ReceiveMessage)
    Wait-Answer $probes
    $State.Pulled += $Path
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
    Invoke-Row 'transactional backlog' { Test-Backlog $TransactionalPullPath $Single }
    Invoke-Row '20 in one transaction' {
        if ($State.Pulled -notcontains $TransactionalPullPath) { Exit-Row Skipped 'needs "pull transactional backlog"' }
        Test-Transaction (Get-DirectName $env:COMPUTERNAME $TransactionalPullPath)
    }
    # Without that row, the queue may be missing or may belong to someone else.
    if (-not $State.GivenUp -and $State.Pulled -notcontains $PullPath) { $State.GivenUp = 'needs "pull backlog"' }
    Invoke-Row 'express' { Wait-Answer (Send-Probe @{ Recoverable = $false }) }
    Test-Content
    Invoke-Row 'signed' { Test-SecuredPull @{ UseAuthentication = $true } }
    Invoke-Row 'encrypted' { Test-SecuredPull @{ UseEncryption = $true } }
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

# Returns the authentication package of the account's latest network logon of the past hour, from the Security log.
function Get-LoginPackage([string] $Sid) {
    $filter = "*[System[EventID=4624 and TimeCreated[timediff(@SystemTime) <= 3600000]] and " +
        "EventData[Data[@Name='TargetUserSid']='$Sid'] and EventData[Data[@Name='LogonType']='3']]"
    $logon = Get-WinEvent -LogName Security -FilterXPath $filter -MaxEvents 1
    $package = ([xml] $logon.ToXml()).SelectSingleNode("//*[@Name='AuthenticationPackageName']").InnerText
    "$package at $($logon.TimeCreated.ToUniversalTime().ToString('s'))Z"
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
    $facts['latest login'] = if ($Puller.Sid -eq $AnonymousSid) { 'none' } else { Read-Fact { Get-LoginPackage $Puller.Sid } }
    $pulled = $State.Pulled.Count -gt 0
    $facts['pulled from'] = Read-Fact { $State.Pulled }
    # Whether this run meets the conditions of each open point.
    $answers = [ordered]@{
        '1 NTLM in a domain' = $facts['member of'] -eq 'domain' -and $facts['latest login'] -like 'NTLM *'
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
