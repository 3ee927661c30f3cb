# Prints the constructs in the given scripts that Windows PowerShell 5.1 would reject or misread.

$ErrorActionPreference = 'Stop'
$later = 'AndAnd', 'OrOr', 'QuestionMark', 'QuestionQuestion', 'QuestionQuestionEquals', 'QuestionDot', 'QuestionLBracket', 'Clean'
foreach ($file in $args) {
    $tokens = $errors = $null
    $null = [Management.Automation.Language.Parser]::ParseFile($file, [ref] $tokens, [ref] $errors)
    $text = [IO.File]::ReadAllText($file)
    $errors | ForEach-Object { "${file}: $_" }
    $tokens | Where-Object { [string] $_.Kind -in $later } | ForEach-Object { "${file}: $($_.Text)" }
    # A program gets -ca.cert as two arguments unless it is in quotes.
    $tokens | Where-Object { $_.Kind -eq 'Parameter' -and $text[$_.Extent.EndOffset] -eq '.' } | ForEach-Object { "${file}: $($_.Text)." }
    # Non-ASCII characters, the escapes `e and `u, and a pipe at the start of a line.
    Select-String -LiteralPath $file -CaseSensitive '[^\x00-\x7F]|`[eu]|^\s*\|' | ForEach-Object { "${file}: $($_.Line)" }
}
