package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

// The example files in docs/guides/files.md all describe the same tasks, as that page claims.
func TestDocumentedTaskFilesAreEquivalent(t *testing.T) {
	page, err := os.ReadFile(filepath.Join("..", "..", "..", "..", "docs/guides/files.md"))
	if err != nil {
		t.Fatal(err)
	}
	files := regexp.MustCompile("(?s)```(json|yaml|csv)\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(files) != 4 {
		t.Fatalf("the page shows %d files, want 4", len(files))
	}
	first := ""
	for _, f := range files {
		r := run(t, "submit", "--dry-run", "-o", "jsonl", "-f", writeTempFile(t, "tasks."+f[1], f[2]))
		r.wantCode(t, exit.OK)
		if first == "" {
			first = r.out
		}
		if r.out != first || !strings.Contains(r.out, `"labels":{"tenant":"07"}`) {
			t.Errorf("this gives\n%s\nwant\n%s\nfor\n%s", r.out, first, f[2])
		}
	}
}
