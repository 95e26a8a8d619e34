package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// publishedVersion is the version under which the tests publish the module.
const publishedVersion = "v0.0.1"

// TestInstallFromAProxy checks that a user with only the Go toolchain can install the binary, which
// must report its version. It also tests a program in another module against a master.
func TestInstallFromAProxy(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short: compiles the module once more")
	}
	dir := t.TempDir()
	env := append(os.Environ(), "GOPROXY="+publishToModuleProxy(t, dir), "GOMODCACHE="+filepath.Join(dir, "modules"), "GOBIN="+dir,
		"GOFLAGS=-trimpath -modcacherw", "GOSUMDB=off", "CGO_ENABLED=0", "GOWORK=off")
	const module = "github.com/taskraft/taskraft"
	runInDir(t, dir, env, "go", "install", "-ldflags", "-s -w", module+"/cmd/taskraft@"+publishedVersion)
	if out := runInDir(t, dir, env, filepath.Join(dir, "taskraft"), "version"); !strings.HasPrefix(out, "taskraft "+publishedVersion+" ") {
		t.Errorf("the installed binary says %q", out)
	}

	program := filepath.Join(dir, "program")
	if err := os.Mkdir(program, 0o700); err != nil {
		t.Fatal(err)
	}
	for from, to := range map[string]string{"tasktest/example_test.go": "greet_test.go", "go.sum": "go.sum"} {
		data, err := os.ReadFile(filepath.Join(repoRoot, from))
		if err == nil {
			err = os.WriteFile(filepath.Join(program, to), data, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	runInDir(t, program, env, "go", "mod", "init", "example.org/program")
	runInDir(t, program, env, "go", "get", "-t", module+"@"+publishedVersion)
	runInDir(t, program, env, "go", "mod", "tidy")
	runInDir(t, program, env, "go", "test", "./...")
}

// publishToModuleProxy publishes HEAD in a file-based module proxy under dir, and returns a value
// for GOPROXY. Other modules come from this machine's module cache, or else from its usual proxy.
// That fallback is needed because `go mod tidy` reads go.mod files that no build uses, so the cache
// may not have them.
func publishToModuleProxy(t *testing.T, dir string) string {
	t.Helper()
	const path = "github.com/taskraft/taskraft"
	versionDir := filepath.Join(dir, "proxy", path, "@v")
	if err := os.MkdirAll(versionDir, 0o700); err != nil {
		t.Fatal(err)
	}
	mod, err := os.ReadFile(filepath.Join(repoRoot, "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"list": publishedVersion + "\n", publishedVersion + ".info": `{"Version": "` + publishedVersion + `"}`, publishedVersion + ".mod": string(mod)} {
		if err := os.WriteFile(filepath.Join(versionDir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	archive := []string{"archive", "--format=zip", "--prefix=" + path + "@" + publishedVersion + "/", "-o", filepath.Join(versionDir, publishedVersion+".zip"), "HEAD"}
	// Nested modules are not part of the published module.
	for nested := range strings.FieldsSeq(runInDir(t, repoRoot, os.Environ(), "git", "ls-files", "*/go.mod")) {
		archive = append(archive, ":!"+filepath.Dir(nested))
	}
	runInDir(t, repoRoot, os.Environ(), "git", archive...)
	cache := strings.TrimSpace(runInDir(t, repoRoot, os.Environ(), "go", "env", "GOMODCACHE"))
	upstream := strings.TrimSpace(runInDir(t, repoRoot, os.Environ(), "go", "env", "GOPROXY"))
	return "file://" + filepath.Join(dir, "proxy") + ",file://" + filepath.Join(cache, "cache", "download") + "," + upstream
}

// runInDir runs a program in dir, and returns its combined output. It fails the test if the program
// fails.
func runInDir(t *testing.T, dir string, env []string, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir, cmd.Env = dir, env
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}
