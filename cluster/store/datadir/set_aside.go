package datadir

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// Corrupt data is set aside in these steps. Open completes them after a crash:
//
//	rejoin.json is written ─► log and snapshots move ─► identity.json moves ─► a new identity is drawn
//
// After the first step, the master can only join the cluster that rejoin.json names. It never
// bootstraps another cluster.

const (
	rejoinName  = "rejoin.json"
	suspectName = "suspect"
	asidePrefix = "damaged-"
)

// RejoinInfo is the content of rejoin.json. It lets a master whose data was set aside find its
// cluster.
type RejoinInfo struct {
	ClusterID   string   `json:"cluster_id"`
	Incarnation string   `json:"incarnation"` // the master's incarnation before its data was set aside
	Addresses   []string `json:"addresses"`   // Raft addresses of the other members
}

// SetAside moves the identity, log and snapshots into a subdirectory, and returns its path. It
// deletes nothing. The caller must then close d, and the next Open creates a new incarnation.
func (d *Dir) SetAside(addresses []string) (string, error) {
	id := d.Identity()
	b, _ := json.Marshal(RejoinInfo{ClusterID: id.ClusterID, Incarnation: id.Incarnation, Addresses: addresses}) // strings always marshal
	if err := replaceFile(d.filePath(rejoinName), b); err != nil {
		return "", diskError(d.path, "set damaged data aside: %w%s", err, errnoAdvice(err))
	}
	return d.filePath(asidePrefix + id.Incarnation), d.finishSettingAside()
}

// PendingRejoin returns the content of rejoin.json. It returns nil unless the data was set aside
// and MarkRejoined has not been called since.
func (d *Dir) PendingRejoin() (*RejoinInfo, error) {
	b, err := readFile(d.path, rejoinName, maxIdentityBytes)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errNotRegularFile) {
		return nil, nil
	}
	r := new(RejoinInfo)
	if err == nil {
		err = json.Unmarshal(b, r)
	}
	if err != nil {
		return nil, diskError(d.filePath(rejoinName), "read the record of data that was set aside: %w: remove the file, and start with --rejoin", err)
	}
	return r, nil
}

// MarkRejoined records that the master is a member again.
func (d *Dir) MarkRejoined() error { return d.removeDurably(rejoinName) }

func (d *Dir) finishSettingAside() error {
	r, err := d.PendingRejoin()
	if r == nil {
		return err
	}
	if id, err := readIdentity(d.filePath(identityName)); err != nil || id.Incarnation != r.Incarnation {
		// Either the identity has already been moved, which is the last step, or it is unreadable,
		// which loadIdentity reports.
		return nil
	}
	aside := d.filePath(asidePrefix + r.Incarnation)
	err = os.MkdirAll(aside, 0o700)
	// Move the identity last, after the other moves are durable. Old files next to a new identity
	// would be rejected.
	for _, names := range [][]string{{logName, walName, snapshotsName, suspectName, membersName}, {identityName}} {
		for _, name := range names {
			if _, statErr := os.Lstat(d.filePath(name)); err == nil && statErr == nil {
				err = os.Rename(d.filePath(name), filepath.Join(aside, name))
			}
		}
		err = errors.Join(err, SyncDir(aside), SyncDir(d.path))
	}
	if err != nil {
		return diskError(d.path, "set damaged data aside: %w%s", err, errnoAdvice(err))
	}
	return nil
}

// SetAsideDir is a directory of data that was set aside.
type SetAsideDir struct {
	Path  string
	Since time.Time
}

// ListSetAside lists the directories of data that was set aside. It skips a directory whose
// identity does not match its name and this cluster, because this master did not create it.
func (d *Dir) ListSetAside() (all []SetAsideDir) {
	list, _ := os.ReadDir(d.path) // on error, unlisted directories are simply kept
	for _, e := range list {
		incarnation, ok := strings.CutPrefix(e.Name(), asidePrefix)
		if !ok || !e.IsDir() {
			continue
		}
		id, err := readIdentity(filepath.Join(d.path, e.Name(), identityName))
		if info, statErr := e.Info(); err == nil && statErr == nil && id.Incarnation == incarnation && id.ClusterID == d.Identity().ClusterID {
			all = append(all, SetAsideDir{d.filePath(e.Name()), info.ModTime()})
		}
	}
	return all
}

// MarkSuspect makes the next start check the snapshot before it relies on it.
func (d *Dir) MarkSuspect(reason string) error {
	return replaceFile(d.filePath(suspectName), []byte(reason+"\n"))
}

// IsSuspect reports whether MarkSuspect has been called since the last ClearSuspect.
func (d *Dir) IsSuspect() bool { return existsNonEmpty(d.filePath(suspectName)) }

// ClearSuspect records that the snapshot is intact.
func (d *Dir) ClearSuspect() error { return d.removeDurably(suspectName) }

// removeDurably removes a file if it exists, and syncs the directory.
func (d *Dir) removeDurably(name string) error {
	err := os.Remove(d.filePath(name))
	if err == nil {
		err = SyncDir(d.path)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return diskError(d.filePath(name), "remove the file: %w", err)
	}
	return nil
}
