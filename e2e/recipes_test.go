package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var goFileBlockPattern = regexp.MustCompile("(?s)<!-- file: ([^ ]+) -->\n```go\n(.*?)```")

// TestGoRecipes runs the tests in testdata/recipes on the Go files of docs/recipes. They form a
// module of their own, because the recipes import libraries that Taskraft does not depend on.
func TestGoRecipes(t *testing.T) {
	t.Parallel()
	root, err := filepath.Abs(repoRoot)
	must(t, err)
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(filepath.Join("testdata", "recipes"))))
	must(t, os.CopyFS(filepath.Join(dir, "docs", "recipes"), os.DirFS(filepath.Join(root, "docs", "recipes"))))
	pages, err := filepath.Glob(filepath.Join(dir, "docs", "recipes", "*.md"))
	must(t, err)
	for _, page := range pages {
		text, err := os.ReadFile(page)
		must(t, err)
		files := goFileBlockPattern.FindAllStringSubmatch(string(text), -1)
		if len(files) != strings.Count(string(text), "```go\n") {
			t.Errorf("%s has a block of Go without a file name", filepath.Base(page))
		}
		for _, file := range files {
			must(t, os.WriteFile(filepath.Join(dir, file[1]), []byte(file[2]), 0o644))
		}
	}
	for _, args := range [][]string{{"work", "init", ".", root}, {"test", "-count=1", "-timeout=3m", "-ldflags=-s -w", "-v", "."}} {
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(binary)+":"+os.Getenv("PATH"))
		out, err := cmd.CombinedOutput()
		t.Logf("\n%s", out)
		must(t, err)
	}
}
