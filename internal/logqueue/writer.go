package logqueue

import (
	"bytes"
	"io"
	"log/slog"
	"sync"
	"time"
)

const (
	// maxQueueBytes is the size at which the queue is full.
	maxQueueBytes = 1 << 20
	// flushTimeout limits how long Flush waits.
	flushTimeout = 2 * time.Second
)

// Writer queues lines, and writes them to its output in the background, in order. It is safe for
// concurrent use.
type Writer struct {
	out io.Writer

	mu            sync.Mutex
	log           *slog.Logger
	lines         [][]byte
	size          int           // total bytes in lines
	drained       chan struct{} // closed when drain returns; nil if drain is not running
	dropped       uint64
	reportedDrops uint64 // how many of the dropped lines have been reported
}

// New returns a Writer to out. Call Flush before the process exits.
func New(out io.Writer) *Writer { return &Writer{out: out} }

// ReportTo sets the logger on which dropped lines are reported once the queue has drained. The
// logger may write to w.
func (w *Writer) ReportTo(log *slog.Logger) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.log = log
}

// Write queues or drops one line. It never blocks and never fails.
func (w *Writer) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.size >= maxQueueBytes {
		w.dropped++
		return len(line), nil
	}
	w.lines, w.size = append(w.lines, bytes.Clone(line)), w.size+len(line)
	if w.drained == nil {
		w.drained = make(chan struct{})
		go w.drain()
	}
	return len(line), nil
}

// Dropped returns the number of lines that were lost because the queue was full or the write
// failed.
func (w *Writer) Dropped() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.dropped
}

// Flush waits until the queue is empty, for at most two seconds.
func (w *Writer) Flush() {
	w.mu.Lock()
	drained := w.drained
	w.mu.Unlock()
	if drained == nil {
		return
	}
	select {
	case <-drained:
	case <-time.After(flushTimeout):
	}
}

// drain writes lines until the queue is empty. It uses one write per line, so that the lines of
// processes that share a pipe do not interleave.
func (w *Writer) drain() {
	for line, ok := w.dequeue(); ok; line, ok = w.dequeue() {
		_, err := w.out.Write(line)
		if log, n := w.recordWrite(err); n > 0 {
			log.Error("log lines were dropped because the log's output was blocked or failed", slog.Uint64("count", n))
		}
	}
}

// dequeue removes the oldest line. If the queue is empty, it marks drain as finished, and drain
// must return.
func (w *Writer) dequeue() (line []byte, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.lines) == 0 {
		close(w.drained)
		w.lines, w.drained = nil, nil
		return nil, false
	}
	line, w.lines[0] = w.lines[0], nil
	w.lines, w.size = w.lines[1:], w.size-len(line)
	return line, true
}

// recordWrite records the result of a write. It returns the logger and the number of dropped lines
// that are due to be reported.
func (w *Writer) recordWrite(err error) (log *slog.Logger, n uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		w.dropped++
	} else if len(w.lines) == 0 && w.log != nil {
		n, w.reportedDrops = w.dropped-w.reportedDrops, w.dropped
	}
	return w.log, n
}
