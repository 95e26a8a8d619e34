package runs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestResultsOfTwoRunsDoNotMix(t *testing.T) {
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
	flags := CollectFlags{Results: dir}
	if err := PrepareResultsDir(flags, 1); err == nil || !strings.Contains(err.Error(), "2 tasks of an earlier run, numbered from 2") {
		t.Errorf("a smaller run: %v", err)
	}
	if err := PrepareResultsDir(flags, 10); err != nil {
		t.Errorf("a run that replaces all results: %v", err)
	}
	err := ClearResultsDir(flags)
	left, _ := filepath.Glob(filepath.Join(dir, "*", "*"))
	if err != nil || len(left) != 1 || filepath.Base(left[0]) != "notes" {
		t.Errorf("after clearing: %q, %v", left, err)
	}
}
