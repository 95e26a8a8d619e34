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

// listFiles lists the archive files in a directory by name, without reading them. leftovers are the
// paths of unfinished temporary files.
func listFiles(dir string) (files []*archiveFile, leftovers []string, err error) {
	list, err := os.ReadDir(dir)
	for _, e := range list {
		prefix, _, _ := strings.Cut(e.Name(), "-")
		series := slices.Index(seriesNames[:], prefix)
		path := filepath.Join(dir, e.Name())
		switch {
		case series < 0 || !e.Type().IsRegular():
		case strings.HasSuffix(path, fileSuffix):
			files = append(files, &archiveFile{path: path, series: fsm.Series(series)})
		case strings.HasSuffix(path, fileSuffix+unfinishedSuffix):
			leftovers = append(leftovers, path)
		}
	}
	return files, leftovers, err
}

// readMetadata fills in a file's summary and size. The size of an unclosed file is the end of its
// last complete block.
func (x *blockReader) readMetadata(f *archiveFile) error {
	s, err := openHandle(f.path)
	if err != nil {
		return err
	}
	defer s.Close()
	_, _, err = fileFormat.ReadHeader(s)
	c, trailerErr := x.readTrailer(s, kindSummary)
	switch {
	case trailerErr == nil:
		f.size, f.corrupt = s.size, err != nil
		f.fileSummary.read(c)
		return c.Err
	case isCorruption(trailerErr):
		return x.scan(s, f)
	}
	return trailerErr
}

// load reads the ledger and adds the files in the directory to the archive.
func (a *Archive) load() error {
	found, leftovers, err := listFiles(a.cfg.Dir)
	var l ledger
	if err == nil {
		l = readLedger(a.cfg.Dir)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, path := range leftovers {
		a.removeFile(path)
	}
	var x blockReader
	for _, f := range found {
		if err := a.loadFile(&x, f); err != nil {
			a.cfg.Logger.Warn("failed to read archive file", slog.String("file", f.path), slog.Any("err", err))
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range a.series {
		s := &a.series[i]
		s.foundAtStartup = s.coveredSpans()
		if l.Partial && len(s.foundAtStartup) > 0 {
			l.Floor[i] = s.foundAtStartup[0].From - 1
		}
	}
	a.ledger, a.loaded = l, true
	return nil
}

// loadFile adds a file to the archive, and closes it if a crash left it unclosed. After an error,
// the maintainer retries it.
func (a *Archive) loadFile(x *blockReader, found *archiveFile) error {
	// Schedule the first verification early, or a master that restarts daily would never verify the
	// file.
	f := &archiveFile{path: found.path, series: found.series, verifiedAt: time.Now().Add(a.cfg.VerifyInterval/24 - a.cfg.VerifyInterval)}
	err := x.readMetadata(f)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err == nil && len(f.covers) == 0:
		a.cfg.Logger.Warn("removing archive file without readable records", slog.String("file", f.path))
		a.removeFile(f.path)
		return nil
	case err == nil && f.entries != nil && closeRecoveredFile(f) != nil:
		f.corrupt = true
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if s := &a.series[f.series]; err == nil {
		a.insertFile(f)
	} else if !slices.Contains(s.unopened, found) {
		s.unopened = append(s.unopened, found)
	}
	return err
}

// retryUnopened tries again to load the files that had a read error. If this master no longer lacks
// any record of the series, those files are redundant, and it removes them instead.
func (m *maintainer) retryUnopened(seriesID fsm.Series) {
	s := &m.series[seriesID]
	m.mu.Lock()
	files := slices.Clone(s.unopened)
	replaced := len(files) > 0 && len(m.absentSpans(seriesID)) == 0
	m.mu.Unlock()
	for _, f := range files {
		if replaced {
			m.removeFile(f.path)
		} else if m.loadFile(&m.blockReader, f) != nil {
			continue
		}
		m.mu.Lock()
		s.unopened = slices.DeleteFunc(s.unopened, func(other *archiveFile) bool { return other == f })
		m.mu.Unlock()
	}
}

func (a *Archive) removeFile(path string) {
	if err := removeIfExists(path); err != nil {
		a.cfg.Logger.Warn("failed to remove archive file", slog.Any("err", err))
	}
}

// closeRecoveredFile truncates a file that a crash left unclosed to its complete blocks, and writes
// its trailer.
func closeRecoveredFile(f *archiveFile) error {
	out, err := segment.OpenForWriting(f.path)
	if err != nil {
		return err
	}
	o := &fileWriter{f: out, fileSummary: f.fileSummary, entries: f.entries, size: f.size}
	if err := errors.Join(out.Truncate(f.size), o.close()); err != nil {
		return err
	}
	f.size, f.entries = o.size, nil
	return nil
}

// OpenReadOnly opens the files in a directory, or in its only subdirectory, for searching only. The
// files may be copies. No record counts as expired or deleted.
func OpenReadOnly(dir string) (*Archive, error) {
	files, _, err := listFiles(dir)
	if err != nil {
		return nil, err
	}
	if inner, _ := os.ReadDir(dir); len(files) == 0 && len(inner) == 1 && inner[0].IsDir() {
		return OpenReadOnly(filepath.Join(dir, inner[0].Name()))
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%s has no archive files (*%s)", dir, fileSuffix)
	}
	cfg := DefaultConfig()
	cfg.Logger = slog.New(slog.DiscardHandler)
	a := newArchive(cfg)
	a.loaded, a.readOnly = true, true
	var x blockReader
	for _, f := range files {
		if err := x.readMetadata(f); err != nil || f.size == 0 {
			f.corrupt = true
		}
		a.insertFile(f)
	}
	return a, nil
}

// Corruption returns an error that describes the files and records that OpenReadOnly and later
// searches could not read, or nil if there were none.
func (a *Archive) Corruption() (err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range a.series {
		for _, f := range a.series[i].files {
			if f.corrupt {
				err = errors.Join(err, fmt.Errorf("%s is damaged or unreadable: only its intact blocks were read", f.path))
			}
		}
		if have := a.series[i].coveredSpans(); len(have) > 1 && fsm.Series(i) != fsm.SeriesValues {
			err = errors.Join(err, fmt.Errorf("the files have gaps: up to %d %s tasks are missing", have.Last()+1-have[0].From-have.Count(), seriesNames[i]))
		}
	}
	return err
}
