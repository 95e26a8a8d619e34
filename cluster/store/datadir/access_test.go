package datadir

import (
	"errors"
	"os"
	"testing"
)

// A group-writable directory does not prevent a start, because Kubernetes' fsGroup makes a volume
// group-writable before every start. If this user owns the directory, Open removes the permission.
func TestGroupWritableDirectory(t *testing.T) {
	const setgid = os.ModeSetgid
	for _, c := range []struct {
		name       string
		before     os.FileMode
		uid, gid   int // -1 leaves the owner unchanged; other values need root
		after      os.FileMode
		wantErrors []string
	}{
		{"ours", 0o770, -1, -1, 0o750, nil},
		{"ours, with the group's bit", 0o775 | setgid, -1, -1, 0o755 | setgid, nil},
		{"ours, for everybody", 0o777, -1, -1, 0o777, []string{"written by others", "mode 0777", "chmod 700"}},
		{"another user's", 0o775, 4711, os.Getegid(), 0o775, []string{"uid 4711"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			path := t.TempDir()
			if c.uid >= 0 && os.Geteuid() != 0 {
				t.Skip("only root can give a directory away")
			}
			if err := errors.Join(os.Chown(path, c.uid, c.gid), os.Chmod(path, c.before)); err != nil {
				t.Fatal(err)
			}
			for range 2 {
				d, err := Open(path, createOptions("n1"))
				if c.wantErrors != nil {
					wantError(t, err, Disk, c.wantErrors...)
				} else if err != nil {
					t.Fatal(err)
				} else if err := d.Close(); err != nil {
					t.Fatal(err)
				}
				info, err := os.Stat(path)
				if err != nil {
					t.Fatal(err)
				}
				if got := info.Mode() &^ os.ModeDir; got != c.after {
					t.Errorf("mode %v, want %v", got, c.after)
				}
				if err := os.Chmod(path, c.before); err != nil { // as Kubernetes does before the next start
					t.Fatal(err)
				}
			}
		})
	}
}

// The root of a volume may contain files that are not the master's.
func TestOpenIgnoresLostAndFound(t *testing.T) {
	path := t.TempDir()
	if err := os.Mkdir(path+"/lost+found", 0); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		d, err := Open(path, createOptions("n1"))
		if err != nil {
			t.Fatal(err)
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
