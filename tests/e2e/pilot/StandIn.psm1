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
    Invoke-QueueManager pktmon "$args"
    if ($args[0] -in 'start', 'etl2pcap') { $null = New-Item $args[-1] }
    $global:LASTEXITCODE = 0
}

function Get-MsmqQueue([ValidateSet('Private', 'Public')] $QueueType) { Invoke-QueueManager settings $QueueType }

function Get-MsmqOutgoingQueue { Invoke-QueueManager settings Outgoing }
