package show

import (
	"io"
	"sync"
)

// Screen is a writer for a terminal that filters out control characters and escape sequences other
// than colours. The text may come from users and their programs, and must not control the terminal.
// A Screen is safe for concurrent use.
type Screen struct {
	terminal io.Writer
	width    func() int

	mu     sync.Mutex
	filter controlFilter
	buffer []byte
}

// NewScreen returns a Screen that writes to a terminal. width returns the terminal's current number
// of columns.
func NewScreen(to io.Writer, width func() int) *Screen { return &Screen{terminal: to, width: width} }

// Write filters p and writes the result to the terminal.
func (s *Screen) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.buffer = s.filter.appendFiltered(s.buffer[:0], p)
	if len(s.buffer) > 0 {
		if _, err := s.terminal.Write(s.buffer); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// Terminal returns the unfiltered writer, for output that this program draws itself.
func (s *Screen) Terminal() io.Writer { return s.terminal }

// Reset turns off any colour that the written text has left active.
func (s *Screen) Reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.filter.styled {
		s.filter.styled = false
		_, _ = io.WriteString(s.terminal, "\x1b[0m") // a failure means that the terminal is gone, and its colour with it
	}
}

// TerminalWidth returns the number of columns if w is a Screen, and 0 for any other writer, such as
// a file or a pipe.
func TerminalWidth(w io.Writer) int {
	if s, ok := w.(*Screen); ok {
		return s.width()
	}
	return 0
}
