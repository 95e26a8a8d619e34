package cmdline

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/kballard/go-shellquote"
)

// assignmentPattern matches a leading NAME=, which a shell treats as a variable assignment.
var assignmentPattern = regexp.MustCompile(`^\s*[A-Za-z_][A-Za-z0-9_]{0,63}=`)

// Split returns the program and its arguments. Quotes and backslashes work as in a POSIX shell,
// while $NAME, ~, * and # are literal text. It returns an error for syntax that needs a shell, for
// an unterminated quote, and for a line without a program.
func Split(line string) ([]string, error) {
	if name := assignmentPattern.FindString(line); name != "" {
		return nil, fmt.Errorf("commands run without a shell, so %s sets no variable: put env before it", strings.TrimSpace(name))
	}
	plain := []byte(line)
	if found := findShellOperator(plain); found != "" {
		return nil, fmt.Errorf("commands run without a shell, so %s has no special meaning: quote it, or use sh -c '…'", found)
	}
	words, err := shellquote.Split(string(plain))
	switch {
	case err != nil:
		return nil, errors.New("unterminated quote or trailing backslash")
	case len(words) == 0 || words[0] == "":
		return nil, errors.New("want a program and its arguments")
	}
	return words, nil
}

// findShellOperator returns the first construct in line that needs a shell, or "". It also replaces
// unquoted carriage returns in line with spaces.
func findShellOperator(line []byte) string {
	var quote byte
	commandStarted, commandEnded := false, false // an unquoted line break ends the command
	for i := 0; i < len(line); i++ {
		c := line[i]
		if commandEnded && !strings.ContainsRune(" \t\r\n", rune(c)) {
			return "a line break"
		}
		switch {
		case quote == '\'':
			if c == quote {
				quote = 0
			}
		case c == '\\':
			i++
			commandStarted = commandStarted || (i < len(line) && line[i] != '\n')
		case c == '`':
			return "`"
		case c == '$' && i+1 < len(line) && line[i+1] == '(':
			return "$("
		case c == quote:
			quote = 0
		case quote != 0:
		case c == '\'', c == '"':
			quote, commandStarted = c, true
		case strings.IndexByte(";&|<>()", c) >= 0:
			return string(c)
		case c == '\n':
			commandEnded = commandStarted
		case c == '\r':
			line[i] = ' '
		case c != ' ' && c != '\t':
			commandStarted = true
		}
	}
	return ""
}
