package tidy

import (
	"bufio"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// textFileSuffixes selects the files whose lines are checked.
var textFileSuffixes = []string{".go", ".md", ".mod", ".proto", ".sh", ".txt", "Makefile", "run"}

// lineRules lists patterns that no line may match. They are split into several literals so that
// this file passes its own test.
var lineRules = []struct {
	pattern *regexp.Regexp
	why     string
	but     string // the one file that is exempt
}{
	{regexp.MustCompile(`\b(TO` + `DO|FIX` + `ME|XX` + `X)\b`), "finish it, or describe it in the issue tracker: a note in the source is never read again", ""},
	{regexp.MustCompile(`(^|[ "'=(])/(wo` + `rk|ro` + `ot|ho` + `me)/`), "a path of somebody's machine", ""},
	{regexp.MustCompile(`GO` + `PROXY|GO` + `NOSUMDB|GO` + `PRIVATE`), "where modules come from is a matter of the machine, not of the project", "e2e/install_test.go"},
	{regexp.MustCompile(`^(<<<<<<<|>>>>>>>) `), "an unresolved merge", ""},
	{regexp.MustCompile(`[ \t]+$`), "white space at the end of a line", ""},
}

// documentName matches the name of a Markdown file, and fileLink a Markdown link to a file.
var (
	documentName = regexp.MustCompile(`[A-Za-z0-9][A-Za-z0-9_./-]*\.md\b`)
	fileLink     = regexp.MustCompile(`\]\(([^)#:]+)\)`)
)

// TestDocumentsExist checks that every document that a Go file names exists, and so does every file
// that a document links to.
func TestDocumentsExist(t *testing.T) {
	inCodeBlock := false // brackets in a code block are not links
	forEachTextLine(t, func(name string, n int, line string) {
		inCodeBlock = n > 1 && inCodeBlock != strings.HasPrefix(line, "```")
		switch {
		case strings.HasSuffix(name, ".go") && !strings.HasPrefix(name, "devtools/tidy/"):
			for _, doc := range documentName.FindAllString(line, -1) {
				if !existsInRepo(doc) && !existsInRepo("docs/"+doc) && !existsInRepo(filepath.Join(filepath.Dir(name), doc)) {
					t.Errorf("%s:%d names %s, which is not here: explain in place", name, n, doc)
				}
			}
		case strings.HasSuffix(name, ".md") && !inCodeBlock:
			for _, m := range fileLink.FindAllStringSubmatch(line, -1) {
				if !existsInRepo(filepath.Join(filepath.Dir(name), m[1])) {
					t.Errorf("%s:%d links to %s, which is not here", name, n, m[1])
				}
			}
		}
	})
}

var goFileName = regexp.MustCompile(`\b[a-z][a-z0-9_]*\.go\b`)

// TestFilesNamedInDocGoExist checks that each Go file that a doc.go names exists somewhere in the
// repository.
func TestFilesNamedInDocGoExist(t *testing.T) {
	fileNames := map[string]bool{}
	forEachTextLine(t, func(name string, _ int, _ string) { fileNames[filepath.Base(name)] = true })
	forEachTextLine(t, func(name string, n int, line string) {
		if filepath.Base(name) != "doc.go" {
			return
		}
		for _, file := range goFileName.FindAllString(line, -1) {
			if !fileNames[file] {
				t.Errorf("%s:%d names %s, which is not here", name, n, file)
			}
		}
	})
}

func existsInRepo(name string) bool {
	_, err := os.Stat(filepath.Join(repoRoot, name))
	return err == nil
}

func TestLineRules(t *testing.T) {
	forEachTextLine(t, func(name string, n int, line string) {
		for _, rule := range lineRules {
			if found := rule.pattern.FindString(line); found != "" && name != rule.but {
				t.Errorf("%s:%d: %q: %s", name, n, found, rule.why)
			}
		}
	})
}

// forEachTextLine visits every line of the module's text files.
func forEachTextLine(t *testing.T, visit func(name string, n int, line string)) {
	t.Helper()
	err := filepath.WalkDir(repoRoot, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if slices.Contains([]string{".git", ".tools", ".data", "bin", "dist", "dist-tests", "taskraft-dev", "testdata", "node_modules"}, d.Name()) {
				return fs.SkipDir
			}
			return nil
		}
		if !d.Type().IsRegular() || !slices.ContainsFunc(textFileSuffixes, func(suffix string) bool { return strings.HasSuffix(path, suffix) }) {
			return nil
		}
		name, err := filepath.Rel(repoRoot, path)
		if err != nil {
			return err
		}
		return forEachLine(path, func(n int, line string) { visit(filepath.ToSlash(name), n, line) })
	})
	if err != nil {
		t.Fatal(err)
	}
}

func forEachLine(path string, visit func(n int, line string)) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 1<<20)
	for n := 1; lines.Scan(); n++ {
		visit(n, lines.Text())
	}
	return lines.Err()
}
