package datadir

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/taskraft/taskraft/cluster/mutant"
)

// The names inside a data directory.
const (
	lockName      = "lock"
	identityName  = "identity.json"
	logName       = "raft.db"
	walName       = "wal"
	snapshotsName = "snapshots"
	condemnedName = "condemned" // holds the reason that no master may start from this directory
	eventsName    = "events"
	archiveName   = "archive"
	outputName    = "output"
	securityName  = "security.json"
	upgradeName   = "upgrade.json"
	logoutsName   = "logouts"
	historyName   = "history"
	deletionsName = "deletions"
)

// maxReasonBytes limits how much of the condemned file is read.
const maxReasonBytes = 64 << 10

// Options configures Open.
type Options struct {
	// Create allows a first start. A missing directory is then created with mode 0700, and an empty
	// directory gets an identity with a new incarnation. Without Create, Open rejects an empty or
	// missing directory.
	Create bool
	// Name is the master's name. Open rejects a directory that belongs to another name.
	Name string
	// AllowCondemned permits opening a condemned directory.
	AllowCondemned bool

	// AllowMissingLog permits opening a directory whose log is missing.
	AllowMissingLog bool

	// measureSpace replaces the measurement of free space in tests.
	measureSpace func(path string) (Space, error)
}

// Dir is an open data directory. It holds the lock until Close.
type Dir struct {
	path         string
	fsName       string
	lock         *os.File
	measureSpace func(path string) (Space, error)

	repaired []error // the corruption that Open has repaired

	mu sync.Mutex
	id State

	securityMu sync.Mutex // held while security.json is read or written
	security   *Security  // the content of security.json; nil if there is no file
}

// Open checks the directory, locks it and reads or creates its identity. Every
// error wraps an *Error. The path may be a symbolic link to a directory.
func Open(path string, o Options) (*Dir, error) {
	if o.measureSpace == nil {
		o.measureSpace = Measure
	}
	if err := ensureDir(path, o.Create); err != nil {
		return nil, err
	}
	fsName, err := fsType(path)
	if err != nil {
		return nil, diskError(path, "find file system type: %w", err)
	}
	d := &Dir{path: path, fsName: fsName, measureSpace: o.measureSpace}
	if d.lock, err = acquireLock(path); err != nil {
		return nil, cmp.Or(d.checkSpace(), err) // the lock may have failed because the disk is full
	}
	if err := d.removeStaleSpools(); err != nil {
		return nil, errors.Join(diskError(path, "remove files left by a previous process: %w", err), d.Close())
	}
	if err := d.checkSpace(); err != nil { // after the cleanup, because a killed process's spools may have filled the disk
		return nil, errors.Join(err, d.Close())
	}
	d.reconcileMirrors()
	if err := d.finishSettingAside(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	if err := d.loadIdentity(o); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// ensureDir checks that path is a directory that other users cannot modify. If create is set, it
// creates a missing directory.
func ensureDir(path string, create bool) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		if !create {
			return noDataError(path)
		}
		if err := os.MkdirAll(path, 0o700); err != nil {
			return diskError(path, "create data directory: %w%s", err, errnoAdvice(err))
		}
		if err := SyncDir(filepath.Dir(path)); err != nil {
			return diskError(path, "create data directory: %w", err)
		}
		info, err = os.Stat(path)
	}
	if err != nil {
		return diskError(path, "open data directory: %w%s", err, errnoAdvice(err))
	}
	if !info.IsDir() {
		return diskError(path, "the data directory is a file, not a directory: choose another --data-dir")
	}
	return checkAccess(path, info)
}

func noDataError(path string) *Error {
	return diskError(path, "no data at %s: form a cluster with --peers (first start) or --join one; on a restart check --data-dir", path)
}

// errnoAdvice returns advice for an errno, as a suffix for an error message, or "" if it has none.
func errnoAdvice(err error) string {
	switch {
	case errors.Is(err, syscall.EROFS):
		return ": the file system is read-only, remount it or choose another --data-dir"
	case errors.Is(err, syscall.ELOOP):
		return ": fix the symbolic link or choose another --data-dir"
	case errors.Is(err, syscall.ENOTDIR):
		return ": a part of the path is a file, choose another --data-dir"
	case errors.Is(err, fs.ErrPermission):
		return ": run as the owner of the directory or choose another --data-dir"
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return ": make room on this file system"
	}
	return ""
}

// loadIdentity reads the identity, or creates it on a first start, and checks it against the other
// contents of the directory.
func (d *Dir) loadIdentity(o Options) error {
	id, err := readIdentity(d.filePath(identityName))
	if errors.Is(err, fs.ErrNotExist) {
		return d.createIdentity(o)
	}
	if err != nil {
		return err
	}
	if o.Name != "" && o.Name != id.Name {
		return identityError(d.path, "the data belongs to master %q (%s), this is master %q: give this master its own --data-dir",
			id.Name, id.describe(), o.Name)
	}
	if id.Formed() && !o.AllowMissingLog {
		if _, err := os.Stat(d.LogPath()); errors.Is(err, fs.ErrNotExist) {
			return MarkDamaged(diskError(d.LogPath(), "the log of %s is missing: data lost",
				id.describe()))
		}
	}
	if reason, err := readFile(d.path, condemnedName, maxReasonBytes); o.AllowCondemned {
		d.id = id
		return nil
	} else if err == nil {
		return diskError(d.filePath(condemnedName), "the data of %s is not to be used: %s", id.describe(), strings.TrimSpace(string(reason)))
	} else if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, errNotRegularFile) {
		return diskError(d.filePath(condemnedName), "open data directory: %w", err)
	}
	d.id = id
	return nil
}

// CondemnedReason returns the reason that no master may start from the data in path, or "" if the
// directory is not condemned. It takes no lock, so it works while a master runs there.
func CondemnedReason(path string) string {
	reason, _ := readFile(path, condemnedName, maxReasonBytes)
	return strings.TrimSpace(string(reason))
}

// Condemn marks the directory so that no master starts from it. The reason should also tell the
// operator what to do instead. Errors wrap an *Error.
func (d *Dir) Condemn(reason string) error {
	if err := replaceFile(d.filePath(condemnedName), []byte(reason+"\n")); err != nil {
		return diskError(d.path, "condemn the data directory: %w", err)
	}
	return nil
}

// createIdentity creates the identity of an empty directory.
func (d *Dir) createIdentity(o Options) error {
	for _, name := range []string{logName, walName, snapshotsName} {
		if !existsNonEmpty(d.filePath(name)) {
			continue
		}
		return diskError(d.filePath(identityName), "missing beside an existing %s: put the file back from a backup of this directory, or remove this member and re-add it with --rejoin and an empty directory", name)
	}
	if !o.Create {
		return noDataError(d.path)
	}
	if o.Name == "" {
		return diskError(d.path, "open data directory: a first start needs the name of the master")
	}
	id := State{Name: o.Name, Incarnation: NewID()}
	if mutant.On("M22") {
		id.Incarnation = "0"
	}
	if err := writeIdentity(d.filePath(identityName), id); err != nil {
		return err
	}
	d.id = id
	return nil
}

// existsNonEmpty reports whether path is a file, or a directory that is not empty.
func existsNonEmpty(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return false
	}
	if !info.IsDir() {
		return true
	}
	entries, err := os.ReadDir(path)
	return err != nil || len(entries) > 0
}

func (d *Dir) filePath(name string) string { return filepath.Join(d.path, name) }

// Path returns the directory as it was given to Open.
func (d *Dir) Path() string { return d.path }

// LogPath returns the path of the log store's file.
func (d *Dir) LogPath() string { return d.filePath(logName) }

// SnapshotPath returns the parent of Raft's snapshot directory. Raft itself appends "snapshots".
func (d *Dir) SnapshotPath() string { return d.path }

// EventsPath returns the directory for the event log's segments. It is a cache, so it may be
// missing even if the other data exists.
func (d *Dir) EventsPath() string { return d.filePath(eventsName) }

// ArchivePath returns the directory for archived tasks.
func (d *Dir) ArchivePath() string { return d.filePath(archiveName) }

// OutputPath returns the directory for the output of tasks.
func (d *Dir) OutputPath() string { return d.filePath(outputName) }

// HistoryPath returns the directory for the dashboard's chart data. Like the event log, it may be
// missing even if the other data exists.
func (d *Dir) HistoryPath() string { return d.filePath(historyName) }

// DeletionsPath returns the directory for the deletions that the backup store may still lack. It may be
// missing.
func (d *Dir) DeletionsPath() string { return d.filePath(deletionsName) }

// FileSystem returns the file system's type, under the same name as Probe.
func (d *Dir) FileSystem() string { return d.fsName }

// Close releases the lock.
func (d *Dir) Close() error {
	if err := d.lock.Close(); err != nil {
		return diskError(d.path, "close lock: %w", err)
	}
	return nil
}
