<#
.SYNOPSIS
Sends every kind of MSMQ message through mqbridge and back, and shows what worked.
.DESCRIPTION
Run it in Windows PowerShell 5.1, against a bridge from "mqbridge new --template pilot". See docs/windows.md.
Exit codes: 0 no row failed, 1 a row failed, 2 the pilot could not run.
.EXAMPLE
.\pilot.ps1 -Bridge bridge01
#>
#Requires -Version 5.1
[CmdletBinding()]
param(
    # The name or IPv4 address of the bridge.
    [Parameter(Mandatory = $true)] [string] $Bridge,
    # The name or IPv4 address by which the bridge finds this machine.
    [string] $ReplyTo = $env:COMPUTERNAME,
    # The GUID of the bridge's public queue "pilot". Encrypted messages need it.
    [guid] $PublicQueue = [guid]::Empty,
    # Your certificate is in the bridge's directory, so a refused signature is a failure. -PublicQueue implies this.
    [switch] $CertificateAdded,
    # Skips the rows that ask you to do something on the bridge: to replace it, and to rehearse a route.
    [switch] $SkipRestart,
    # Skips rows by name, such as 'signed*'.
    [string[]] $Skip = @(),
    # Records the traffic into a pcapng file beside the report. Requires administrator rights.
    [switch] $Capture,
    # How long to wait for each answer.
    [ValidateRange(1, 600)] [int] $TimeoutSeconds = 30,
    # The path of the JSON report.
    [string] $Report = 'pilot-report.json',
    # Adds rows in which the bridge pulls from this machine with this account, such as CORP\mqbridge, or 'anonymous'.
    [string] $PullAccount
)

Set-StrictMode -Version 2.0
$ErrorActionPreference = 'Stop'

# The probable cause and the manual page for each kind of failure and each negative acknowledgment class.
$Causes = @{
    Connection = 'The bridge is not running, its name does not resolve, or a firewall blocks TCP 1801.', 'windows.md#the-network'
    Silence = "The bridge cannot resolve or reach $ReplyTo on TCP 1801 (try -ReplyTo with this machine's address), or does not accept the name given in -Bridge.", 'troubleshooting.md#nothing-arrives'
    Broker = 'The bridge has the message, but RabbitMQ is unreachable or lacks one of the queues "pilot*".', 'troubleshooting.md#on-the-side-of-rabbitmq'
    Answer = 'RabbitMQ has the message, but a route "pilot-answers*" is failing, another consumer received it, or Windows refused it.', 'troubleshooting.md#replies-dont-come-back'
    KeptId = 'Windows drops messages that carry an id it issued itself. Set message_id = "new" in [to] of routes/pilot-answers.toml.', 'guarantees.md#message-ids'
    Acknowledgment = 'The bridge withheld an acknowledgment (insecure_nacks), or Windows did not accept it.', 'guarantees.md#withheld-acknowledgments'
    FinalAcknowledgment = 'Windows did not receive or did not accept the final acknowledgment.', 'guarantees.md#transactional-messages'
    ArrivalReport = 'Windows cannot connect to that address on TCP 1801. Open the firewall, or, if the address is translated, list the one that Windows can reach first in accept_as of mqbridge.toml.', 'pilot.md#arrivals-and-refusals'
    RefusalReport = 'If the row "arrival reported" is ok, Windows does not report a full queue, or the bridge ignores that report. Otherwise see that row.', 'pilot.md#arrivals-and-refusals'
    Changed = 'A route changes messages, or Windows and the bridge interpret the protocol differently.', 'pilot.md#capture-and-report'
    Order = 'A queue "pilot*" in RabbitMQ has a second consumer.', 'troubleshooting.md#messages-are-out-of-order'
    Refused = 'The bridge does not have the pilot routes, or has a different name. Its log gives the reason.', 'troubleshooting.md#refused'
    BadSignature = "The bridge's directory does not have this user's certificate, or the bridge and Windows compute different hashes. Its log gives the reason.", 'pilot.md#signed-and-encrypted-messages'
    BadEncryption = 'Active Directory has an old key of the bridge, or the route does not allow the cipher.', 'pilot.md#signed-and-encrypted-messages'
    CouldNotEncrypt = 'Windows found no key of the bridge, or does not allow the cipher.', 'pilot.md#signed-and-encrypted-messages'
    SecuredAnswer = 'Windows refused the signature or the encryption of the answer, or the bridge lacks its account or the key of this machine (see mqbridge status).', 'pilot.md#signed-and-encrypted-answers'
    ReachQueueTimeout = 'The clocks of the two machines differ.', 'troubleshooting.md#messages-expire'
    ReceiveTimeout = 'The clocks of the two machines differ.', 'troubleshooting.md#messages-expire'
    NotQueued = 'Windows did not put the message into its own queue, or -ReplyTo does not name this machine.', 'pilot.md#pulling'
    NotPulled = 'The bridge does not pull; pull_failed in its log says why. Check that the routes of its folder "pull" are in "routes", that [machines.windows] has this machine, the account of -PullAccount and its password, and that the firewall admits TCP 135 and the RPC ports below.', 'pilot.md#pulling'
    PulledAnswer = 'The bridge has pulled the message, but holds it as a failed message, cannot reach RabbitMQ, or its route "pilot-answers-new-id" is failing.', 'pilot.md#pulling'
    NotDeleted = 'The bridge has forwarded the message, but Windows did not delete it, or does not acknowledge a remote read.', 'pilot.md#pulling'
    PullQueueExists = 'Another pilot is running, or an earlier one was killed. Delete that queue in Computer Management.', 'pilot.md#pulling'
    NotExclusive = 'A pulling route has exclusive = false, or Windows does not keep a remote reader and a local one apart.', 'pulling.md#a-standby'
    Rehearsal = 'The rehearsal has failed, or Windows has shown it another queue. Run it again with --report FILE, and attach that file to a bug report.', 'pulling.md#rehearse-a-route'
    Windows = 'Windows refused the call: a permission is missing, a quota is full, or a policy forbids it.', 'windows.md'
}

# Text in many writing systems. Escaped, because Windows PowerShell reads a file without a byte-order mark as ANSI.
$AllScripts = [regex]::Unescape('\u00e4\u00df \u03a9\u03bb \u0416\u044f \u05e9\u05dc \u0645\u0631 \u0939\u093f \u0e44\u0e17 \u6f22\u5b57 \u304b\u30ca \ud55c\uae00 \ud83d\ude00')

# MS-MQMQ 2.2.19.3. System.Messaging has no names for AES.
$Algorithms = @{
    0x8003 = 'MD5'; 0x8004 = 'SHA-1'; 0x800C = 'SHA-256'; 0x800E = 'SHA-512'
    0x6602 = 'RC2'; 0x6801 = 'RC4'; 0x660E = 'AES-128'; 0x660F = 'AES-192'; 0x6610 = 'AES-256'
}

$RunId = [guid]::NewGuid().ToString()
$AnswerPath = "private$\mqbridge-pilot-$($RunId.Substring(0, 8))"
$TransactionalPath = "$AnswerPath-transactional"
$Timeout = [timespan]::FromSeconds($TimeoutSeconds)
$Rows = [Collections.ArrayList]::new()
# The local response queues, by path.
$Queues = @{}
$State = @{
    Row = ''; Serial = 0; Address = $null; Echoes = 0; Timeouts = 0; GivenUp = ''; Capturing = $false; CaptureFailure = $null
    NewIdWorks = $false; CertificateKnown = $CertificateAdded -or $PublicQueue -ne [guid]::Empty; Advice = @()
    # The hash and the cipher that the current row has really used.
    Used = $null
    # The default destination, whether the bridge pulls from it, the queues it has pulled from, and the facts for the report.
    To = ''; Pulling = $false; Pulled = @(); PullFacts = $null; TimeLimits = @()
}
$NameWidth = if ($PullAccount) { 29 } else { 28 }

# Ends the current row. $Kind is a key of $Causes, or 'Skipped'.
function Exit-Row([string] $Kind, [string] $Detail, [string] $Code) {
    $outcome = [Exception]::new($Detail)
    $outcome.Data['Kind'] = $Kind
    if ($Code) { $outcome.Data['Code'] = $Code }
    throw $outcome
}

function Invoke-Row([string] $What, [scriptblock] $Check) {
    if ($State.Pulling) { $What = "pull $What" }
    $row = [ordered]@{ what = $What; result = 'ok'; milliseconds = 0; detail = $null; step = $null; code = $null; cause = $null; page = $null }
    $State.Row = $What
    $State.Used = [ordered]@{}
    $watch = [Diagnostics.Stopwatch]::StartNew()
    try {
        if ($State.GivenUp) { Exit-Row Skipped $State.GivenUp }
        # powershell -File passes a list as a single string.
        if ($Skip -split ',' | Where-Object { $What -like $_.Trim() }) { Exit-Row Skipped '-Skip' }
        $null = & $Check
    } catch {
        $failure = $_.Exception.GetBaseException()
        $kind = if ($failure.Data.Contains('Kind')) { $failure.Data['Kind'] } else { 'Windows' }
        $row.detail = "$($failure.Message) $(Get-ErrorCode $_)".Trim()
        $row.result = 'skipped'
        if ($kind -ne 'Skipped') {
            $row.result = 'failed'
            # For an error of Windows, the statement says more than the kind.
            $row.step = if ($kind -eq 'Windows') { $_.InvocationInfo.Line.Trim() } else { $kind }
            $row.code = if (Get-ErrorCode $_) { '0x{0:X8}' -f [int] $failure.MessageQueueErrorCode } else { $failure.Data['Code'] }
            $row.cause = $Causes[$kind][0]
            $row.page = 'docs/' + $Causes[$kind][1]
        }
    }
    $row.milliseconds = $watch.ElapsedMilliseconds
    foreach ($kind in 'hash', 'cipher') { $row[$kind] = $State.Used[$kind] }
    $null = $Rows.Add($row)
    $remarks = @($State.Used.Values) + $row.detail | Where-Object { $_ }
    ('{0} {1,-8} {2,6} ms  {3}' -f $What.PadRight($NameWidth), $row.result, $row.milliseconds, ($remarks -join ', ')).TrimEnd()
    if ($row.cause) { "    Probable cause: $($row.cause)", "    See $($row.page)" }
}

# Notes the algorithms that a received message names. They mean nothing unless they were applied.
function Save-Algorithm($Message, [bool] $Signed, [bool] $Encrypted) {
    $name = { param([int] $Id) if ($Algorithms.ContainsKey($Id)) { $Algorithms[$Id] } else { '0x{0:X4}' -f $Id } }
    if ($Signed) { $State.Used['hash'] = & $name $Message.HashAlgorithm }
    if ($Encrypted) { $State.Used['cipher'] = & $name $Message.EncryptionAlgorithm }
}

# Returns the MSMQ error code, which, unlike the message, is not localized.
function Get-ErrorCode($Record) {
    $inner = $Record.Exception.GetBaseException()
    if ($inner -is [System.Messaging.MessageQueueException]) { [string] $inner.MessageQueueErrorCode } else { '' }
}

function Get-DirectName([string] $Machine, [string] $Path) {
    if ([uri]::CheckHostName($Machine) -eq 'IPv4') { "DIRECT=TCP:$Machine\$Path" } else { "DIRECT=OS:$Machine\$Path" }
}

function Open-Queue([string] $FormatName) {
    # The comma matters: a MessageQueue is enumerable, so PowerShell would return its messages instead.
    , [System.Messaging.MessageQueue]::new("FormatName:$FormatName")
}

# Opens a system queue. Skips the row if this user could not remove the test message from it afterwards.
function Open-SystemQueue([string] $Suffix) {
    $queue = Open-Queue (Get-DirectName $env:COMPUTERNAME "SYSTEM$;$Suffix")
    try {
        $null = Receive-Copy $queue "$RunId\0" ([timespan]::Zero)
    } catch {
        if ((Get-ErrorCode $_) -eq 'AccessDenied') { Exit-Row Skipped "this user may not read SYSTEM$;$Suffix" }
        throw
    }
    , $queue
}

# Removes one message from a system queue, and returns whether it was found.
function Receive-Copy($Queue, [string] $Id, [timespan] $Wait) {
    try {
        $null = $Queue.ReceiveById($Id, $Wait)
        $true
    } catch {
        if ((Get-ErrorCode $_) -ne 'IOTimeout' -and $_.Exception.GetBaseException() -isnot [InvalidOperationException]) { throw }
        $false
    }
}

# Returns the message properties that must survive the round trip unchanged.
function Get-Fingerprint($Message) {
    $body = $Message.BodyStream
    $body.Position = 0
    $hash = [Convert]::ToBase64String([Security.Cryptography.SHA256]::Create().ComputeHash($body))
    $body.Position = 0
    [ordered]@{
        'body' = $hash
        'body type' = [string] $Message.BodyType
        'label' = $Message.Label
        'extension' = [Convert]::ToBase64String($Message.Extension)
        'correlation id' = $Message.CorrelationId.ToLowerInvariant()
        'priority' = [string] $Message.Priority
        'application value' = [string] $Message.AppSpecific
    }
}

# Sends one test message, and returns the record that Wait-Answer matches answers against.
function Send-Probe([hashtable] $With = @{}, [string] $To = $State.To, [int] $Size = 100, $Formatter, $Transaction, [switch] $NoLabel) {
    $State.Serial += 1
    $message = [System.Messaging.Message]::new()
    if ($null -ne $Formatter) {
        $message.Formatter = $Formatter
        $message.Body = $AllScripts
    } else {
        $bytes = [byte[]]::new($Size)
        [random]::new($State.Serial).NextBytes($bytes)
        $message.BodyStream = [IO.MemoryStream]::new($bytes)
        $message.BodyType = 0x1011
    }
    if (-not $NoLabel) { $message.Label = $State.Row }
    $message.Extension = [Text.Encoding]::UTF8.GetBytes($State.Row)
    $message.CorrelationId = "$RunId\$($State.Serial)"
    $message.AppSpecific = $State.Serial
    $message.Recoverable = $true
    # Lets the messages of a failed pilot expire from the outgoing queue.
    $message.TimeToReachQueue = [timespan]::FromHours(1)
    $message.ResponseQueue = Open-Queue (Get-DirectName $ReplyTo $AnswerPath)
    $message.AdministrationQueue = Open-Queue (Get-DirectName $ReplyTo $AnswerPath)
    $message.AcknowledgeType = [System.Messaging.AcknowledgeTypes] 'FullReachQueue, FullReceive'
    foreach ($property in $With.Keys) { $message.$property = $With[$property] }
    $queue = Open-Queue $To
    try {
        if ($null -eq $Transaction) { $queue.Send($message) } else { $queue.Send($message, $Transaction) }
    } finally {
        $queue.Close()
    }
    # The formatter runs during Send. Reading BodyStream earlier can replace its output with an empty body.
    $sent = Get-Fingerprint $message
    # MSMQ gives every transactional message this priority.
    if ($null -ne $Transaction) { $sent['priority'] = 'Lowest' }
    @{ Id = $message.Id; Sent = $sent; With = $With; Awaited = @('ReachQueue', 'Receive', 'echo'); Echo = $null }
}

function Receive-Answer([string] $Path, [string[]] $Missing, [timespan] $Wait) {
    try {
        $Queues[$Path].Receive($Wait)
    } catch {
        if ((Get-ErrorCode $_) -ne 'IOTimeout') { throw }
        Exit-SilentRow $Missing $Wait
    }
}

# Waits for the echo and the acknowledgments of each probe. Drops duplicates and late answers.
function Wait-Answer([hashtable[]] $Probes, [timespan] $Wait = $Timeout, [string] $Path = $AnswerPath) {
    while ($open = @($Probes | Where-Object { $_.Awaited })) {
        $answer = Receive-Answer $Path $open[0].Awaited $Wait
        if ([string] $answer.Acknowledgment -eq 'None') { Confirm-Echo $open $answer } else { Confirm-Acknowledgment $open $answer }
    }
}

# Fails the row after a timeout. The missing answers show how far the message got.
function Exit-SilentRow([string[]] $Missing, [timespan] $Wait) {
    $State.Timeouts += 1
    if ($State.Echoes -eq 0 -and $State.Timeouts -ge 2) { $State.GivenUp = 'no message has come back' }
    $kind = if ($State.NewIdWorks -and $State.Echoes -eq 0) { 'KeptId' } else { 'Answer' }
    if ($Missing -contains 'Receive') { $kind = 'Broker' }
    if ($Missing -contains 'ReachQueue') { $kind = 'Silence' }
    if ($Missing -notcontains 'echo') { $kind = 'Acknowledgment' }
    if ($State.Pulling) {
        # Here Windows itself acknowledges: Receive means that the bridge has deleted the message.
        $kind = 'PulledAnswer'
        if ($Missing -contains 'Receive') { $kind = 'NotPulled' }
        if ($Missing -contains 'ReachQueue') { $kind = 'NotQueued' }
        if ($Missing -notcontains 'echo') { $kind = 'NotDeleted' }
        if ($kind -eq 'NotPulled' -and -not $State.Pulled) { $State.GivenUp = 'the bridge does not pull' }
    }
    Exit-Row $kind "missing after $($Wait.TotalSeconds) s: $($Missing -join ', ')"
}

function Confirm-Acknowledgment([hashtable[]] $Probes, $Answer) {
    $class = [string] $Answer.Acknowledgment
    foreach ($probe in $Probes) {
        if ($probe.Id -ne $Answer.CorrelationId) { continue }
        # The first acknowledgment is the bridge's, which repeats the algorithms that it has found in the message.
        if (-not $State.Pulling -and $State.Used.Count -eq 0) {
            Save-Algorithm $Answer ($probe.With.ContainsKey('UseAuthentication')) ($probe.With.ContainsKey('UseEncryption'))
        }
        if ($probe.Awaited -notcontains $class -and $class -notin 'ReachQueue', 'Receive') {
            $kind = if ($Causes.ContainsKey($class)) { $class } else { 'Refused' }
            Exit-Row $kind "refused: $class" ('0x{0:X4}' -f [int] $Answer.Acknowledgment)
        }
        $probe.Awaited = @($probe.Awaited -ne $class)
    }
}

function Confirm-Echo([hashtable[]] $Probes, $Answer) {
    $got = Get-Fingerprint $Answer
    $ahead = 0
    foreach ($probe in $Probes) {
        if ($null -ne $probe.Echo) { continue }
        # Either field identifies the message, so that a change to the other one is detected.
        if ($got['correlation id'] -ne $probe.Sent['correlation id'] -and $got['application value'] -ne $probe.Sent['application value']) {
            $ahead += 1
            continue
        }
        $State.Echoes += 1
        if ($probe.Awaited -notcontains 'echo') { Exit-Row Refused 'delivered instead of refused' }
        if ($ahead) { Exit-Row Order "a message overtook $ahead before it" }
        $changed = @($got.Keys | Where-Object { -not [string]::Equals($got[$_], $probe.Sent[$_]) })
        if ($changed) { Exit-Row Changed "changed: $($changed -join ', ')" }
        $probe.Echo = $Answer
        $probe.Awaited = @($probe.Awaited -ne 'echo')
        return
    }
}

function Test-Bridge {
    $connection = Test-NetConnection -ComputerName $Bridge -Port 1801 -WarningAction SilentlyContinue
    if (-not $connection.TcpTestSucceeded) {
        $State.GivenUp = 'no connection'
        Exit-Row Connection "$Bridge does not answer on TCP 1801"
    }
    $State.Address = $connection.RemoteAddress
    if ($State.Address.AddressFamily -ne 'InterNetwork') {
        $State.Address = [Net.Dns]::GetHostAddresses($Bridge) | Where-Object { $_.AddressFamily -eq 'InterNetwork' } | Select-Object -First 1
    }
}

# The other rows' answers keep the id that Windows assigned. This row uses a new id and runs first, so that a later
# failure can be attributed to the kept id.
function Test-NewId {
    $probe = Send-Probe -To (Get-DirectName $Bridge 'private$\pilot-new-id')
    Wait-Answer $probe
    if ($probe.Echo.Id.Split('\')[0] -eq $probe.Id.Split('\')[0]) { Exit-Row Refused 'the answer has an id of this machine' }
    $State.NewIdWorks = $true
    $State.Echoes = 0
}

# A transactional queue accepts only transactional messages, so any answer in it was sent transactionally.
function Test-TransactionalAnswer {
    $to = Get-DirectName $Bridge 'private$\pilot-transactional'
    $with = @{ ResponseQueue = Open-Queue (Get-DirectName $ReplyTo $TransactionalPath) }
    $probes = 1..5 | ForEach-Object { Send-Probe $with -To $to -Transaction $Single }
    # Acknowledgments are not transactional, so they arrive in the other queue.
    foreach ($probe in $probes) { $probe.Awaited = @('ReachQueue', 'Receive') }
    Wait-Answer $probes
    foreach ($probe in $probes) { $probe.Awaited = @('echo') }
    Wait-Answer $probes -Path $TransactionalPath
}

function Test-Transaction([string] $To) {
    $transaction = [System.Messaging.MessageQueueTransaction]::new()
    try {
        $transaction.Begin()
        $probes = 1..20 | ForEach-Object { Send-Probe -To $To -Transaction $transaction }
        $transaction.Commit()
    } finally {
        $transaction.Dispose()
    }
    Wait-Answer $probes
}

function Test-Delivery {
    Invoke-Row "answer with the bridge's id" { Test-NewId }
    foreach ($protocol in 'OS', 'TCP') {
        foreach ($mode in 'express', 'recoverable', 'transactional') {
            Invoke-Row "$mode by DIRECT=$protocol" {
                $machine = if ($protocol -eq 'OS') { $Bridge } else { [string] $State.Address }
                $name = Get-DirectName $machine 'private$\pilot'
                if ($name -notlike "DIRECT=${protocol}:*") { Exit-Row Skipped '-Bridge gives no name or address for this protocol' }
                $transaction = $null
                if ($mode -eq 'transactional') { $transaction = $Single }
                Wait-Answer (Send-Probe @{ Recoverable = $mode -ne 'express' } -To $name -Transaction $transaction)
            }
        }
    }
    Invoke-Row '20 in one transaction' { Test-Transaction $State.To }
    Invoke-Row 'transactional to Windows' { Test-TransactionalAnswer }
}

function Test-Content {
    Invoke-Row 'XML formatter' { Wait-Answer (Send-Probe -Formatter ([System.Messaging.XmlMessageFormatter]::new())) }
    Invoke-Row 'ActiveX formatter' { Wait-Answer (Send-Probe -Formatter ([System.Messaging.ActiveXMessageFormatter]::new())) }
    # Only its bytes are compared: any user can send to the queue, and deserializing can run code.
    Invoke-Row 'binary formatter' { Wait-Answer (Send-Probe -Formatter ([System.Messaging.BinaryMessageFormatter]::new())) }
    Invoke-Row 'label in all scripts' { Wait-Answer (Send-Probe @{ Label = "$($State.Row): $AllScripts".PadRight(249, '.') }) }
    Invoke-Row 'no label' { Wait-Answer (Send-Probe -NoLabel) }
    Invoke-Row 'extension in all scripts' { Wait-Answer (Send-Probe @{ Extension = [Text.Encoding]::Unicode.GetBytes($AllScripts * 10) }) }
    Invoke-Row 'body of 0 bytes' { Wait-Answer (Send-Probe -Size 0) }
    Invoke-Row 'body of 1 KiB' { Wait-Answer (Send-Probe -Size 1KB) }
    Invoke-Row 'body of nearly 4 MiB' { Wait-Answer (Send-Probe -Size (4MB - 8KB)) }
    Invoke-Row 'priorities 0 to 7' {
        foreach ($priority in 0..7) { Wait-Answer (Send-Probe @{ Priority = [System.Messaging.MessagePriority] $priority }) }
    }
}

function Test-Option {
    Invoke-Row 'response queue alone' {
        $probe = Send-Probe @{ AdministrationQueue = $null; AcknowledgeType = 'None' }
        $probe.Awaited = @('echo')
        Wait-Answer $probe
    }
    Invoke-Row 'time limits' {
        $limit = [timespan]::FromMinutes(10)
        $probe = Send-Probe @{ TimeToReachQueue = $limit; TimeToBeReceived = $limit }
        Wait-Answer $probe
        # The bridge adds its clock skew tolerance.
        if ($probe.Echo.TimeToBeReceived.TotalHours -gt 1) { Exit-Row Changed 'changed: time to be received' }
    }
    Invoke-Row 'journal' {
        $journal = Open-SystemQueue JOURNAL
        $probe = Send-Probe @{ UseJournalQueue = $true } -Transaction $Single
        try { Wait-Answer $probe } finally { $found = Receive-Copy $journal $probe.Id $Timeout }
        if (-not $found) { Exit-Row FinalAcknowledgment 'no copy in the journal' }
    }
    Invoke-Row 'dead-letter option' { Wait-Answer (Send-Probe @{ UseDeadLetterQueue = $true } -Transaction $Single) }
    $unknown = Get-DirectName $Bridge 'private$\pilot-unknown'
    Invoke-Row 'unknown queue' {
        $probe = Send-Probe -To $unknown
        $probe.Awaited = @('BadDestinationQueue')
        Wait-Answer $probe
    }
    Invoke-Row 'dead letter' {
        $deadLetters = Open-SystemQueue DEADXACT
        $probe = Send-Probe @{ UseDeadLetterQueue = $true; AcknowledgeType = 'None' } -To $unknown -Transaction $Single
        if (-not (Receive-Copy $deadLetters $probe.Id $Timeout)) { Exit-Row FinalAcknowledgment 'no dead letter' }
    }
    Invoke-Row 'arrival reported' { Test-Report ArrivalReport }
    Invoke-Row 'refusal reported' { Test-Report RefusalReport -Refused }
}

# The bridge's first message to a queue is a request for a positive acknowledgment. The next request follows an
# acknowledgment, or 5 seconds without one. So two requests within less time prove that Windows has reached the bridge.
# With -Refused, the first message exceeds the quota of the queue, so its acknowledgment is a negative one.
function Test-Report([string] $Kind, [switch] $Refused) {
    $window = [timespan]::FromSeconds(4.5)
    $to = Get-DirectName $Bridge 'private$\pilot-new-id'
    $silences = 0
    foreach ($attempt in 1..5) {
        # A new queue, so that no acknowledgment of an earlier message counts.
        $path = "$AnswerPath-$($State.Serial)"
        Open-AnswerQueue $path $false
        $Queues[$path].MaximumQueueSize = 16
        $with = @{ ResponseQueue = Open-Queue (Get-DirectName $ReplyTo $path); AdministrationQueue = $null; AcknowledgeType = 'None' }
        $requests = $others = 0
        $watch = [Diagnostics.Stopwatch]::StartNew()
        if ($Refused) {
            $null = Send-Probe $with -To $to -Size 64KB
            $requests = 1
        }
        do {
            $null = Send-Probe $with -To $to
            $echo = Receive-Answer $path 'echo' $Timeout
            if ($echo.BodyStream.Length -eq 64KB) { Exit-Row Changed 'delivered in spite of the quota' }
            if ($null -eq $echo.AdministrationQueue) { Exit-Row Skipped 'the answer asks for no acknowledgment' }
            $address = $echo.AdministrationQueue.FormatName.Split('\')[0]
            if ($echo.AcknowledgeType.HasFlag([System.Messaging.AcknowledgeTypes]::PositiveArrival)) {
                $requests += 1
            } else {
                $others += 1
                Start-Sleep -Milliseconds 250
            }
            if ($requests -eq 2 -and $watch.Elapsed -lt $window) {
                $State.Used['address'] = $address
                return
            }
        } while ($watch.Elapsed -lt $window)
        # One message can leave the bridge before Windows has seen the request.
        if ($others -ge 2) { $silences += 1 }
        if ($silences -eq 2) { Exit-Row $Kind "no acknowledgment has reached the bridge at $address" }
    }
    Exit-Row Skipped 'messages come back too slowly to tell'
}

# Saves the user's MSMQ signing certificate to a file, and returns the commands that add it to the bridge.
function Export-SigningCertificate {
    # A signed message sent to a local queue carries both the certificate and the SID.
    $message = [System.Messaging.Message]::new()
    $message.Label = $State.Row
    $message.UseAuthentication = $true
    $queue = $Queues[$AnswerPath]
    $queue.Send($message)
    try {
        $signed = $queue.ReceiveById($message.Id, $Timeout)
    } catch {
        if ((Get-ErrorCode $_) -ne 'IOTimeout') { throw }
        Exit-Row Skipped 'this machine refuses your MSMQ certificate too: register it in the domain'
    }
    $sid = (New-Object System.Security.Principal.SecurityIdentifier $signed.SenderId, 0).Value
    $file = Join-Path ([IO.Path]::GetDirectoryName($ReportFile)) "$sid.der"
    [IO.File]::WriteAllBytes($file, $signed.SenderCertificate)
    # Escape the name for single quotes in a POSIX shell.
    $name = "$env:USERDOMAIN\$env:USERNAME".Replace("'", "'\''")
    ''
    "For the signed rows, copy $file into the pilot's folder on the bridge, and run there:"
    "    mqbridge directory add-cert $sid $sid.der --name '$name' --config mqbridge.toml"
    '    mqbridge reload --config mqbridge.toml'
    'Then run this script again with -CertificateAdded.'
}

# Like Wait-Answer, for an echo that Windows must have verified or decrypted.
function Wait-SecuredAnswer([hashtable] $Probe, [switch] $Signed, [switch] $Encrypted) {
    try {
        Wait-Answer $Probe
    } catch {
        $failure = $_.Exception.GetBaseException()
        if ($failure.Data['Kind'] -eq 'Answer') { Exit-Row SecuredAnswer $failure.Message }
        throw
    }
    if ($Signed -and -not $Probe.Echo.Authenticated) { Exit-Row Changed 'the answer is not authenticated' }
    if ($Encrypted -and -not $Probe.Echo.UseEncryption) { Exit-Row Changed 'the answer was not encrypted' }
    Save-Algorithm $Probe.Echo $Signed.IsPresent $Encrypted.IsPresent
}

# $Optional: skip the row instead of failing it if Windows refuses to sign with these settings.
function Test-Signature([hashtable] $With, [string] $To, [bool] $Optional, [switch] $NoLabel, [switch] $Transparent) {
    $unknown = "the bridge's directory needs your certificate: see below"
    if ($State.Advice) { Exit-Row Skipped $unknown }
    try {
        $probe = Send-Probe ($With + @{ UseAuthentication = $true }) -To $To -NoLabel:$NoLabel
    } catch {
        $code = Get-ErrorCode $_
        if ($code -in 'NoInternalUserCertificate', 'UnsupportedOperation') { Exit-Row Skipped 'this user has no MSMQ certificate' }
        if ($code -eq 'UnsupportedFormatNameOperation') { Exit-Row Skipped "Windows does not sign for $To" }
        if ($code -and $Optional) { Exit-Row Skipped "Windows does not sign with this hash: $code" }
        throw
    }
    try {
        if ($Transparent) { Wait-SecuredAnswer $probe -Signed } else { Wait-Answer $probe }
    } catch {
        # An unknown certificate and a wrong signature get the same acknowledgment.
        if ($State.CertificateKnown -or $_.Exception.GetBaseException().Data['Kind'] -ne 'BadSignature') { throw }
        $State.Advice = Export-SigningCertificate
        Exit-Row Skipped $unknown
    }
    $State.CertificateKnown = $true
}

# Skips a row that needs the bridge to be in Active Directory.
function Assert-Registered {
    if ($PublicQueue -eq [guid]::Empty) { Exit-Row Skipped 'needs -PublicQueue' }
}

function Test-Security {
    # SHA-512 is the default of Windows. The others may be disabled (MS-MQQB, note 1).
    $hashes = [ordered]@{ 'SHA-512' = 'Sha512'; 'SHA-256' = 'Sha256'; 'SHA-1' = 'Sha'; 'MD5' = 'Md5' }
    foreach ($hash in $hashes.Keys) {
        Invoke-Row "signed with $hash" {
            Test-Signature @{ HashAlgorithm = $hashes[$hash] } (Get-DirectName $Bridge 'private$\pilot-signed') ($hash -ne 'SHA-512')
        }
    }
    Invoke-Row 'signed without a label' { Test-Signature @{} (Get-DirectName $Bridge 'private$\pilot-signed') $false -NoLabel }
    # System.Messaging can ask for no other ciphers, but Windows should choose AES regardless (MS-MQQB 3.1.7.1.5).
    foreach ($cipher in 'RC2', 'RC4') {
        Invoke-Row "encrypted with $cipher" {
            Assert-Registered
            Wait-Answer (Send-Probe @{ UseEncryption = $true; EncryptionAlgorithm = $cipher } -To "PUBLIC=$PublicQueue")
        }
    }
    # Uses the default hash and cipher.
    Invoke-Row 'signed and encrypted' {
        Assert-Registered
        Test-Signature @{ UseEncryption = $true } "PUBLIC=$PublicQueue" $false
    }
}

function Test-SecuredAnswer {
    $prefix = Get-DirectName $Bridge 'private$\pilot'
    Invoke-Row 'transparent route' { Wait-Answer (Send-Probe -To "$prefix-transparent") }
    Invoke-Row 'signed via transparent route' { Test-Signature @{} "$prefix-transparent" $false -Transparent }
    foreach ($version in 1, 2) {
        Invoke-Row "signed $version.0 to Windows" { Wait-SecuredAnswer (Send-Probe -To "$prefix-signature-$version") -Signed }
    }
    Invoke-Row 'encrypted to Windows' {
        Assert-Registered
        Wait-SecuredAnswer (Send-Probe -To "$prefix-aes") -Encrypted
    }
    Invoke-Row 'signed by the account' {
        Assert-Registered
        Wait-SecuredAnswer (Send-Probe -To "$prefix-account") -Signed -Encrypted
    }
}

function Test-Replacement {
    if ($SkipRestart) { Exit-Row Skipped '-SkipRestart' }
    Wait-Answer (1..5 | ForEach-Object { Send-Probe -Transaction $Single })
    Read-Host "Stop the pilot's bridge and rename its folder 'state'. Then press Enter"
    $probes = 1..5 | ForEach-Object { Send-Probe -Transaction $Single }
    Read-Host 'Start the bridge again. Then press Enter'
    $probes += 1..5 | ForEach-Object { Send-Probe -Transaction $Single }
    # Windows may wait five minutes before it sends a transactional message again.
    Wait-Answer $probes ($Timeout + [timespan]::FromMinutes(5))
}

function Invoke-PacketMonitor([string[]] $Words) {
    $said = pktmon @Words
    if ($LASTEXITCODE -ne 0) { throw "pktmon $Words failed: $said -Capture requires administrator rights and the pktmon of Windows Server 2022 or later." }
    $said
}

function Start-Capture {
    # Other filters would widen the capture, and pktmon can only remove all of them.
    if (@(Invoke-PacketMonitor 'filter', 'list') -match '^\s*\d+\s') { throw 'pktmon already has filters. If they are not needed, run: pktmon filter remove' }
    $null = Invoke-PacketMonitor 'filter', 'add', 'mqbridge-pilot', '-t', 'TCP', '-p', '1801'
    try {
        $null = Invoke-PacketMonitor 'start', '--capture', '--comp', 'nics', '--pkt-size', '0', '--file-name', $TraceFile
        $State.Capturing = $true
    } finally {
        if (-not $State.Capturing) { $null = Invoke-PacketMonitor 'filter', 'remove' }
    }
}

function Stop-Capture {
    $pcapng = [IO.Path]::ChangeExtension($TraceFile, 'pcapng')
    try { $null = Invoke-PacketMonitor 'stop' } finally { $null = Invoke-PacketMonitor 'filter', 'remove' }
    $null = Invoke-PacketMonitor 'etl2pcap', $TraceFile, '--out', $pcapng
    Remove-Item -LiteralPath $TraceFile
    "The capture is $pcapng. Read it with: mqbridge decode --report FILE"
}

# The rows matter more than their capture, so its failure is only reported.
function Invoke-Capture([scriptblock] $Step) {
    try {
        & $Step
    } catch {
        $State.CaptureFailure = $_.Exception.GetBaseException().Message
        "No capture: $($State.CaptureFailure)"
    }
}

function Open-AnswerQueue([string] $Path, [bool] $Transactional) {
    try {
        $queue = [System.Messaging.MessageQueue]::Create(".\$Path", $Transactional)
    } catch {
        throw "Cannot create a private queue. Is the Message Queuing service running? $($_.Exception.GetBaseException().Message)"
    }
    $Queues[$Path] = $queue
    # These properties are not in the default filter, and PowerShell would read them as $null.
    $properties = 'AppSpecific', 'Authenticated', 'CorrelationId', 'EncryptionAlgorithm', 'Extension', 'HashAlgorithm', 'Priority',
        'SenderCertificate', 'SenderId', 'TimeToBeReceived', 'UseEncryption'
    foreach ($property in $properties) {
        $queue.MessageReadPropertyFilter.$property = $true
    }
    # Everyone and Anonymous Logon, whose names depend on the language of Windows.
    foreach ($sid in 'S-1-1-0', 'S-1-5-7') {
        $account = (New-Object System.Security.Principal.SecurityIdentifier $sid).Translate([Security.Principal.NTAccount]).Value
        $queue.SetPermissions($account, [System.Messaging.MessageQueueAccessRights]::WriteMessage)
    }
}

function Save-Report {
    $content = [ordered]@{
        time = [datetime]::UtcNow.ToString('o')
        windows = [Environment]::OSVersion.VersionString
        powershell = $PSVersionTable.PSVersion.ToString()
        bridge = $Bridge
        rows = $Rows
    }
    if ($State.CaptureFailure) { $content['capture_failure'] = $State.CaptureFailure }
    if ($State.PullFacts) { $content['pulling'] = $State.PullFacts }
    [IO.File]::WriteAllText($ReportFile, (ConvertTo-Json $content -Depth 4))
}

try {
    foreach ($given in $Bridge, $ReplyTo) {
        if ([string] [uri]::CheckHostName($given) -notin 'Dns', 'IPv4') { throw "'$given' is neither a computer name nor an IPv4 address." }
    }
    try {
        Add-Type -AssemblyName System.Messaging
        $Single = [System.Messaging.MessageQueueTransactionType]::Single
    } catch {
        throw 'System.Messaging is missing. Run the script in Windows PowerShell 5.1 (powershell.exe), not in PowerShell 7.'
    }
    $State.To = Get-DirectName $Bridge 'private$\pilot'
    if ($PullAccount) {
        $part = Join-Path $PSScriptRoot 'pilot-pull.ps1'
        if (-not (Test-Path -LiteralPath $part)) { throw '-PullAccount needs pilot-pull.ps1. Copy it into the folder of this script.' }
        . $part
        $Puller = Resolve-Account $PullAccount
    }
    $ReportFile = $ExecutionContext.SessionState.Path.GetUnresolvedProviderPathFromPSPath($Report)
    $TraceFile = [IO.Path]::ChangeExtension($ReportFile, 'etl')
    # Fail now if the report cannot be written, not after the last row.
    Save-Report
    try {
        Open-AnswerQueue $AnswerPath $false
        Open-AnswerQueue $TransactionalPath $true
        if ($Capture) { Invoke-Capture { Start-Capture } }
        '{0} {1,-8} {2,9}' -f 'What'.PadRight($NameWidth), 'Result', 'Time'
        Invoke-Row 'connection' { Test-Bridge }
        Test-Delivery
        Test-Content
        Test-Option
        Test-Security
        Test-SecuredAnswer
        if ($PullAccount) {
            Test-Pulling
            $State.PullFacts = Get-PullFact
        }
        Invoke-Row 'bridge with an empty state' { Test-Replacement }
    } finally {
        try {
            if ($State.Capturing) { Invoke-Capture { Stop-Capture } }
            Save-Report
        } finally {
            foreach ($path in $Queues.Keys) {
                $Queues[$path].Close()
                [System.Messaging.MessageQueue]::Delete(".\$path")
            }
        }
    }
} catch {
    $Host.UI.WriteErrorLine("pilot: $($_.Exception.GetBaseException().Message)")
    exit 2
}

if ($State.PullFacts) {
    ''
    Format-Fact $State.PullFacts
}
$results = @($Rows | ForEach-Object { $_.result })
''
'{0} ok, {1} failed, {2} skipped. The report is {3}' -f @($results -eq 'ok').Count, @($results -eq 'failed').Count, @($results -eq 'skipped').Count, $ReportFile
$State.Advice
if ($results -contains 'failed') { exit 1 }
exit 0
