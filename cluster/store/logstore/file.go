package logstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// A file is written under a temporary name, and renamed once it is complete and durable. A crash
// therefore leaves either no raft.db or a valid one.
const (
	createSuffix  = ".tmp"
	compactSuffix = ".compact"
)

func removeLeftovers(path string) error {
	for _, suffix := range []string{createSuffix, compactSuffix} {
		if err := os.RemoveAll(path + suffix); err != nil {
			return err
		}
	}
	return nil
}

// createBoltFile atomically creates an empty bbolt file.
func createBoltFile(path string) error {
	db, err := openBolt(path + createSuffix)
	if err != nil {
		return err
	}
	if err := db.Close(); err != nil {
		return err
	}
	return syncAndRename(path+createSuffix, path)
}

// syncAndRename makes a finished file durable under its final name.
func syncAndRename(from, to string) error {
	f, err := os.OpenFile(from, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return datadir.SyncDir(filepath.Dir(to))
}

const (
	// defaultMinCompactBytes is the size below which a file is not compacted, because bbolt reuses
	// free pages anyway.
	defaultMinCompactBytes = 256 << 20
	// compactTxBytes is the size of each transaction during the copy.
	compactTxBytes = 16 << 20
)

// compactBoltFile replaces an inspected file by a copy without free pages, and updates original to
// describe the copy. It does nothing if the disk has no space for both.
func compactBoltFile(cfg *Config, original *inspectResult) error {
	path := cfg.Path
	if space, err := datadir.Measure(filepath.Dir(path)); err != nil || space.Free < uint64(original.usedBytes)*2+datadir.StartMinimum {
		cfg.Logger.Warn("skipped log store compaction: not enough free space", "bytes", original.fileBytes, "used", original.usedBytes, "free", space.Free, "err", err)
		return nil
	}
	if err := recoverAsError(func() error { return copyBolt(path+compactSuffix, path) }); err != nil {
		return errors.Join(err, os.Remove(path+compactSuffix))
	}
	copied, err := inspect(path + compactSuffix)
	if err != nil {
		return err
	}
	if copied.span.first != original.span.first || copied.span.last() != original.span.last() || len(copied.stable) != len(original.stable) {
		return fmt.Errorf("the copy has entries %d to %d instead of %d to %d",
			copied.span.first, copied.span.last(), original.span.first, original.span.last())
	}
	if err := syncAndRename(path+compactSuffix, path); err != nil {
		return err
	}
	cfg.Logger.Info("log store compacted", "before", original.fileBytes, "after", copied.fileBytes)
	*original = *copied
	return nil
}

// copyBolt copies the contents of a bbolt file. It does not sync the copy, which syncAndRename
// does.
func copyBolt(to, from string) (err error) {
	src, err := bbolt.Open(from, 0o600, &bbolt.Options{ReadOnly: true, Timeout: lockTimeout})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, src.Close()) }()
	dst, err := bbolt.Open(to, 0o600, &bbolt.Options{
		NoSync: true, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType, Timeout: lockTimeout,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dst.Close()) }()
	return bbolt.Compact(dst, src, compactTxBytes)
}
