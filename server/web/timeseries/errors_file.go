package timeseries

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

const (
	errorsFile         = "errors.json"
	errorsSaveInterval = time.Minute
)

// load reads the errors that an earlier process has saved. If the file is missing or corrupt,
// counting starts from zero.
func (l *errorLog) load(dir string) {
	var stored []*Error
	err := withFile(dir, errorsFile, func(_ *os.Root, file *os.File) error {
		return json.NewDecoder(io.LimitReader(file, 16<<20)).Decode(&stored)
	})
	if err != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range stored {
		if e == nil {
			continue
		}
		l.put(e)
		if e.Last.After(l.loadedThrough) && e.Last.Before(time.Now()) {
			l.loadedThrough = e.Last
		}
	}
}

// save replaces the file if the errors have changed and the last save is at least minInterval ago.
func (l *errorLog) save(dir string, minInterval time.Duration) error {
	l.mu.Lock()
	due := l.dirty && time.Since(l.savedAt) >= minInterval
	if due {
		l.dirty, l.savedAt = false, time.Now()
	}
	l.mu.Unlock()
	if !due {
		return nil
	}
	const temporary = errorsFile + ".new"
	err := withFile(dir, temporary, func(root *os.Root, file *os.File) error {
		if err := errors.Join(file.Truncate(0), json.NewEncoder(file).Encode(l.list())); err != nil {
			return err
		}
		return root.Rename(temporary, errorsFile)
	})
	if err != nil {
		l.mu.Lock()
		l.dirty = true // the file is still out of date
		l.mu.Unlock()
		return fmt.Errorf("write %s: %w", errorsFile, err)
	}
	return nil
}

func withFile(dir, name string, use func(*os.Root, *os.File) error) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	file, err := openFile(root, name)
	if err != nil {
		return err
	}
	return errors.Join(use(root, file), file.Close())
}
