package tidy

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	testDeclaration = regexp.MustCompile(`(?m)^func ((?:Test|Benchmark|Fuzz)\w+)\(`)
	// testMention skips qualified names, such as Django's test.TestCase, and prefixes in patterns.
	testMention = regexp.MustCompile(`(?m)(?:^|[^\w.^])((?:Test|Benchmark|Fuzz)[A-Z]\w+)(?:[^\w\\]|$)`)
	// testSelection finds the first level of a -run or -bench pattern.
	testSelection   = regexp.MustCompile(`[ ']-(run|bench)[ =]['"]?([\w|^$]+)`)
	testCommand     = regexp.MustCompile(`go test|gotest\.sh|TESTARGS|go -C \S+ test`)
	selectedPackage = regexp.MustCompile(`make (e2e)|\./([a-z][\w/]*\w)(?:\s|$)`)
	goComment       = regexp.MustCompile(`(?m)(^|\s)// .*`)
)

// otherTests are names of the same form that belong to Python classes.
var otherTests = []string{"TestBackend", "TestCase", "TestClient"}

// TestNamedTestsExist checks the tests that pages, scripts and comments name or select. A pattern
// that matches nothing makes go test pass without running anything.
func TestNamedTestsExist(t *testing.T) {
	declared := make(map[string][]string) // keyed by directory
	texts := make(map[string]string)      // keyed by file
	err := fs.WalkDir(os.DirFS(repoRoot), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && name != "." && (strings.HasPrefix(d.Name(), ".") || d.Name() == "node_modules") {
			return fs.SkipDir
		}
		if d.IsDir() || (name != "Makefile" && !slices.Contains([]string{".go", ".md", ".sh", ".txt"}, path.Ext(name))) {
			return nil
		}
		data, err := os.ReadFile(filepath.Join(repoRoot, name))
		text := string(data)
		for _, m := range testDeclaration.FindAllStringSubmatch(text, -1) {
			declared[path.Dir(name)] = append(declared[path.Dir(name)], m[1])
		}
		if path.Ext(name) == ".go" {
			text = strings.Join(goComment.FindAllString(text, -1), "\n")
		}
		texts[name] = strings.ReplaceAll(text, "\\\n", " ")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	all := slices.Concat(slices.Collect(maps.Values(declared))...)
	if !slices.Contains(all, t.Name()) {
		t.Fatal("found no declaration of this test: the pattern is wrong")
	}
	for name, text := range texts {
		for _, m := range testMention.FindAllStringSubmatch(text, -1) {
			if !slices.Contains(all, m[1]) && !slices.Contains(otherTests, m[1]) {
				t.Errorf("%s names %s, which does not exist", name, m[1])
			}
		}
		for _, command := range strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '`' || r == '&' }) {
			for _, pattern := range unmatchedPatterns(command, declared, all) {
				t.Errorf("%s: %s selects nothing in: %s", name, pattern, strings.TrimSpace(command))
			}
		}
	}
}

// unmatchedPatterns returns the alternatives of a command's -run and -bench patterns that match no
// test of its package, or of any package if the command names none.
func unmatchedPatterns(command string, declared map[string][]string, all []string) (unmatched []string) {
	if !testCommand.MatchString(command) {
		return nil
	}
	candidates := all
	if m := selectedPackage.FindStringSubmatch(command); m != nil {
		candidates = declared[m[1]+m[2]]
	}
	for _, m := range testSelection.FindAllStringSubmatch(command, -1) {
		prefix := map[string]string{"run": "Test", "bench": "Benchmark"}[m[1]]
		for alternative := range strings.SplitSeq(m[2], "|") {
			if strings.Trim(alternative, "^$") == "" { // selects no test on purpose
				continue
			}
			pattern := regexp.MustCompile(alternative)
			if !slices.ContainsFunc(candidates, func(test string) bool { return strings.HasPrefix(test, prefix) && pattern.MatchString(test) }) {
				unmatched = append(unmatched, alternative)
			}
		}
	}
	return unmatched
}

func TestUnmatchedPatterns(t *testing.T) {
	declared := map[string][]string{"e2e": {"TestFailover", "BenchmarkRun"}, "fsm": {"TestStories"}}
	all := slices.Concat(declared["e2e"], declared["fsm"])
	for command, want := range map[string]string{
		"make e2e TESTARGS='-run Failover'":          "",
		"make e2e TESTARGS='-run Stories'":           "Stories",
		`go test ./fsm -run "Stories|Fences"`:        "Fences",
		"go test ./e2e -run '^$' -bench Run":         "",
		"go test ./e2e -run '^$' -bench Failover/10": "Failover",
		"go test ./moved -run Stories":               "Stories",
		"go test -run ^TestStor":                     "",
	} {
		if got := strings.Join(unmatchedPatterns(command, declared, all), " "); got != want {
			t.Errorf("%s: got %q, want %q", command, got, want)
		}
	}
}

// TestInstallerPatternsMatchTests checks the patterns by which scripts/install-tools.sh finds the
// end-to-end tests that need a tool.
func TestInstallerPatternsMatchTests(t *testing.T) {
	script, err := os.ReadFile(filepath.Join(repoRoot, "scripts/install-tools.sh"))
	if err != nil {
		t.Fatal(err)
	}
	declarations := strings.Join(testDeclaration.FindAllString(readTestSources(t, "e2e"), -1), "\n")
	uses := regexp.MustCompile(`(?:if|!) e2e_runs '?([\w|]+)`).FindAllSubmatch(script, -1)
	if len(uses) == 0 {
		t.Fatal("found no use of e2e_runs: the pattern is wrong")
	}
	for _, use := range uses {
		for alternative := range strings.SplitSeq(string(use[1]), "|") {
			if !strings.Contains(declarations, alternative) {
				t.Errorf("e2e_runs %s matches no test", alternative)
			}
		}
	}
}
