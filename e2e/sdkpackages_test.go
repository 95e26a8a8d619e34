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

	"github.com/taskraft/taskraft/lab/localcluster"
)

// TestSDKPackagesNeedNoGo installs the wheels and the npm packages of a release without a registry, and
// uses them with nothing but Node on the PATH. Each installer has to pick its platform's binary from two.
func TestSDKPackagesNeedNoGo(t *testing.T) {
	root, err := filepath.Abs(repoRoot)
	must(t, err)
	program, err := filepath.Abs(binary)
	must(t, err)
	python := filepath.Join(root, ".tools/venv/bin/python")
	dist := t.TempDir()
	runInDir(t, root, os.Environ(), python, "scripts/sdk-packages.py", "v0.3.0-rc.1", dist,
		runtime.GOOS+"/"+runtime.GOARCH+"="+program, "windows/arm64=LICENSE")

	path := t.TempDir()
	node, err := exec.LookPath("node")
	must(t, err)
	must(t, os.Symlink(node, filepath.Join(path, "node")))
	minimalEnv := []string{"PATH=" + path, "HOME=" + t.TempDir(), "PYTHONDONTWRITEBYTECODE=1"}
	project := func(t *testing.T) string {
		dir := t.TempDir()
		must(t, os.CopyFS(dir, os.DirFS("testdata/sdkpackages")))
		return dir
	}

	t.Run("pip", func(t *testing.T) {
		dir := project(t)
		installed := filepath.Join(dir, "venv/bin/python")
		runInDir(t, dir, minimalEnv, python, "-m", "venv", "--without-pip", "venv")
		runInDir(t, dir, minimalEnv, python, "-m", "pip", "--python", installed, "install", "--no-index", "--pre", "--find-links", dist, "taskraft")
		if got := runInDir(t, dir, minimalEnv, installed, "-c", "from taskraft.version import VERSION; print(VERSION)"); got != "0.3.0rc1\n" {
			t.Errorf("the SDK has version %q", got)
		}
		checkDevRunsTask(t, dir, minimalEnv, filepath.Join(dir, "venv/bin/taskraft"))
		pytest := strings.TrimSpace(runInDir(t, dir, minimalEnv, python, "-c", "import sysconfig; print(sysconfig.get_path('purelib'))"))
		runInDir(t, dir, append(minimalEnv, "PYTHONPATH="+pytest, "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1"), installed, "-m", "pytest", "-p", "taskraft", "test_fixture.py")
	})

	t.Run("npm", func(t *testing.T) {
		dir := project(t)
		must(t, os.WriteFile(filepath.Join(dir, "package.json"), []byte("{}"), 0o600))
		platforms, err := filepath.Glob(filepath.Join(dist, "taskraft-*-*64-0.3.0-rc.1.tgz"))
		if err != nil || len(platforms) != 2 {
			t.Fatalf("got the platform packages %v, %v", platforms, err)
		}
		install := []string{"install", "--offline", "--no-audit", "--no-fund", "--cache", t.TempDir()}
		runInDir(t, dir, os.Environ(), "npm", append(install, filepath.Join(dist, "taskraft-sdk-0.3.0-rc.1.tgz"))...)
		runInDir(t, dir, os.Environ(), "npm", append(append(install, "--save-optional"), platforms...)...)
		if manifest, err := os.ReadFile(filepath.Join(dir, "node_modules/taskraft/package.json")); err != nil || strings.Contains(string(manifest), "optionalDependencies") {
			t.Errorf("the SDK names packages that npm would look up in a registry (%v):\n%s", err, manifest)
		}
		checkDevRunsTask(t, dir, minimalEnv, filepath.Join(dir, "node_modules/.bin/taskraft"))
		if got := runInDir(t, dir, minimalEnv, node, "fixture.mjs"); !strings.Contains(got, "result: 42\n") {
			t.Errorf("the fixture's task returned %q", got)
		}
	})
}

// checkDevRunsTask starts taskraft dev with an installed command, and checks that a task succeeds
// on its cluster.
func checkDevRunsTask(t *testing.T, dir string, env []string, command string) {
	t.Helper()
	dev, err := localcluster.Start(localcluster.Spec{
		Name: "dev", Path: command, Args: []string{"dev", "--masters", "1", "--workers", "1"}, Dir: dir, Env: env, Log: filepath.Join(dir, "dev.log"),
	})
	must(t, err)
	defer func() { must(t, dev.Stop(time.Minute)) }()
	must(t, localcluster.Poll(withTimeout(t, 2*time.Minute), 10*time.Millisecond, "taskraft dev is ready", func() bool {
		return !dev.Running() || strings.Contains(dev.LogTail(4<<10), "submit")
	}))
	master := regexp.MustCompile(`127\.0\.0\.1:\d+00\b`).FindString(dev.LogTail(4 << 10))
	if master == "" {
		t.Fatalf("taskraft dev names no master:\n%s", dev.LogTail(4<<10))
	}
	if out := runInDir(t, dir, env, command, "submit", "--masters", master, "--wait", "--", "/bin/echo", "installed"); !strings.Contains(out, "installed") {
		t.Errorf("the task printed %q", out)
	}
}
