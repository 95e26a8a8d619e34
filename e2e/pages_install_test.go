package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/kballard/go-shellquote"
)

// TestInstallCommands runs the documentation's install commands verbatim, inside or next to a clone
// of HEAD, and then uses the installed software.
func TestInstallCommands(t *testing.T) {
	const (
		install    = "docs/start/install.md"
		quickStart = "docs/start/quick-start.md"
		venv       = "python3 -m venv venv && . venv/bin/activate\n"
		npmInit    = "npm init -y\n"
	)
	home := t.TempDir()
	runInDir(t, repoRoot, os.Environ(), "git", "clone", "--quiet", "--shared", ".", filepath.Join(home, "taskraft"))
	root, err := filepath.Abs(repoRoot)
	must(t, err)
	program, err := filepath.Abs(binary)
	must(t, err)
	// This is the part of make release that builds the SDKs' packages. Any file can substitute for
	// the other platform's binary.
	dist := "mkdir dist\n" + shellquote.Join(root+"/.tools/venv/bin/python", root+"/scripts/sdk-packages.py", "v1.0.0", "dist",
		"linux/amd64="+program, "darwin/arm64="+root+"/LICENSE") + "\n"
	pythonExample := pythonReadmeExample(t)

	for _, tt := range []struct {
		name, page, block string
		inCheckout        bool
		before, after     string
		want              string
	}{
		{name: "binary", page: install, block: "binary", inCheckout: true, after: "command -v taskraft", want: "/taskraft/bin/taskraft"},
		{name: "readme", page: "README.md", block: "readme", inCheckout: true, want: "sent to ada@example.org"},
		{name: "go", page: quickStart, block: "go", after: "go run .", want: "sent 13 characters"},
		{name: "python", page: quickStart, block: "python", after: "python3 -m taskraft tasks & python3 app.py", want: "sent 17 characters"},
		{name: "node", page: quickStart, block: "node", after: "node worker.mjs & node app.mjs", want: "result: 15"},
		{name: "python-readme", page: "sdk/python/README.md", block: "checkout", before: venv, after: pythonExample, want: "2"},
		{name: "node-readme", page: "sdk/typescript/README.md", block: "checkout", before: npmInit, after: "node mail.mjs", want: "sent to ada@example.org"},
		{name: "python-git", page: "docs/sdks/python.md", block: "git", before: venv, after: pythonExample, want: "2"},
		{name: "node-git", page: "docs/sdks/typescript.md", block: "git", before: npmInit, after: `node -e 'require("taskraft")'`},
		{name: "wheel", page: install, block: "wheel", before: dist + venv, after: "venv/bin/taskraft version\n" + pythonExample, want: "2"},
		{name: "tarballs", page: install, block: "tarballs", before: dist + npmInit},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if strings.Contains(tt.before, dist) && runtime.GOOS+"/"+runtime.GOARCH != "linux/amd64" {
				t.Skip("the page names the packages for linux/amd64")
			}
			dir := filepath.Join(home, tt.name)
			if tt.inCheckout {
				dir = filepath.Join(home, "taskraft")
			}
			if out := runInstallBlock(t, dir, tt.page, tt.block, tt.before, tt.after); !strings.Contains(out, tt.want+"\n") {
				t.Errorf("the commands do not print %q", tt.want)
			}
		})
	}
}

// pythonReadmeExample returns a script that runs the example of the Python SDK's README, with its
// worker in the background. The script fails unless the example prints 2.
func pythonReadmeExample(t *testing.T) string {
	t.Helper()
	blocks := regexp.MustCompile("(?s)```python\n(.*?)```\n\n```sh\n([^#]*)#[^\n]*\n(.*?)\n```").FindStringSubmatch(readRepoFile(t, "sdk/python/README.md"))
	if blocks == nil {
		t.Fatal("sdk/python/README.md has no example")
	}
	module, worker, producer := blocks[1], blocks[2], blocks[3]
	return "mkdir app\ncat >app/tasks.py <<'END_OF_FILE'\n" + module + "END_OF_FILE\n" + worker + "&\n" + producer + " | grep -x 2\n"
}

// runInstallBlock writes a page's files into dir, and runs the page's block <!-- install: NAME -->
// there, between the scripts before and after. A cluster on free ports replaces taskraft dev.
func runInstallBlock(t *testing.T, dir, page, name, before, after string) string {
	t.Helper()
	master := newCluster(t).Masters()[0]
	text := strings.NewReplacer("127.0.0.1:7400", master.GRPC, "bin/taskraft dev &", "").Replace(readRepoFile(t, page))
	block := regexp.MustCompile("(?s)<!-- install: " + name + " -->\n```sh\n(.*?)```").FindStringSubmatch(text)
	if block == nil {
		t.Fatalf("%s has no install block %q", page, name)
	}
	must(t, os.MkdirAll(dir, 0o700))
	for _, m := range exampleBlockPattern.FindAllStringSubmatch(text, -1) {
		if file, ok := strings.CutPrefix(m[1], "file: "); ok {
			must(t, os.WriteFile(filepath.Join(dir, file), []byte(m[2]), 0o600))
		}
	}
	const stopJobs = "trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT\n"
	cmd := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", stopJobs+before+block[1]+after)
	cmd.Dir, cmd.WaitDelay = dir, time.Second
	cmd.Env = append(os.Environ(), "TASKRAFT_HTTP="+master.HTTP, "TASKRAFT_MASTERS="+master.GRPC, "PYTHONPATH=", "npm_config_audit=false")
	out, err := cmd.CombinedOutput()
	t.Logf("\n%s", out)
	must(t, err)
	return string(out)
}
