package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"
)

// progressInterval is the minimum time between two progress lines when the output is not a
// terminal.
const progressInterval = 200 * time.Millisecond

// screen prints messages with the time since the start. On a terminal, a progress bar stays below
// the last line. Otherwise progress is printed as periodic lines.
type screen struct {
	out       io.Writer
	terminal  bool
	startTime time.Time

	mu           sync.Mutex
	bar          string
	lastProgress time.Time // when the last progress line was printed
}

func newScreen(out *os.File) *screen {
	info, err := out.Stat()
	terminal := err == nil && info.Mode()&os.ModeCharDevice != 0 && os.Getenv("TERM") != "dumb"
	return &screen{out: out, terminal: terminal, startTime: time.Now()}
}

// printf prints one line.
func (s *screen) printf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.eraseBar()
	s.printLine(fmt.Sprintf(format, args...))
	fmt.Fprint(s.out, s.bar)
}

// progress shows that done of total tasks are completed.
func (s *screen) progress(done, total int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.terminal {
		const width = 40
		full := width * done / total
		s.eraseBar()
		s.bar = fmt.Sprintf("         [%s%s] %d/%d", strings.Repeat("#", full), strings.Repeat(".", width-full), done, total)
		fmt.Fprint(s.out, s.bar)
		return
	}
	if time.Since(s.lastProgress) >= progressInterval {
		s.lastProgress = time.Now()
		s.printLine(fmt.Sprintf("%d of %d completed", done, total))
	}
}

// finish removes the bar.
func (s *screen) finish() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.eraseBar()
	s.bar = ""
}

func (s *screen) printLine(text string) {
	fmt.Fprintf(s.out, "%6.2f s  %s\n", time.Since(s.startTime).Seconds(), text)
}

func (s *screen) eraseBar() {
	if s.bar != "" {
		fmt.Fprint(s.out, "\r\x1b[K")
	}
}
