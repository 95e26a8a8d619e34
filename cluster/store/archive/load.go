package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
)

// listFiles returns the files in a directory that have the names of an archive's, without their contents.
func listFiles(dir string) (files []*file, leftovers []string, err error) {
	list, err := os.ReadDir(dir)
	for _, e := range list {
		prefix, _, _ := strings.Cut(e.Name(), "-")
		series, path := slices.Index(seriesNames[:], prefix), filepath.Join(dir, e.Name())
		switch {
		case series < 0 || !e.Type().IsRegular():
		case strings.HasSuffix(path, suffix):
			files = append(files, &file{path: path, series: fsm.Series(series)})
		case strings.HasSuffix(path, suffix+unfinished):
			leftovers = append(leftovers, path)
		}
	}
	return files, leftovers, err
}

// describe fills in what a file has. If it was not closed, its size is where its whole blocks end.
func (x *reader) describe(f *file) error {
	s, err := openSource(f.path)
	if err != nil {
		return err
	}
	defer s.Close()
	_, _, err = format.ReadHeader(s)
	c, bad := x.trailer(s, kindSummary)
	switch {
	case bad == nil:
		f.size, f.damaged = s.size, err != nil
		f.summary.read(c)
		return c.Err
	case isDamage(bad):
		return x.scan(s, f)
	}
	return bad
}

// load takes in the files of the directory.
func (a *Archive) load() error {
	found, leftovers, err := listFiles(a.cfg.Dir)
	var l ledger
	if err == nil {
		l = readLedger(a.cfg.Dir)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, path := range leftovers {
		a.discard(path)
	}
	var x reader
	for _, f := range found {
		if err := a.loadFile(&x, f); err != nil {
			a.cfg.Logger.Warn("archive file not readable", slog.String("file", f.path), slog.Any("err", err))
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range a.series {
		s := &a.series[i]
		if s.found = s.have(); l.Partial && len(s.found) > 0 {
			l.Floor[i] = s.found[0].From - 1
		}
	}
	a.ledger, a.loaded = l, true
	return nil
}

// loadFile takes in a file, and closes it if a crash has left it open. After an error the keeper tries again.
func (a *Archive) loadFile(x *reader, found *file) error {
	// It is verified soon, or a master that restarts daily would never do that.
	f := &file{path: found.path, series: found.series, verified: time.Now().Add(a.cfg.VerifyInterval/24 - a.cfg.VerifyInterval)}
	err := x.describe(f)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err == nil && len(f.covers) == 0:
		a.cfg.Logger.Warn("archive file without readable records removed", slog.String("file", f.path))
		a.discard(f.path)
		return nil
	case err == nil && f.entries != nil && closeFound(f) != nil:
		f.damaged = true
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if s := &a.series[f.series]; err == nil {
		a.insert(f)
	} else if !slices.Contains(s.unopened, found) {
		s.unopened = append(s.unopened, found)
	}
	return err
}

// loadAgain retries the files that could not be loaded, and removes them once other files have all records.
func (k *keeper) loadAgain(which fsm.Series) {
	s := &k.series[which]
	k.mu.Lock()
	files := slices.Clone(s.unopened)
	replaced := len(files) > 0 && len(k.lacks(which)) == 0
	k.mu.Unlock()
	for _, f := range files {
		if replaced {
			k.discard(f.path)
		} else if k.loadFile(&k.reader, f) != nil {
			continue
		}
		k.mu.Lock()
		s.unopened = slices.DeleteFunc(s.unopened, func(other *file) bool { return other == f })
		k.mu.Unlock()
	}
}

func (a *Archive) discard(path string) {
	if err := remove(path); err != nil {
		a.cfg.Logger.Warn("archive file not removed", slog.Any("err", err))
	}
}

func closeFound(f *file) error {
	out, err := segment.OpenForWriting(f.path)
	if err != nil {
		return err
	}
	o := &output{f: out, summary: f.summary, entries: f.entries, size: f.size}
	if err := errors.Join(out.Truncate(f.size), o.close()); err != nil {
		return err
	}
	f.size, f.entries = o.size, nil
	return nil
}

// OpenReadOnly opens the files in a directory, or in its only subdirectory, for searches alone. They may be
// copies. No record counts as expired or deleted.
func OpenReadOnly(dir string) (*Archive, error) {
	files, _, err := listFiles(dir)
	if err != nil {
		return nil, err
	}
	if inner, _ := os.ReadDir(dir); len(files) == 0 && len(inner) == 1 && inner[0].IsDir() {
		return OpenReadOnly(filepath.Join(dir, inner[0].Name()))
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%s has no archive files (*%s)", dir, suffix)
	}
	cfg := DefaultConfig()
	cfg.Logger = slog.New(slog.DiscardHandler)
	a := newArchive(cfg)
	a.loaded, a.readOnly = true, true
	var x reader
	for _, f := range files {
		if err := x.describe(f); err != nil || f.size == 0 {
			f.damaged = true
		}
		a.insert(f)
	}
	return a, nil
}

// Corruption describes what OpenReadOnly and the searches since then could not read. It is nil if there was nothing.
func (a *Archive) Corruption() (err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range a.series {
		for _, f := range a.series[i].files {
			if f.damaged {
				err = errors.Join(err, fmt.Errorf("%s is damaged or unreadable: only its intact blocks were read", f.path))
			}
		}
		if have := a.series[i].have(); len(have) > 1 && fsm.Series(i) != fsm.SeriesValues {
			err = errors.Join(err, fmt.Errorf("the files have gaps: up to %d %s tasks are missing", have.Last()+1-have[0].From-have.Count(), seriesNames[i]))
		}
	}
	return err
}
