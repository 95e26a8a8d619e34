package show

import (
	"io"
	"sync"
)

// Screen is a terminal that shows text and lets none of it act: what it is given may come
// from users and their programs. It is safe for concurrent use.
type Screen struct {
	terminal io.Writer
	width    func() int

	mu     sync.Mutex
	filter controlFilter
	buffer []byte
}

// NewScreen returns a screen that writes to a terminal of so many columns.
func NewScreen(to io.Writer, width func() int) *Screen { return &Screen{terminal: to, width: width} }

// Write shows p.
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

// Terminal is for what this program itself draws: nothing is taken out of it.
func (s *Screen) Terminal() io.Writer { return s.terminal }

// Reset ends a colour that a text has left on.
func (s *Screen) Reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.filter.styled {
		s.filter.styled = false
		_, _ = io.WriteString(s.terminal, "\x1b[0m") // the terminal may be gone: nobody sees it then
	}
}

// TerminalWidth returns the columns of the terminal that w shows text on, 0 for a file or a pipe.
func TerminalWidth(w io.Writer) int {
	if s, ok := w.(*Screen); ok {
		return s.width()
	}
	return 0
}
