package snapshotcmd

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

func TestPublishReplacesNoFile(t *testing.T) {
	for kind, link := range map[string]func(string, string) error{
		"hard links":    os.Link,
		"no hard links": func(string, string) error { return fs.ErrPermission },
	} {
		name := filepath.Join(t.TempDir(), "monday.backup")
		for _, content := range []string{"first", "second"} {
			f, err := os.Create(name + content)
			if err != nil {
				t.Fatal(err)
			}
			_, _ = f.WriteString(content)
			err = commitTempFile(f, name, link)
			if got, _ := os.ReadFile(name); string(got) != "first" || (err == nil) != (content == "first") {
				t.Errorf("with %s, the file has %q after the %s backup: %v", kind, got, content, err)
			}
		}
	}
}

func TestBackupStopsBeforeMasterDiskIsLow(t *testing.T) {
	var file bytes.Buffer
	w := spaceGuardWriter{&file, func() (datadir.Space, error) {
		return datadir.Space{Total: 1 << 30, Free: uint64(datadir.Watermark + masterHeadroomBytes + 10 - file.Len())}, nil
	}}
	for i := range 3 {
		if _, err := w.Write([]byte("four")); (err == nil) != (i < 2) {
			t.Errorf("write %d of 4 bytes, with room for 10: %v", i+1, err)
		}
	}
}
