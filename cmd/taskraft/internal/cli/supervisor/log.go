package supervisor

import (
	"bytes"
	"fmt"
	"io"
	"sync"
)

// sharedLog merges whole lines from several processes.
type sharedLog struct {
	mu  sync.Mutex
	out io.Writer
}

// printf writes a line. It ignores errors, because the children must keep running even if their log
// fails.
func (l *sharedLog) printf(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fmt.Fprintf(l.out, format+"\n", args...)
}

// prefixed returns a writer for one process, which puts name in front of each line.
func (l *sharedLog) prefixed(name string) io.Writer { return &prefixWriter{log: l, name: name} }

type prefixWriter struct {
	log     *sharedLog
	name    string
	partial []byte // the incomplete last line
}

func (w *prefixWriter) Write(data []byte) (int, error) {
	w.partial = append(w.partial, data...)
	for {
		line, rest, found := bytes.Cut(w.partial, []byte("\n"))
		if !found {
			return len(data), nil
		}
		w.log.printf("%s | %s", w.name, line)
		w.partial = rest
	}
}
