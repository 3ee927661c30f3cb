# Used by workflows/windows.yml: starts Docker, which is not always running when a job begins, and fetches the image.

$ErrorActionPreference = 'Stop'

function Invoke-DockerUntilSuccess([string[]] $Words, [int] $Attempts) {
    foreach ($attempt in 1..$Attempts) {
        $null = docker @Words
        if ($LASTEXITCODE -eq 0) { return }
        Start-Sleep -Seconds 5
    }
    throw "docker $Words has failed $Attempts times."
}

Start-Service docker
Invoke-DockerUntilSuccess 'info' 36
Invoke-DockerUntilSuccess 'pull', 'mcr.microsoft.com/windows/servercore:ltsc2022' 3
