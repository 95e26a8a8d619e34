package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// exampleBlockPattern matches the code blocks that TestPageExamples uses. The comment above a block
// gives its role:
//
//	<!-- example -->     shell commands to run
//	<!-- file: NAME -->  a file to write before the next commands
//	<!-- output -->      lines that the commands must print
var exampleBlockPattern = regexp.MustCompile("(?s)<!-- (example|output|file: [^ ]+) -->\n```[a-z]*\n(.*?)```")

// TestPageExamples runs the examples of every page of the manual as a reader would: from top to
// bottom in one shell, in an empty directory, against a new cluster like that of taskraft dev.
func TestPageExamples(t *testing.T) {
	root, err := filepath.Abs(repoRoot)
	must(t, err)
	pages, err := filepath.Glob(filepath.Join(root, "docs", "*", "*.md"))
	must(t, err)
	found := 0
	for _, page := range pages {
		text, err := os.ReadFile(page)
		must(t, err)
		if !bytes.Contains(text, []byte("<!-- example -->")) {
			continue
		}
		found++
		t.Run(strings.TrimSuffix(filepath.Base(page), ".md"), func(t *testing.T) {
			t.Parallel()
			runPageExamples(t, root, string(text))
		})
	}
	if found == 0 {
		t.Error("no page has an example: the marker is wrong")
	}
}

func runPageExamples(t *testing.T, root, page string) {
	c := newCluster(t)
	startWorker(t, c, "w1", c.Addrs())
	startWorker(t, c, "w2", c.Addrs())
	cl := newClient(t, c.Addrs())
	must(t, localcluster.Poll(withTimeout(t, time.Minute), 20*time.Millisecond, "both workers are connected", func() bool {
		all, err := cl.Workers(t.Context(), false)
		return err == nil && len(all) == 2
	}))
	first := c.Masters()[0]
	page = strings.NewReplacer("127.0.0.1:7400", first.GRPC, "127.0.0.1:7402", first.HTTP).Replace(page)
	script, want := pageScript(page)

	// Use the SDKs of this checkout. A reader would have run go get or pip install instead.
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "go.mod"), []byte("module example\n\ngo 1.27\n"), 0o644))
	cmd := exec.CommandContext(withTimeout(t, 5*time.Minute), "bash", "-euxo", "pipefail", "-c", script)
	cmd.Dir, cmd.WaitDelay = dir, time.Second
	cmd.Env = append(os.Environ(),
		"TASKRAFT_MASTERS="+strings.Join(c.Addrs(), ","), "TASKRAFT_HTTP="+first.HTTP,
		"PATH="+filepath.Dir(c.Binary())+":"+filepath.Dir(sdkPython(t))+":"+os.Getenv("PATH"), "XDG_CONFIG_HOME="+dir,
		"PYTHONPATH="+filepath.Join(root, "sdk", "python"), "PYTHONDONTWRITEBYTECODE=1")
	if strings.Contains(page, "<!-- file: main.go -->") {
		work := exec.CommandContext(t.Context(), "go", "work", "init", ".", root)
		work.Dir = dir
		if out, err := work.CombinedOutput(); err != nil {
			t.Fatalf("go work init: %v\n%s", err, out)
		}
	}
	out, err := cmd.CombinedOutput()
	t.Logf("\n%s", out)
	must(t, err)
	rest := "\n" + string(out)
	for _, line := range want {
		_, after, ok := strings.Cut(rest, "\n"+line)
		if !ok {
			t.Fatalf("the page shows the output %q, which the commands do not print there", line)
		}
		rest = "\n" + after
	}
}

// sdkPython returns the interpreter that has the Python SDK's libraries. scripts/install-tools.sh
// python installs it.
func sdkPython(t testing.TB) string {
	t.Helper()
	python, err := filepath.Abs(filepath.Join(repoRoot, ".tools", "venv", "bin", "python"))
	must(t, err)
	return python
}

// pageScript returns the marked blocks of a page as a shell script, and the lines that the script
// must print, in order. On exit the script stops the page's background jobs.
func pageScript(page string) (script string, output []string) {
	var b strings.Builder
	b.WriteString("trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT\n")
	for _, m := range exampleBlockPattern.FindAllStringSubmatch(page, -1) {
		switch name, isFile := strings.CutPrefix(m[1], "file: "); {
		case isFile:
			fmt.Fprintf(&b, "cat >%s <<'END_OF_FILE'\n%sEND_OF_FILE\n", name, m[2])
		case name == "output":
			output = append(output, strings.SplitAfter(strings.TrimSuffix(m[2], "\n"), "\n")...)
		default:
			b.WriteString(m[2])
		}
	}
	return b.String(), output
}
