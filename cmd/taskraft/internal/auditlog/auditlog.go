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
	// maxQueuedLines is how many lines wait to be written; more are lost.
	maxQueuedLines = 4096
	// maxBatchBytes is how many bytes of lines are written at a time.
	maxBatchBytes = 64 << 10
	// closeTimeout bounds how long Close waits for the disk.
	closeTimeout = 2 * time.Second
)

// retryInterval is how long after a failure the file is tried again; tests have less patience.
var retryInterval = time.Second

// Log takes lines. Its methods may be called from any goroutine.
type Log struct {
	path     string
	log      *slog.Logger // hears when the file cannot be written
	lines    chan []byte
	dropped  atomic.Int64
	stop     chan struct{}
	stopOnce sync.Once
	done     chan struct{}
}

// Open returns a log that appends to a file, once it has seen that it can. The file is made if there
// is none, and only this user may read it.
func Open(path string, log *slog.Logger) (*Log, error) {
	l := &Log{path: path, log: log, lines: make(chan []byte, maxQueuedLines), stop: make(chan struct{}), done: make(chan struct{})}
	if _, err := l.appendToFile(nil); err != nil {
		return nil, err
	}
	go l.run()
	return l, nil
}

// Write takes one line, and never fails.
func (l *Log) Write(line []byte) (int, error) {
	select {
	case l.lines <- append([]byte(nil), line...):
	default:
		l.dropped.Add(1)
	}
	return len(line), nil
}

// Close writes what waits, unless the disk hangs.
func (l *Log) Close() error {
	l.stopOnce.Do(func() { close(l.stop) })
	select {
	case <-l.done:
		return nil
	case <-time.After(closeTimeout):
		return fmt.Errorf("write the last lines of %s: the disk is not responding", l.path)
	}
}

// run writes lines until Close.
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

// fillBatch adds lines that wait, and how many were lost before them.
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

// appendToFile returns how much of b the file has then.
func (l *Log) appendToFile(b []byte) (int, error) {
	info, err := os.Stat(l.path)
	if err == nil && !info.Mode().IsRegular() { // to open a pipe could take for ever
		return 0, fmt.Errorf("open %s: not a regular file", l.path)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	if info != nil && info.Mode().Perm()&0o077 != 0 { // somebody, or a rotation, has made it for others, too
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
