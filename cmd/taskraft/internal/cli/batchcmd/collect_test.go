package batchcmd

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
)

func TestResultsOfAnEarlierRunAreReported(t *testing.T) {
	dir := t.TempDir()
	for _, file := range []string{"1/input", "2/input", "10/input", "2026/notes"} {
		path := filepath.Join(dir, file)
		if err := os.MkdirAll(filepath.Dir(path), 0o777); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o666); err != nil {
			t.Fatal(err)
		}
	}
	var errOut bytes.Buffer
	a := &app.App{IO: app.IO{Err: &errOut}}
	if err := PrepareResultsDir(a, CollectFlags{Results: dir}, 10); err != nil || errOut.Len() > 0 {
		t.Errorf("a run that replaces all results: %v, %s", err, &errOut)
	}
	if err := PrepareResultsDir(a, CollectFlags{Results: dir}, 1); err != nil || !strings.Contains(errOut.String(), "2 tasks of an earlier run, numbered from 2") {
		t.Errorf("a smaller run: %v, %s", err, &errOut)
	}
}
