//go:build unix

package chain

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestDirSharesFilesWithUsersWhoCanWrite(t *testing.T) {
	for store, want := range map[fs.FileMode]fs.FileMode{0o755: 0o700, 0o770: 0o770, 0o775: 0o770, 0o777: 0o777} {
		dir := t.TempDir()
		if err := os.Chmod(dir, store); err != nil {
			t.Fatal(err)
		}
		f, err := Repository{Store: Dir(dir)}.Write(t.Context(), File{Cluster: "c", Timeline: "t", Kind: Log}, nil)
		if err != nil {
			t.Fatal(err)
		}
		for name, want := range map[string]fs.FileMode{"c": want, "c/.partial": want, f.Name(): want & 0o666} {
			if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode().Perm() != want {
				t.Errorf("in a store with the mode %o, %s is not %o: %v", store, name, want, err)
			}
		}
	}
}
