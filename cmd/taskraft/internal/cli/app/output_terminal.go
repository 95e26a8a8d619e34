package app

import (
	"io"
	"os"

	"golang.org/x/term"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

// defaultTerminalWidth is the number of columns assumed for a terminal that does not report its
// size.
const defaultTerminalWidth = 80

// sanitizeTerminal wraps a terminal in a [show.Screen], which neutralizes control sequences,
// because anything that a command prints may come from another user. It returns files and pipes
// unchanged.
func sanitizeTerminal(w io.Writer) io.Writer {
	f, ok := w.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return w
	}
	return show.NewScreen(f, func() int {
		if width, _, err := term.GetSize(int(f.Fd())); err == nil && width > 0 {
			return width
		}
		return defaultTerminalWidth
	})
}

// RawTerminal undoes sanitizeTerminal, for output that the CLI draws itself and that moves the
// cursor.
func RawTerminal(w io.Writer) io.Writer {
	if s, ok := w.(*show.Screen); ok {
		return s.Terminal()
	}
	return w
}

// IsTerminal reports whether a stream is a terminal.
func IsTerminal(w any) bool {
	if _, ok := w.(*show.Screen); ok {
		return true
	}
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Stdin returns standard input, for a command that the user has told to read it. On a terminal it
// first prints a notice, so that the command does not appear to hang.
func (a *App) Stdin() io.Reader {
	if IsTerminal(a.In) {
		a.Info("taskraft: reading from the terminal; press Ctrl-D to finish")
	}
	return a.In
}

// resetScreens resets any colors that a task's output has left switched on.
func (a *App) resetScreens() {
	for _, w := range []io.Writer{a.Out, a.Err} {
		if s, ok := w.(*show.Screen); ok {
			s.Reset()
		}
	}
}

// RawRow returns the --raw flag, for commands that print the output of tasks.
func (a *App) RawRow() *settings.Row {
	return &settings.Row{Flag: "raw", Value: settings.Switch(&a.Raw), Doc: "pass control sequences through to the terminal; files and pipes always receive them"}
}

// Wide marks a column as shown only with -o wide.
func Wide[T any](c show.Column[T]) show.Column[T] {
	c.Wide = true
	return c
}

// PrintList prints all items and closes the list. If there are none and the output is meant for
// people, it prints emptyMessage on stderr.
func PrintList[T any](a *App, list *show.List[T], items []T, emptyMessage string) error {
	for _, item := range items {
		if err := list.Add(item); err != nil {
			return err
		}
	}
	if len(items) == 0 && a.Printer().IsHumanReadable() {
		a.Info("%s", emptyMessage)
	}
	return list.Close()
}
