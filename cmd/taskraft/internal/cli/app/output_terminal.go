package app

import (
	"io"
	"os"

	"golang.org/x/term"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

// defaultTerminalWidth is the columns of a terminal that does not say how many it has.
const defaultTerminalWidth = 80

// sanitizeTerminal returns w itself, or for a terminal a screen on which no text can act: whatever a
// command prints may come from a user. Files and pipes get every byte.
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

// RawTerminal is w for what this program draws itself: moves of the cursor reach it.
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

// Stdin is for commands that were told to read standard input. On a terminal they say so.
func (a *App) Stdin() io.Reader {
	if IsTerminal(a.In) {
		a.Info("taskraft: reading from the terminal; press Ctrl-D to finish")
	}
	return a.In
}

// resetScreens ends colours that a program's output has left on.
func (a *App) resetScreens() {
	for _, w := range []io.Writer{a.Out, a.Err} {
		if s, ok := w.(*show.Screen); ok {
			s.Reset()
		}
	}
}

// RawRow is for commands that print what programs write.
func (a *App) RawRow() *settings.Row {
	return &settings.Row{Flag: "raw", Value: settings.Switch(&a.Raw), Doc: "pass control sequences through to the terminal; files and pipes always receive them"}
}

// Wide is a column that only -o wide shows.
func Wide[T any](c show.Column[T]) show.Column[T] {
	c.Wide = true
	return c
}

// PrintList prints all items, or tells a person why there are none.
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
