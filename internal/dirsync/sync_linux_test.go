package dirsync

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"
)

func TestSyncFailsOnlyForRealErrors(t *testing.T) {
	dir := t.TempDir()
	for _, tt := range []struct {
		name, dir string
		want      error
	}{
		{"ordinary", dir, nil},
		{"file system without fsync", "/proc", nil},
		{"missing", filepath.Join(dir, "missing"), fs.ErrNotExist},
	} {
		if err := Sync(tt.dir); !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", tt.name, err, tt.want)
		}
	}
}
