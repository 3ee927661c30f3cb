# Used by workflows/windows.yml: installs Message Queuing, and admits the containers and WSL to its ports.

$ErrorActionPreference = 'Stop'

if (-not (Get-WindowsFeature MSMQ-Server).Installed) { Install-WindowsFeature MSMQ-Server }
Start-Service MSMQ
$inbound = @{ Direction = 'Inbound'; Protocol = 'TCP'; RemoteAddress = 'LocalSubnet'; Action = 'Allow' }
New-NetFirewallRule @inbound -DisplayName MSMQ -LocalPort 1801
New-NetFirewallRule @inbound -DisplayName 'RPC endpoint mapper' -LocalPort 135
New-NetFirewallRule @inbound -DisplayName 'MSMQ RPC' -Program "$env:SystemRoot\System32\mqsvc.exe"
