package output

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/taskraft/taskraft/cluster/store/segment"
)

// horizonFileName names the file that persists Store.lossHorizon, the time before which output may
// have been lost. The file has only a segment header, with the time in its From field.
const horizonFileName = "horizon"

// load adds the files in the directory to the store at startup. If it cannot read some of them, it
// records that any earlier output may have been lost.
func (s *Store) load() {
	entries, err := os.ReadDir(s.cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	for _, e := range entries {
		switch path := filepath.Join(s.cfg.Dir, e.Name()); {
		case !e.Type().IsRegular():
		case e.Name() == horizonFileName:
			err = errors.Join(err, s.loadHorizon(path))
		case strings.HasSuffix(path, segment.UnfinishedSuffix):
			err = errors.Join(err, removeIfExists(path))
		case strings.HasSuffix(path, dataSuffix):
			err = errors.Join(err, s.loadFile(e))
		}
	}
	if err != nil {
		s.recordWriteResult(err)
		s.AdvanceHorizon(s.cfg.Now())
	}
}

func (s *Store) loadFile(e fs.DirEntry) error {
	var id fileID
	_, _ = fmt.Sscanf(e.Name(), nameFormat, &id.time, &id.random) // the name is compared below
	f := s.newFile(id)
	info, err := e.Info()
	if err != nil || filepath.Base(f.path)+dataSuffix != e.Name() {
		return err
	}
	f.ioMu.Lock()
	defer f.ioMu.Unlock()
	s.mu.Lock()
	s.files[id] = f
	s.mu.Unlock()
	if _, m, err := s.readIndex(f.path, info.Size(), false); err == nil {
		s.setIndex(f, nil, m, true)
		return nil
	}
	s.setIndex(f, nil, fileSummary{size: info.Size()}, false)
	return s.loadIndex(f)
}

func (s *Store) loadHorizon(path string) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	h, _, err := fileFormat.ReadHeader(bytes.NewReader(b))
	s.savedLossHorizon = int64(h.From)
	s.AdvanceHorizon(s.savedLossHorizon)
	return err
}

// saveHorizon persists s.lossHorizon, the time before which output may have been lost, if it has
// changed. After a failure, the next call retries. The caller must hold evictMu.
func (s *Store) saveHorizon() {
	s.mu.Lock()
	at := s.lossHorizon
	s.mu.Unlock()
	if at == s.savedLossHorizon {
		return
	}
	header := fileFormat.AppendHeader(nil, segment.Header{Owner: s.cfg.Owner, From: uint64(at)})
	if s.replaceFile(filepath.Join(s.cfg.Dir, horizonFileName), header) == nil {
		s.savedLossHorizon = at
	}
}
