# powershell completion for pintle
Register-ArgumentCompleter -Native -CommandName 'pintle' -ScriptBlock {
    param($wordToComplete, $commandAst, $cursorPosition)
    $before = $commandAst.CommandElements | Select-Object -Skip 1 |
        Where-Object { $_.Extent.EndOffset -lt $cursorPosition } | ForEach-Object { "$_" }
    $typed = if ($wordToComplete) { $wordToComplete } else { "''" }
    $null | pintle __complete powershell $before $typed 2>$null | ForEach-Object {
        $escaped = [Management.Automation.Language.CodeGeneration]::EscapeSingleQuotedStringContent($_)
        if ($_ -match '^[\w/.=:-]+$') { $_ } else { "'$escaped'" }
    }
}
