package runcmd

import (
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/internal/command/cmdpayload"
)

func TestSaveReturnedTrustsNoName(t *testing.T) {
	top := t.TempDir()
	root, err := openReturnDir(filepath.Join(top, "chosen"))
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	if err := root.Symlink("..", "link"); err != nil {
		t.Fatal(err)
	}
	var files []cmdpayload.File
	for _, name := range []string{"../up", filepath.Join(top, "absolute"), "unasked", "link/through", "broken", "d/asked"} {
		files = append(files, cmdpayload.File{Name: name, Mode: fs.ModeSetuid | 0o700, Blob: blobOf([]byte(name))})
	}
	result, _ := json.Marshal(map[string]any{"files": files})
	for name, want := range map[string]string{"d/asked": "<nil>", "absent": "did not return", "link/through": "save the returned file", "broken": "unexpected EOF"} {
		err := saveReturned(root, []string{name}, result, func(string) ([]byte, error) {
			if name == "broken" {
				return []byte("half"), io.ErrUnexpectedEOF
			}
			return []byte(name), nil
		})
		if !strings.Contains(fmt.Sprint(err), want) {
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
