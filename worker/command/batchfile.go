package command

import (
	"fmt"
	"regexp"
	"strings"
	"syscall"
)

// Windows runs a batch file through cmd.exe, which interprets the command line as a script: & and |
// start other commands, and %NAME% expands even inside quotes. The quoting that os/exec applies
// does not prevent that. The quoting in this file follows the rules of Rust's standard library.

var (
	// Windows ignores dots and spaces at the end of a file's name.
	batchFilePattern = regexp.MustCompile(`(?i)\.(bat|cmd)[. ]*$`)
	// bareArgumentPattern matches arguments that need no quotes. They are passed unquoted, so that
	// scripts that compare %1 see the plain value.
	bareArgumentPattern    = regexp.MustCompile(`^[\w#$*+\-./:?@\\]*[\w#$*+\-./:?@]$`)
	backslashesBeforeQuote = regexp.MustCompile(`\\+("|$)`)
)

// batchCommandLine returns the command line that makes cmd.exe pass args to a batch file literally.
func batchCommandLine(script string, args []string) (string, error) {
	words := []string{quoteForCmd(script)}
	for i, arg := range args {
		if strings.ContainsAny(arg, "\r\n") { // cmd.exe would end the command there
			return "", fmt.Errorf("argv[%d]: a batch file cannot take a line break in an argument: %w", i+1, syscall.EINVAL)
		}
		if !bareArgumentPattern.MatchString(arg) {
			arg = quoteForCmd(arg)
		}
		words = append(words, arg)
	}
	// Disable AutoRun commands and the expansion of !NAME!. Enable the extensions that the escape
	// for % needs.
	return `cmd.exe /d /v:OFF /e:ON /s /c "` + strings.Join(words, " ") + `"`, nil
}

func quoteForCmd(text string) string {
	// Double the backslashes before a quote, because a program to which the script passes the
	// argument treats them as escapes.
	text = backslashesBeforeQuote.ReplaceAllStringFunc(text, func(run string) string { return strings.TrimSuffix(run, `"`) + run })
	// %cd:~,% expands to nothing, and prevents the % before it from starting a variable name.
	return `"` + strings.NewReplacer(`"`, `""`, `%`, `%%cd:~,%`).Replace(text) + `"`
}
