package command

import (
	"fmt"
	"regexp"
	"strings"
	"syscall"
)

// Windows runs a batch file through cmd.exe, which reads its command line as a script: & and | start
// other commands, and %NAME% expands even in quotes. The quoting that os/exec applies does not stop
// that. The quoting here follows the rules of Rust's standard library.

var (
	// Windows ignores dots and spaces at the end of a file's name.
	batchFilePattern = regexp.MustCompile(`(?i)\.(bat|cmd)[. ]*$`)
	// bareArgumentPattern needs no quotes, so scripts that compare %1 see it as before.
	bareArgumentPattern    = regexp.MustCompile(`^[\w#$*+\-./:?@\\]*[\w#$*+\-./:?@]$`)
	backslashesBeforeQuote = regexp.MustCompile(`\\+("|$)`)
)

// batchCommandLine returns the command line with which cmd.exe passes args to a batch file as text.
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
	// No AutoRun commands, no expansion of !NAME!, and the extensions that the escape of % needs.
	return `cmd.exe /d /v:OFF /e:ON /s /c "` + strings.Join(words, " ") + `"`, nil
}

func quoteForCmd(text string) string {
	// A program to which the script passes the argument takes backslashes before a quote for escapes.
	text = backslashesBeforeQuote.ReplaceAllStringFunc(text, func(run string) string { return strings.TrimSuffix(run, `"`) + run })
	// %cd:~,% expands to nothing, and keeps the % before it from beginning a name.
	return `"` + strings.NewReplacer(`"`, `""`, `%`, `%%cd:~,%`).Replace(text) + `"`
}
