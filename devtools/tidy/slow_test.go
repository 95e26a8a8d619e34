package tidy

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestSlowTestsAreSplitIntoTenths(t *testing.T) {
	const entries = "XABabcdefghijklmnop"
	list := "# 90 s each\nX\n\n# 10 s each: long\nA\nB\n# 5 s each\n# Others.\n" + strings.Join(strings.Split(entries[3:], ""), "\n")
	for tenth, want := range []string{"", "A", "B", "ai", "bj", "ck", "dl", "em", "fn", "go", "hp"} {
		cmd := exec.Command("scripts/left-out.sh")
		cmd.Dir, cmd.Stdin = repoRoot, strings.NewReader(list)
		cmd.Env = append(os.Environ(), "SLOW_TESTS=-", fmt.Sprint("TENTH=", tenth))
		leftOut, err := cmd.Output()
		got := slices.DeleteFunc([]byte(entries), func(entry byte) bool { return slices.Contains(leftOut, entry) })
		if err != nil || string(got) != want {
			t.Errorf("TENTH=%d runs %q, want %q: %v", tenth, got, want, err)
		}
	}
}

// After a rename, a test's entry would match nothing, and the test would slow down the gate unnoticed.
func TestListedTestsExist(t *testing.T) {
	for _, name := range []string{"slow-tests.txt", "bulk-tests.txt"} {
		t.Run(name, func(t *testing.T) { checkListedTestsExist(t, name) })
	}
}

func checkListedTestsExist(t *testing.T, listName string) {
	list, err := os.ReadFile(filepath.Join(repoRoot, "scripts", listName))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(list)) {
		entry := strings.TrimSuffix(line, "\n")
		if entry == "" || entry[0] == '#' {
			continue
		}
		path, name, _ := strings.Cut(entry, " ")
		top, _, _ := strings.Cut(name, "/")
		source, _ := os.ReadFile(filepath.Join(repoRoot, path))
		switch extension := filepath.Ext(path); {
		case !existsInRepo(path):
			t.Errorf("%s: there is no %s", entry, path)
		case strings.Contains(name, " "):
			t.Errorf("%s: want a path and one name", entry)
		case extension == ".ts":
			if name != "" {
				t.Errorf("%s: Node's tests are left out by whole files", entry)
			}
		case extension == ".py":
			// pytest omits every test whose name starts with the name in the entry.
			if name != "" && (!strings.Contains(string(source), "def "+name+"(") || strings.Count(string(source), "def "+name) > 1) {
				t.Errorf("%s: want the name of one test, with which no other name starts", entry)
			}
		case !strings.Contains(readTestSources(t, path), "\nfunc "+top+"("):
			t.Errorf("%s: the package has no such test", entry)
		}
	}
}
