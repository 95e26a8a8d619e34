package history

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
	// failPause is how long the disk is left alone after it failed.
	failPause = time.Minute
	// stopWithin bounds the wait for a disk that may hang.
	stopWithin = 2 * time.Second
)

var errNoFile = errors.New("not a regular file")

// disk reads the files once and then writes what is new, in a goroutine of its own.
type disk struct {
	h      *Store
	dir    string
	log    *slog.Logger
	bell   chan struct{} // there is something new
	ends   chan struct{}
	loaded chan struct{}
	done   chan struct{}
	once   sync.Once
}

func (d *disk) start(h *Store, dir string, log *slog.Logger) {
	d.h, d.dir, d.log = h, dir, log
	d.bell, d.ends = make(chan struct{}, 1), make(chan struct{})
	d.loaded, d.done = make(chan struct{}), make(chan struct{})
	if dir == "" {
		close(d.loaded)
		close(d.done)
		return
	}
	go d.run()
}

func (d *disk) wake() {
	select {
	case d.bell <- struct{}{}:
	default:
	}
}

// stop has the rest written and waits, but not for a disk that hangs.
func (d *disk) stop() {
	d.once.Do(func() { close(d.ends) })
	late := time.NewTimer(stopWithin)
	defer late.Stop()
	select {
	case <-d.done:
	case <-late.C:
		d.log.Warn("history of the charts not written: the disk does not answer", slog.String("dir", d.dir))
	}
}

// run is the goroutine.
func (d *disk) run() {
	defer close(d.done)
	err := d.each(d.load)
	d.h.errors.load(d.dir)
	d.h.foldAll(time.Now().Unix())
	close(d.loaded)
	for {
		if err != nil {
			d.log.Warn("history of the charts is kept in memory only", slog.String("dir", d.dir), slog.Any("err", err))
			select {
			case <-time.After(failPause):
			case <-d.ends:
				return
			}
		}
		select {
		case <-d.bell:
			err = errors.Join(d.each(d.save), d.h.errors.save(d.dir, saveErrorsEvery))
		case <-d.ends:
			if err = errors.Join(d.each(d.save), d.h.errors.save(d.dir, 0)); err != nil {
				d.log.Warn("history of the charts not written", slog.String("dir", d.dir), slog.Any("err", err))
			}
			return
		}
	}
}

// each calls f with every ring and its file. They are opened each time, since an operator may have
// replaced the directory.
func (d *disk) each(f func(*ring, *os.File) error) error {
	if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return fmt.Errorf("make the directory: %w", err)
	}
	dir, err := os.OpenRoot(d.dir) // no link leads out of it
	if err != nil {
		return fmt.Errorf("open the directory: %w", err)
	}
	defer dir.Close()
	for i := range d.h.rings {
		r := &d.h.rings[i]
		file, err := openFile(dir, r.name)
		if err != nil {
			return fmt.Errorf("open %s: %w", r.name, err)
		}
		if err := errors.Join(f(r, file), file.Close()); err != nil {
			return fmt.Errorf("use %s: %w", r.name, err)
		}
	}
	return nil
}

// openFile does not wait for the other end of a named pipe.
func openFile(dir *os.Root, name string) (*os.File, error) {
	file, err := dir.OpenFile(name, os.O_RDWR|os.O_CREATE|syscall.O_NONBLOCK, 0o600)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = errNoFile
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// load takes in every step of a file that is whole. Where the disk does not read, the rest counts.
func (d *disk) load(r *ring, file *os.File) error {
	var failed error
	buf := make([]byte, slotBytes)
	for i := range r.slots {
		n, err := file.ReadAt(buf, int64(i*slotBytes))
		if n == 0 && errors.Is(err, io.EOF) {
			break
		}
		if err != nil && !errors.Is(err, io.EOF) {
			failed = err
			continue
		}
		record := check(buf[:n])
		if record == nil {
			continue
		}
		if s, err := decode(record); err == nil && s.At > 0 && s.At%r.step == 0 {
			d.h.restore(r, slot{at: s.At, record: bytes.Clone(record), saved: true})
		}
	}
	return failed
}

// save writes what the file does not have yet.
func (d *disk) save(r *ring, file *os.File) error {
	for i, s := range d.h.unsaved(r) {
		if _, err := file.WriteAt(s.record, int64(i*slotBytes)); err != nil {
			return err
		}
		d.h.wrote(r, i, s)
	}
	return nil
}
