package snapshots

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/store/spill"
	"github.com/taskraft/taskraft/fsm"
)

var errCheckStopped = errors.New("the check was stopped")

// CheckNewest verifies the snapshot that the next start would use. It returns an error only if the
// snapshot is damaged or missing (see Check). It calls progress with the size of each chunk that it
// reads, and stops if progress returns false or a newer snapshot replaces this one.
func (s *Store) CheckNewest(progress func(bytes int) bool) error {
	index := s.newestIndex.Load()
	list, err := s.List()
	switch {
	case err != nil || index == 0:
		return nil
	case len(list) == 0 || list[0].Index < index:
		return fmt.Errorf("the snapshot up to entry %d is missing, or its meta.json is damaged", index)
	}
	err = s.Check(list[0], func(bytes int) bool { return progress(bytes) && s.newestIndex.Load() == index })
	if current, _ := s.List(); len(current) > 0 && current[0].ID != list[0].ID {
		return nil
	}
	return err
}

// Check verifies a snapshot, and returns an error only if it is corrupt or missing, or if reading
// it fails with EIO. It ignores errors that do not concern the data, such as a missing permission.
func (s *Store) Check(meta *raft.SnapshotMeta, progress func(bytes int) bool) error {
	dir := filepath.Join(s.path, meta.ID)
	local, err := checkStateFile(dir, meta, progress)
	if err == nil && local {
		err = s.checkLinkedFiles(dir, progress)
	}
	if errors.Is(err, fsm.ErrCorrupt) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EIO) {
		return fmt.Errorf("%s: %w", dir, err)
	}
	return nil
}

// checkStateFile compares state.bin with the checksum that Raft keeps in meta.json.
func checkStateFile(dir string, meta *raft.SnapshotMeta, progress func(bytes int) bool) (local bool, err error) {
	text, err := os.ReadFile(filepath.Join(dir, "meta.json"))
	if err != nil {
		return false, err
	}
	var stored struct{ CRC []byte }
	if json.Unmarshal(text, &stored) != nil || !strings.HasPrefix(meta.ID, fmt.Sprintf("%d-%d-", meta.Term, meta.Index)) {
		return false, fmt.Errorf("meta.json: %w", fsm.ErrCorrupt)
	}
	f, err := os.Open(filepath.Join(dir, "state.bin"))
	if err != nil {
		return false, err
	}
	defer f.Close()
	r := bufio.NewReaderSize(progressReader{f, progress}, 64<<10)
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	local = isLocal(r)
	size, err := r.WriteTo(sum)
	if err == nil && (size != meta.Size || !bytes.Equal(sum.Sum(nil), stored.CRC)) {
		err = fmt.Errorf("state.bin does not match its checksum: %w", fsm.ErrCorrupt)
	}
	return local, err
}

// checkLinkedFiles verifies the task data that the snapshot in dir does not contain itself, but
// refers to in hard-linked files.
func (s *Store) checkLinkedFiles(dir string, progress func(bytes int) bool) error {
	files := &spill.Files{Log: s.env.log}
	if err := files.OpenDir(dir); err != nil {
		return err
	}
	defer files.Close()
	f, err := os.Open(filepath.Join(dir, "state.bin"))
	if err != nil {
		return err
	}
	defer f.Close()
	return checkContent(progressReader{f, progress}, &fsm.Spill{Open: files.Open}, progress)
}

// checkContent verifies the checksums inside a compressed snapshot.
func checkContent(r io.Reader, s *fsm.Spill, progress func(bytes int) bool) error {
	plain, closeReader, err := decompress(r)
	if err != nil {
		return err
	}
	defer closeReader()
	return s.Check(plain, func(bytes int) error {
		if !progress(bytes) {
			return errCheckStopped
		}
		return nil
	})
}

// progressReader is a reader that calls progress with the size of each read. Reads fail once
// progress returns false.
type progressReader struct {
	r        io.Reader
	progress func(bytes int) bool
}

func (p progressReader) Read(b []byte) (int, error) {
	if !p.progress(0) {
		return 0, errCheckStopped
	}
	n, err := p.r.Read(b)
	p.progress(n)
	return n, err
}
