package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// After a crash at any step of SetAside, the master has a new identity and must rejoin, and the old
// data is intact.
func TestSetAsideResumesAfterCrash(t *testing.T) {
	moved := []string{logName, walName, snapshotsName, identityName}
	for steps := range len(moved) + 1 {
		path := filepath.Join(t.TempDir(), "data")
		d, err := Open(path, Options{Create: true, Name: "n1"})
		if err != nil {
			t.Fatal(err)
		}
		old := d.Identity()
		err = d.Adopt("c", []Peer{{Name: "n1", Incarnation: old.Incarnation}})
		for _, name := range []string{logName, walName, snapshotsName, "archive"} {
			err = errors.Join(err, os.WriteFile(d.filePath(name), []byte(name), 0o600))
		}
		aside, failed := d.SetAside([]string{"n2:7401"})
		for _, name := range moved[steps:] { // undo the moves that the crash prevented
			err = errors.Join(err, os.Rename(filepath.Join(aside, name), d.filePath(name)))
		}
		if err = errors.Join(err, failed, d.Close()); err != nil {
			t.Fatal(err)
		}

		if d, err = Open(path, Options{Create: true, Name: "n1"}); err != nil {
			t.Fatalf("after %d steps: %v", steps, err)
		}
		r, err := d.PendingRejoin()
		if now := d.Identity(); err != nil || r == nil || r.ClusterID != "c" || now.Formed() || now.Incarnation == old.Incarnation {
			t.Errorf("after %d steps the master is %+v, with %+v, %v", steps, now, r, err)
		}
		for _, name := range moved {
			if !existsNonEmpty(filepath.Join(aside, name)) {
				t.Errorf("after %d steps %s is not aside", steps, name)
			}
		}
		if !existsNonEmpty(d.filePath("archive")) {
			t.Errorf("after %d steps another store has moved", steps)
		}
		if err := errors.Join(d.MarkRejoined(), d.Close()); err != nil || existsNonEmpty(d.filePath(rejoinName)) {
			t.Errorf("after %d steps the master still rejoins: %v", steps, err)
		}
	}
}
