package timeseries

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"syscall"
	"time"
)

const (
	// diskRetryDelay is how long the writer waits after a disk error.
	diskRetryDelay = time.Minute
	// stopTimeout bounds the wait for a disk that may hang.
	stopTimeout = 2 * time.Second
)

var errNotRegularFile = errors.New("not a regular file")

// diskWriter loads the files once, and then saves new data, in a goroutine of its own.
type diskWriter struct {
	store    *Store
	dir      string
	log      *slog.Logger
	wakeup   chan struct{} // signals that there is data to save
	stopping chan struct{}
	loaded   chan struct{}
	done     chan struct{}
	stopOnce sync.Once
}

func (d *diskWriter) start(st *Store, dir string, log *slog.Logger) {
	d.store = st
	d.dir = dir
	d.log = log
	d.wakeup, d.stopping = make(chan struct{}, 1), make(chan struct{})
	d.loaded, d.done = make(chan struct{}), make(chan struct{})
	if dir == "" {
		close(d.loaded)
		close(d.done)
		return
	}
	go d.run()
}

func (d *diskWriter) wake() {
	select {
	case d.wakeup <- struct{}{}:
	default:
	}
}

// stop makes the goroutine save the remaining data and exit. It waits for up to stopTimeout.
func (d *diskWriter) stop() {
	d.stopOnce.Do(func() { close(d.stopping) })
	timeout := time.NewTimer(stopTimeout)
	defer timeout.Stop()
	select {
	case <-d.done:
	case <-timeout.C:
		d.log.Warn("timed out saving chart history; the disk is not responding", slog.String("dir", d.dir))
	}
}

// run loads the files, and then saves new data until stop is called.
func (d *diskWriter) run() {
	defer close(d.done)
	err := d.forEachRing(d.load)
	d.store.errors.load(d.dir)
	d.store.rollUpAll(time.Now().Unix())
	close(d.loaded)
	for {
		if err != nil {
			d.log.Warn("disk error; keeping chart history in memory only", slog.String("dir", d.dir), slog.Any("err", err))
			select {
			case <-time.After(diskRetryDelay):
			case <-d.stopping:
				return
			}
		}
		select {
		case <-d.wakeup:
			err = errors.Join(d.forEachRing(d.save), d.store.errors.save(d.dir, errorsSaveInterval))
		case <-d.stopping:
			if err = errors.Join(d.forEachRing(d.save), d.store.errors.save(d.dir, 0)); err != nil {
				d.log.Warn("failed to save chart history", slog.String("dir", d.dir), slog.Any("err", err))
			}
			return
		}
	}
}

// forEachRing calls f with every ring and its file. It opens the files on each call, because an
// operator may have replaced the directory.
func (d *diskWriter) forEachRing(f func(*ring, *os.File) error) error {
	if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	dir, err := os.OpenRoot(d.dir) // prevents symbolic links from leading outside the directory
	if err != nil {
		return fmt.Errorf("open the directory: %w", err)
	}
	defer dir.Close()
	for i := range d.store.rings {
		r := &d.store.rings[i]
		file, err := openFile(dir, r.fileName)
		if err != nil {
			return fmt.Errorf("open %s: %w", r.fileName, err)
		}
		if err := errors.Join(f(r, file), file.Close()); err != nil {
			return fmt.Errorf("use %s: %w", r.fileName, err)
		}
	}
	return nil
}

// openFile opens or creates a regular file. It uses O_NONBLOCK, so that a named pipe in its place
// cannot block it.
func openFile(dir *os.Root, name string) (*os.File, error) {
	file, err := dir.OpenFile(name, os.O_RDWR|os.O_CREATE|syscall.O_NONBLOCK, 0o600)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = errNotRegularFile
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// load restores every intact step in a ring's file. After a read error it continues with the next
// slot, and returns the error at the end.
func (d *diskWriter) load(r *ring, file *os.File) error {
	var readErr error
	buf := make([]byte, slotBytes)
	for i := range r.slots {
		n, err := file.ReadAt(buf, int64(i*slotBytes))
		if n == 0 && errors.Is(err, io.EOF) {
			break
		}
		if err != nil && !errors.Is(err, io.EOF) {
			readErr = err
			continue
		}
		record := verifyRecord(buf[:n])
		if record == nil {
			continue
		}
		if s, err := decodeStep(record); err == nil && s.At > 0 && s.At%r.step == 0 {
			d.store.restore(r, slot{at: s.At, record: bytes.Clone(record), saved: true})
		}
	}
	return readErr
}

// save writes a ring's unsaved slots to its file.
func (d *diskWriter) save(r *ring, file *os.File) error {
	for i, s := range d.store.unsavedSlots(r) {
		if _, err := file.WriteAt(s.record, int64(i*slotBytes)); err != nil {
			return err
		}
		d.store.markSaved(r, i, s)
	}
	return nil
}
