package tidy

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// quotedBlock matches a block of Go in a page that names the file from which it is quoted.
var quotedBlock = regexp.MustCompile("(?s)<!-- from: ([^ ]+) -->\n```go\n(.*?)```")

// TestPagesQuoteTheirSources checks that the code which a page quotes is in the named file, apart
// from indentation. Tests compile and run those files, so the quoted code works.
func TestPagesQuoteTheirSources(t *testing.T) {
	pages, err := filepath.Glob(filepath.Join(repoRoot, "docs", "*", "*.md"))
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, page := range append(pages, filepath.Join(repoRoot, "README.md")) {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range quotedBlock.FindAllStringSubmatch(string(text), -1) {
			found++
			source, err := os.ReadFile(filepath.Join(repoRoot, m[1]))
			if err != nil {
				t.Errorf("%s quotes %s: %v", page, m[1], err)
				continue
			}
			if !strings.Contains(unindented(string(source)), unindented(m[2])) {
				t.Errorf("%s: this is not in %s:\n%s", page, m[1], m[2])
			}
		}
	}
	if found == 0 {
		t.Error("no page quotes anything: the pattern is wrong")
	}
}

func unindented(s string) string {
	lines := strings.Split(strings.TrimSpace(s), "\n")
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return "\n" + strings.Join(lines, "\n") + "\n"
}
