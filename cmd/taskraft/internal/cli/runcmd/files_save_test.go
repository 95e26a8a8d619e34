package runcmd

import (
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/internal/command/commandresult"
)

func TestSaveRejectsUnrequestedAndUnsafeNames(t *testing.T) {
	top := t.TempDir()
	dir, err := openReturnDir(filepath.Join(top, "chosen"), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.root.Close()
	if err := dir.root.Symlink("..", "link"); err != nil {
		t.Fatal(err)
	}
	var files []commandresult.File
	for _, name := range []string{"../up", filepath.Join(top, "absolute"), "unasked", "broken", "d/asked", "d/asked2", "tree/../beside", "link/\x1b[2J"} {
		files = append(files, commandresult.File{Name: name, Mode: fs.ModeSetuid | 0o700, Blob: blobRef([]byte(name))})
	}
	for name, want := range map[string]string{"d/asked": "<nil>", "absent": "did not return", "link": "save the returned file", "broken": "unexpected EOF", "tree": "invalid file"} {
		err := dir.save(returnedFiles{requested: []string{name}, fromWorker: files, download: func(string) ([]byte, error) {
			if name == "broken" {
				return []byte("half"), io.ErrUnexpectedEOF
			}
			return []byte(name), nil
		}})
		if !strings.Contains(fmt.Sprint(err), want) || strings.Contains(fmt.Sprint(err), "\x1b") {
			t.Errorf("%s: got %v, want %s", name, err, want)
		}
	}
	var got []string
	err = filepath.Walk(top, func(name string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			got = append(got, fmt.Sprint(name[len(top):], " ", info.Mode(), info.Size()))
		}
		return err
	})
	if want := []string{"/chosen/d/asked -rwx------ 7"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
}
