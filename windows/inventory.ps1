<#
.SYNOPSIS
Writes the MSMQ queues of this machine into a JSON file, for "mqbridge route import".
.DESCRIPTION
Run it in Windows PowerShell 5.1, as an administrator. It does not read messages or change queues. See docs/migrating.md.
.EXAMPLE
.\inventory.ps1 -Path inventory.json
#>
#Requires -Version 5.1
[CmdletBinding()]
param(
    # The file to write.
    [string] $Path = 'inventory.json'
)

Set-StrictMode -Version 2.0
$ErrorActionPreference = 'Stop'

$Problems = [Collections.ArrayList]::new()

# Runs $Read. A failure is recorded in the inventory, and the script continues.
function Read-Part([string] $What, [scriptblock] $Read) {
    try {
        & $Read
    } catch {
        $problem = "${What}: $($_.Exception.GetBaseException().Message)"
        $null = $Problems.Add($problem)
        Write-Warning $problem
    }
}

function Get-AccountName($Sid) {
    # A deleted account has no name.
    try { $Sid.Translate([Security.Principal.NTAccount]).Value } catch { '' }
}

# Uses MQGetQueueSecurity, because the fields that Get-MsmqQueueACL returns are not documented.
function Get-AccessList([string] $FormatName) {
    $daclInformation = 4
    # An access list is at most 64 KiB.
    $buffer = [byte[]]::new(65KB)
    $needed = 0
    $result = [Mqbridge.Mqrt]::MQGetQueueSecurity($FormatName, $daclInformation, $buffer, $buffer.Length, [ref] $needed)
    if ($result -lt 0) { throw ('MQGetQueueSecurity returned 0x{0:X8}' -f $result) }
    $descriptor = New-Object System.Security.AccessControl.RawSecurityDescriptor $buffer, 0
    if ($null -eq $descriptor.DiscretionaryAcl) { throw 'the queue has no access list, so every user can send' }
    foreach ($entry in $descriptor.DiscretionaryAcl) {
        [ordered]@{
            sid = $entry.SecurityIdentifier.Value
            name = [string] (Get-AccountName $entry.SecurityIdentifier)
            type = [string] $entry.AceType
            mask = $entry.AccessMask
        }
    }
}

function Get-QueueEntry($Listed, [bool] $Private) {
    $name = $Listed.QueueName -replace '^.*\\', ''
    $pathName = if ($Private) { ".\private$\$name" } else { ".\$name" }
    $queue = [System.Messaging.MessageQueue]::new($pathName)
    try {
        # Call the getters as methods, because PowerShell turns an exception in a property into $null.
        [ordered]@{
            name = $name
            private = $Private
            transactional = $queue.get_Transactional()
            authenticate = $queue.get_Authenticate()
            privacy = [string] $queue.get_EncryptionRequired()
            quota_kib = $queue.get_MaximumQueueSize()
            journal = $queue.get_UseJournalQueue()
            journal_quota_kib = $queue.get_MaximumJournalSize()
            multicast = $queue.get_MulticastAddress()
            messages = $Listed.MessageCount
            access = @(Read-Part "access list of $pathName" { Get-AccessList $queue.get_FormatName() })
        }
    } finally {
        $queue.Close()
    }
}

try {
    Add-Type -AssemblyName System.Messaging
    $null = Get-Command Get-MsmqQueue
} catch {
    $Host.UI.WriteErrorLine('inventory: Run the script in Windows PowerShell 5.1 (powershell.exe), on a machine with Message Queuing.')
    exit 2
}
Add-Type -Namespace Mqbridge -Name Mqrt -MemberDefinition @'
[DllImport("mqrt.dll", CharSet = CharSet.Unicode)]
public static extern int MQGetQueueSecurity(string formatName, int information, [Out] byte[] descriptor, int length, out int needed);
'@

$queues = @(foreach ($type in 'Private', 'Public') {
    foreach ($listed in @(Read-Part "$type queues" { Get-MsmqQueue -QueueType $type })) {
        if ($null -ne $listed) { Read-Part "queue $($listed.QueueName)" { Get-QueueEntry $listed ($type -eq 'Private') } }
    }
})
$outgoing = @(Read-Part 'Outgoing queues' {
    foreach ($listed in Get-MsmqOutgoingQueue) {
        [ordered]@{ destination = $listed.DestinationQueueFormatName; messages = $listed.MessageCount }
    }
})

$file = $ExecutionContext.SessionState.Path.GetUnresolvedProviderPathFromPSPath($Path)
$inventory = [ordered]@{ machine = $env:COMPUTERNAME; queues = $queues; outgoing = $outgoing; problems = $Problems }
[IO.File]::WriteAllText($file, (ConvertTo-Json $inventory -Depth 6), [Text.Encoding]::UTF8)
"Queues: $($queues.Count), outgoing queues: $($outgoing.Count), problems: $($Problems.Count). The inventory is $file"
exit 0
