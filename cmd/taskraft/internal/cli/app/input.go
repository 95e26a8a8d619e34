package app

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

// Confirm asks a yes-or-no question and reports whether the user answered yes. If stdin is not a
// terminal, it prints the question and returns false.
func (a *App) Confirm(question string) bool {
	if !IsTerminal(a.In) {
		a.Info("%s", question)
		return false
	}
	fmt.Fprint(a.Err, question+" [y/N] ")
	answer, err := bufio.NewReader(a.In).ReadString('\n')
	return err == nil && strings.HasPrefix(strings.ToLower(strings.TrimSpace(answer)), "y")
}

// Open opens a file, or stdin for "-".
func (a *App) Open(name string) (io.ReadCloser, error) {
	if name == "-" {
		return io.NopCloser(a.Stdin()), nil
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, exit.With(exit.Usage, "", "%w", err)
	}
	return f, nil
}
