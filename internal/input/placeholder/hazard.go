package placeholder

import (
	"cmp"
	"errors"
	"strings"
)

// hazard is a message that explains why a placeholder is rejected, and what to write instead. {} in
// the message stands for the placeholder.
type hazard string

const (
	inArithmetic   hazard = `{} is in shell arithmetic, which can run a value as code: compare with [ {} -eq 1 ], and calculate with "$(expr {} + 1)"`
	inSubscript    hazard = `{} is in an array subscript or a substring range, which can run a value as code: select with case {} in …, or with cut or awk -v n={}`
	inVariableName hazard = `{} is in the name of a variable, which can run a value as code: use a fixed name, as in name={}, or env {}=VALUE COMMAND`
	inEvaluatedVar hazard = `{} is assigned to a variable that evaluates its value, as after declare -i, -n or -a: assign it to a plain variable, as in v={}`
	inNestedShell  hazard = `{} is in the script of another shell, which would run the value as code: pass it as an argument, as in sh -c 'echo "$1"' sh {}`
	inShellInput   hazard = `{} is in text that a shell reads as its script, which would run the value as code: pass it as an argument, as in sh -c 'echo "$1"' sh {}, or run a file with sh {}`
	asScript       hazard = `the input would be the script of a shell: to run each input as a shell command, omit the command`
	asProgram      hazard = `the input would be appended where a command begins, and would run as a program: write {} where it belongs`
	inEval         hazard = `{} is in code that eval or a similar builtin parses again, which would run the value as code: use a variable, as in v={}; eval 'echo "$v"'`
	inTrap         hazard = `{} is in the action of a trap, which would run the value as code: use a variable, as in v={}; trap 'rm "$v"' EXIT`
	inFormat       hazard = `{} begins the format of printf, which would interpret the value: write printf '%s\n' {}`
	inDescriptor   hazard = `{} follows >& or <&, where Bash expands a value twice: write > {} 2>&1`
	inExported     hazard = `{} is in a function that export -f may pass to another shell, which lacks the value: use "$1" in the function, and pass {} as its argument`

	inQuotedHereDoc   hazard = `{} is inside a here-document with a quoted delimiter, where the shell expands nothing: remove the quotes, or pass the value as an argument`
	inHereDocPattern  hazard = `{} is in a pattern inside a here-document, where some shells ignore quotes: assign the result first, as in v=${x#{}}`
	inQuotedExpansion hazard = `{} is in single quotes inside "${…}", which shells read differently: remove the single quotes`
	inSplitExpansion  hazard = `{} is in an unquoted ${…}, whose result the shell splits: put double quotes around the whole expansion`
	inBackquotes      hazard = "{} is inside `…` with a backslash, which shells read differently: write $(…) instead"
	inBraceRange      hazard = `{} is in a range such as {1..9}, which the shell expands before it has the value: write $(seq 1 {})`
	withDollarQuotes  hazard = `{} is in a script with $'…', which sh reads differently on different systems: run it with bash -c, or use printf`
	afterDollarSign   hazard = `{} follows a dollar sign: write \${} for a dollar sign before the value`
	inGroupName       hazard = `{} is in a longer word, so the inputs of -n would become one name with spaces: omit -n, or use a loop, as in 'for v in {}; do touch "$v.txt"; done'`
	inComment         hazard = `the script ends with a comment, so the input cannot be appended: write {} where it belongs`
	inUnknownContext  hazard = `{} is in a place where the shell cannot expand it to exactly the value: assign it first, as in v={}, and write "$v" there`
)

// errorFor returns the hazard as an error about the placeholder p.
func (h hazard) errorFor(p *fragment) error {
	return errors.New(strings.ReplaceAll(string(h), "{}", cmp.Or(p.text, "{}")))
}
