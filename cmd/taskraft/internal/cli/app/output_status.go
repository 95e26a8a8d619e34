package app

import (
	"fmt"
	"io"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

// ProgressInterval is how often a long submit prints its progress.
const ProgressInterval = 2 * time.Second

// StatusLine shows progress on stderr. On a terminal it overwrites one line in place. Otherwise it
// prints at most one line per ProgressInterval. A nil StatusLine shows nothing.
type StatusLine struct {
	w         io.Writer
	terminal  bool
	Width     int
	visible   bool
	printedAt time.Time
}

// StatusLine returns a new status line, or nil if the output format is meant for programs.
func (a *App) StatusLine() *StatusLine {
	if !a.Printer().IsHumanReadable() {
		return nil
	}
	return &StatusLine{w: a.Err, terminal: a.CanAnimate(), Width: show.TerminalWidth(a.Err)}
}

// CanAnimate reports whether stderr is a terminal on which a line can be overwritten.
func (a *App) CanAnimate() bool {
	return IsTerminal(a.Err) && a.Getenv("TERM") != "dumb"
}

// Set replaces the text of the line.
func (l *StatusLine) Set(text string) {
	switch {
	case l == nil:
	case l.terminal:
		fmt.Fprintf(RawTerminal(l.w), "\r\x1b[K%s", show.Truncate(text, l.Width-1))
		l.visible = true
	case time.Since(l.printedAt) > ProgressInterval:
		l.printedAt = time.Now()
		fmt.Fprintln(l.w, text)
	}
}

// Clear removes the line from the terminal.
func (l *StatusLine) Clear() {
	if l != nil && l.visible {
		fmt.Fprint(RawTerminal(l.w), "\r\x1b[K")
		l.visible = false
	}
}
