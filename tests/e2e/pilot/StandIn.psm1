# Fakes of the Windows commands that the scripts use, for PowerShell on Linux. The fake types are in StandIn.cs.

Microsoft.PowerShell.Utility\Add-Type -Path $env:STAND_IN_TYPES

function Invoke-QueueManager([string] $Call, [string] $Name) {
    $answer = [Mqbridge.QueueManager]::Ask($Call, $Name)
    if ($answer) { ConvertFrom-Json $answer }
}

function Add-Type($AssemblyName, $Namespace, $Name, $MemberDefinition) {
    # Compiled under another name, only to find its errors.
    if ($MemberDefinition) { Microsoft.PowerShell.Utility\Add-Type -Name Unused -MemberDefinition $MemberDefinition }
}

function New-Object([string] $TypeName, [object[]] $ArgumentList) {
    switch ($TypeName) {
        System.Security.Principal.SecurityIdentifier { Microsoft.PowerShell.Utility\New-Object Mqbridge.Account $ArgumentList }
        System.Security.Principal.NTAccount { [Mqbridge.Account]::new($ArgumentList[0]) }
        System.Security.AccessControl.RawSecurityDescriptor {
            $entries = ConvertFrom-Json ([Text.Encoding]::UTF8.GetString($ArgumentList[0]).TrimEnd([char] 0))
            @{ DiscretionaryAcl = @($entries | ForEach-Object {
                @{ SecurityIdentifier = [Mqbridge.Account]::new($_.sid); AceType = 'AccessAllowed'; AccessMask = $_.mask }
            }) }
        }
        default { throw "The stand-in has no $TypeName." }
    }
}

function Test-NetConnection([Parameter()] $ComputerName, $Port) {
    @{ TcpTestSucceeded = Invoke-QueueManager connect; RemoteAddress = [ipaddress]::Loopback }
}

function Read-Host($Prompt) { Invoke-QueueManager prompt $Prompt }

function pktmon {
    $global:LASTEXITCODE = [int] (Invoke-QueueManager pktmon "$args")
    if ($args[0] -in 'start', 'etl2pcap') { $null = New-Item $args[-1] }
}

function Start-Sleep([Parameter()] $Seconds, [int] $Milliseconds) {
    if ($Milliseconds) { [Threading.Thread]::Sleep($Milliseconds) } else { Invoke-QueueManager sleep $Seconds }
}

function Get-MsmqQueue([ValidateSet('Private', 'Public')] $QueueType) { Invoke-QueueManager settings $QueueType }

function Get-MsmqOutgoingQueue { Invoke-QueueManager settings Outgoing }

# A member of a domain, to which the bridge has logged in with NTLM.

function Get-CimInstance([ValidateSet('Win32_ComputerSystem', 'Win32_Service')] $ClassName, $Filter) { @{ PartOfDomain = $true; ProcessId = 7 } }

function Get-ItemProperty([Parameter(Mandatory = $true)] $LiteralPath) {
    if ($LiteralPath -like '*\Policies\*') { throw [Management.Automation.ItemNotFoundException]::new() }
    if ($LiteralPath -like '*\Lsa\*') { throw [Security.SecurityException]::new('Requested registry access is not allowed.') }
    [pscustomobject] @{ RpcCancelTimeout = 2 }
}

function Get-NetTCPConnection([Parameter(Mandatory = $true)] [ValidateSet(7)] $OwningProcess) {
    1801, 2103, 2105, 2103 | ForEach-Object { @{ State = 'Listen'; LocalPort = $_; RemoteAddress = '0.0.0.0'; RemotePort = 0 } }
    @{ State = 'Established'; LocalPort = 2105; RemoteAddress = '127.0.0.1'; RemotePort = 40000 }
    @{ State = 'Established'; LocalPort = 2103; RemoteAddress = '192.0.2.9'; RemotePort = 40000 }
    @{ State = 'Established'; LocalPort = 50000; RemoteAddress = '127.0.0.1'; RemotePort = 1801 }
}

function Get-NetFirewallPortFilter([Parameter()] $PolicyStore) {
    @{ InstanceID = 'Mapper'; LocalPort = 'RPCEPMap' }, @{ InstanceID = 'Ports'; LocalPort = '80', '2103' }, @{ InstanceID = 'Web'; LocalPort = '80' }
}

function Get-NetFirewallApplicationFilter([Parameter()] $PolicyStore) {
    @{ InstanceID = 'Program'; Program = '%systemroot%\system32\mqsvc.exe' }, @{ InstanceID = 'Web'; Program = 'Any' }
}

function Get-NetFirewallRule([Parameter()] $PolicyStore, $Enabled, $Direction) {
    'Mapper', 'Ports', 'Program', 'Web' | ForEach-Object { @{ InstanceID = $_; DisplayName = $_; Action = 'Allow'; Profile = 'Any' } }
}

function Get-WinEvent([Parameter()] $LogName, [ValidatePattern("EventID=4625|'S-1-5-21-1-2-3-1105'")] $FilterXPath, $MaxEvents) {
    $logons = @(Invoke-QueueManager logons ($FilterXPath -replace '.*EventID=(\d+).*', '$1'))
    if (-not $logons) { Write-Error 'No events were found.' -ErrorId NoMatchingEventsFound -ErrorAction Stop }
    foreach ($logon in $logons) {
        $data = -join @($logon.PSObject.Properties | ForEach-Object { "<Data Name='$($_.Name)'>$($_.Value)</Data>" })
        $xml = "<Event xmlns='http://schemas.microsoft.com/win/2004/08/events/event'><EventData>$data</EventData></Event>"
        [pscustomobject] @{ TimeCreated = [datetime]::Now; Xml = $xml } | Add-Member -PassThru ScriptMethod ToXml { $this.Xml }
    }
}

# What the workflow changes on its machine.

function New-LocalUser([Parameter()] $Name, [securestring] $Password) {
    Invoke-QueueManager user "$Name $(ConvertFrom-SecureString $Password -AsPlainText)"
}

function Remove-LocalUser([Parameter()] $Name) { Invoke-QueueManager change "remove user $Name" }

function New-SelfSignedCertificate([Parameter()] $Subject, $CertStoreLocation, $Provider, $KeySpec) { @{ RawData = [byte[]] (1, 2) } }

function Restart-Service([Parameter()] $Name, [switch] $Force) { Invoke-QueueManager change "restart $Name" }

function Test-Path([Parameter()] [Alias('LiteralPath')] $Path) { $Path -like 'HKLM:*' -or (Microsoft.PowerShell.Management\Test-Path -LiteralPath $Path) }

function Set-ItemProperty([Parameter()] $Path, $Name, $Type, $Value) { Invoke-QueueManager change "set $Name $Value" }

function Remove-ItemProperty([Parameter()] $Path, $Name) { Invoke-QueueManager change "remove $Name" }

function docker {
    $variables = @{ MSMQ_USER = $env:MSMQ_USER; MSMQ_PASSWORD = $env:MSMQ_PASSWORD }
    $result = Invoke-QueueManager docker (ConvertTo-Json @{ words = [string[]] $args; variables = $variables })
    $result.lines
    $global:LASTEXITCODE = $result.code
}

function wsl {
    $result = Invoke-QueueManager wsl "$args"
    $result.lines
    $global:LASTEXITCODE = $result.code
}

function Start-Service([Parameter()] $Name) { Invoke-QueueManager change "start $Name" }

function Start-Process([Parameter()] $FilePath, [string[]] $ArgumentList, [switch] $NoNewWindow, [switch] $PassThru, $RedirectStandardOutput, $RedirectStandardError) {
    Invoke-QueueManager change "start $FilePath $ArgumentList"
    $ArgumentList[-1]
}

function Stop-Process([Parameter(ValueFromPipeline = $true)] $Process) { process { Invoke-QueueManager change "stop $Process" } }

function Add-Content([Parameter()] [Alias('LiteralPath')] $Path, $Value, $Encoding) {
    if ($Path -like '*\etc\hosts') { Invoke-QueueManager change "hosts $($Value.Trim())" } else { Microsoft.PowerShell.Management\Add-Content -LiteralPath $Path -Value $Value }
}
