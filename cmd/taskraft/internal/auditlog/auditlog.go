package auditlog

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxQueuedLines is the capacity of the write queue. Further lines are dropped.
	maxQueuedLines = 4096
	// maxBatchBytes is the size at which a batch of lines is full and is written.
	maxBatchBytes = 64 << 10
	// closeTimeout bounds how long Close waits for the disk.
	closeTimeout = 2 * time.Second
)

// retryInterval is the delay before a failed write is retried. It is a variable so that tests can
// shorten it.
var retryInterval = time.Second

// Log is an [io.Writer] that appends lines to a file in the background. It is safe for concurrent
// use.
type Log struct {
	path     string
	log      *slog.Logger // receives reports of write failures
	lines    chan []byte
	dropped  atomic.Int64
	stop     chan struct{}
	stopOnce sync.Once
	done     chan struct{}
}

// Open checks that the file at path is writable, and returns a Log that appends to it. The file is
// created if necessary, and only the current user may read it.
func Open(path string, log *slog.Logger) (*Log, error) {
	l := &Log{path: path, log: log, lines: make(chan []byte, maxQueuedLines), stop: make(chan struct{}), done: make(chan struct{})}
	if _, err := l.appendToFile(nil); err != nil {
		return nil, err
	}
	go l.run()
	return l, nil
}

// Write queues one line, or drops it if the queue is full. It never blocks or fails.
func (l *Log) Write(line []byte) (int, error) {
	select {
	case l.lines <- append([]byte(nil), line...):
	default:
		l.dropped.Add(1)
	}
	return len(line), nil
}

// Close flushes the queued lines. It returns an error if that takes longer than closeTimeout. If
// the file cannot be written, Close discards the lines and returns nil.
func (l *Log) Close() error {
	l.stopOnce.Do(func() { close(l.stop) })
	select {
	case <-l.done:
		return nil
	case <-time.After(closeTimeout):
		return fmt.Errorf("write the last lines of %s: the disk is not responding", l.path)
	}
}

// run writes the queued lines until Close is called. It retries a failed write, and logs only the
// first failure of a series and the recovery.
func (l *Log) run() {
	defer close(l.done)
	var batch []byte
	failing := false
	for {
		stopped := false
		if len(batch) == 0 {
			select {
			case line := <-l.lines:
				batch = line
			case <-l.stop:
				stopped = true
			}
		}
		batch = l.fillBatch(batch)
		if len(batch) == 0 && stopped {
			return
		}
		n, err := l.appendToFile(batch)
		batch = batch[n:]
		if err == nil {
			if failing {
				failing = false
				l.log.Info("audit log writes have resumed", "path", l.path)
			}
			continue
		}
		if !failing {
			failing = true
			l.log.Error("cannot write the audit log: lines are buffered, and later lines may be lost", "path", l.path, "err", err)
		}
		select {
		case <-time.After(retryInterval):
		case <-l.stop:
			return
		}
	}
}

// fillBatch appends queued lines to batch until the batch is full or the queue is empty. If lines
// were dropped, it also appends a line with their count.
func (l *Log) fillBatch(batch []byte) []byte {
	for len(batch) < maxBatchBytes {
		select {
		case line := <-l.lines:
			batch = append(batch, line...)
			continue
		default:
		}
		break
	}
	if n := l.dropped.Swap(0); n > 0 {
		batch = fmt.Appendf(batch, `{"time":%q,"level":"WARN","msg":"lines lost","count":%d}`+"\n", time.Now().Format(time.RFC3339Nano), n)
	}
	return batch
}

// appendToFile opens the file, appends b and closes the file. It returns the number of bytes
// written.
func (l *Log) appendToFile(b []byte) (int, error) {
	info, err := os.Stat(l.path)
	if err == nil && !info.Mode().IsRegular() { // opening a pipe could block forever
		return 0, fmt.Errorf("open %s: not a regular file", l.path)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	if info != nil && info.Mode().Perm()&0o077 != 0 { // a user or a rotation tool has given others access
		if err := os.Chmod(l.path, 0o600); err != nil {
			return 0, err
		}
	}
	f, err := os.OpenFile(l.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return 0, err
	}
	n, err := f.Write(b)
	return n, errors.Join(err, f.Close())
}
