package tidy

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestAptWaitsForLocks checks that scripts/apt.sh retries while apt-get finds a lock held, reports
// that once, eventually times out, and does not retry other errors.
func TestAptWaitsForLocks(t *testing.T) {
	const taken = "E: Could not get lock /var/lib/apt/lists/lock. It is held by process 7 (apt)"
	for _, tt := range []struct {
		name, wait string
		errors     []string // the error output of successive calls; the last one repeats
		calls      int
		fails      bool
		want       string
	}{
		{"free", "60", []string{""}, 1, false, ""},
		{"taken twice", "60", []string{taken, taken, ""}, 3, false, "apt: waiting, for at most 60 s: " + taken[3:] + "\n"},
		{"taken for good", "0", []string{taken}, 1, true, "apt: gave up after 0 s: " + taken[3:] + "\n"},
		{"no such package", "60", []string{"E: Unable to locate package x"}, 1, true, "E: Unable to locate package x\n"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			for i, text := range tt.errors {
				if err := os.WriteFile(filepath.Join(dir, string(rune('1'+i))), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			for name, code := range map[string]string{
				"sudo": `shift; exec "$@"`,
				"apt-get": `cd "${0%/*}"; echo "$*" >>calls; n=$(grep -c . calls); while [ ! -e "$n" ]; do n=$((n - 1)); done
					[ ! -s "$n" ] || { cat "$n" >&2; echo >&2; exit 100; }; echo done`,
			} {
				if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+code+"\n"), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			cmd := exec.CommandContext(t.Context(), "scripts/apt.sh", "update", "-qq")
			cmd.Dir, cmd.Env = repoRoot, append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "APT_WAIT="+tt.wait)
			var stdout, stderr strings.Builder
			cmd.Stdout, cmd.Stderr = &stdout, &stderr
			err := cmd.Run()
			if (err != nil) != tt.fails || stderr.String() != tt.want || (stdout.String() == "done\n") == tt.fails {
				t.Errorf("%v, stdout %q, stderr %q; want %q", err, stdout.String(), stderr.String(), tt.want)
			}
			calls, err := os.ReadFile(filepath.Join(dir, "calls"))
			if err != nil || string(calls) != strings.Repeat("update -qq\n", tt.calls) {
				t.Errorf("called with %q (%v), want %d times", calls, err, tt.calls)
			}
		})
	}
}

// TestInstallAnnouncesItsPlan runs scripts/install-tools.sh with a PATH that has no ip command. A
// fake apt-get records its calls.
func TestInstallAnnouncesItsPlan(t *testing.T) {
	for _, tt := range []struct {
		install, want string
		installs      bool
	}{
		{"", "to install system-wide: iproute2\n", true}, // without a terminal, the script does not prompt
		{"no", "to install system-wide: iproute2\ninstall-tools: nothing was installed", false},
		{"maybe", "INSTALL=maybe: want yes or no", false},
	} {
		t.Run("INSTALL="+tt.install, func(t *testing.T) {
			dir := copyOfScripts(t)
			bin := t.TempDir()
			for _, name := range []string{"bash", "cat", "cksum", "dirname", "env", "find", "grep", "mkdir"} {
				path, err := exec.LookPath(name)
				if err == nil {
					err = os.Symlink(path, filepath.Join(bin, name))
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			for name, code := range map[string]string{"go": "", "sudo": `shift; [ "$1" = true ] || exec "$@"`, "apt-get": `echo "$*" >>calls`} {
				if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+code+"\n"), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			cmd := exec.CommandContext(t.Context(), "scripts/install-tools.sh", "chaos")
			cmd.Dir, cmd.Env = dir, []string{"PATH=" + bin, "HOME=" + t.TempDir(), "INSTALL=" + tt.install}
			out, err := cmd.CombinedOutput()
			calls, _ := os.ReadFile(filepath.Join(dir, "calls"))
			installed := strings.HasSuffix(string(calls), " iproute2\n")
			if !strings.Contains(string(out), tt.want) || (err == nil) != tt.installs || installed != tt.installs {
				t.Errorf("error %v, calls of apt-get %q, output:\n%s", err, calls, out)
			}
		})
	}
}

// TestClonesShareTools installs gotestsum with a fake go command, which records its builds.
func TestClonesShareTools(t *testing.T) {
	bin, cache := t.TempDir(), t.TempDir()
	const standIn = `#!/bin/sh
[ "$3" = install ] || exit 0
echo >>"$XDG_CACHE_HOME/builds"
mkdir -p "$GOBIN" && cp tools/go.mod "$GOBIN/gotestsum" && [ -z "$INTERRUPTED" ]
`
	if err := os.WriteFile(filepath.Join(bin, "go"), []byte(standIn), 0o700); err != nil {
		t.Fatal(err)
	}
	first, second := copyOfScripts(t), copyOfScripts(t)
	for _, step := range []struct {
		name, clone, version, interrupted string
		builds                            int
	}{
		{"an interrupted installation", first, "v1", "yes", 1},
		{"its repetition", first, "v1", "", 2},
		{"another clone", second, "v1", "", 2},
		{"another version there", second, "v2", "", 3},
		{"the first clone again", first, "v1", "", 3},
	} {
		if err := os.WriteFile(filepath.Join(step.clone, "tools/go.mod"), []byte(step.version), 0o600); err != nil {
			t.Fatal(err)
		}
		cmd := exec.CommandContext(t.Context(), "scripts/install-tools.sh", "gotestsum")
		cmd.Dir, cmd.Env = step.clone, []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "XDG_CACHE_HOME=" + cache, "INTERRUPTED=" + step.interrupted}
		out, err := cmd.CombinedOutput()
		builds, _ := os.ReadFile(filepath.Join(cache, "builds"))
		tool, _ := os.ReadFile(filepath.Join(step.clone, ".tools/gotestsum"))
		if ok := step.interrupted == ""; len(builds) != step.builds || (err == nil) != ok || (string(tool) == step.version) != ok {
			t.Fatalf("%s: %d builds, want %d; version %q, error %v, output:\n%s", step.name, len(builds), step.builds, tool, err, out)
		}
	}
}

// copyOfScripts returns a temporary directory with copies of only scripts/ and tools/.
func copyOfScripts(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range []string{"scripts", "tools"} {
		if err := os.CopyFS(filepath.Join(dir, name), os.DirFS(filepath.Join(repoRoot, name))); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// TestStagesPlanOnlyWhatTheySelect checks that, with an empty cache, scripts/install-tools.sh plans
// only the tools that the selected tests need.
func TestStagesPlanOnlyWhatTheySelect(t *testing.T) {
	dir := copyOfScripts(t)
	if err := os.Mkdir(filepath.Join(dir, "e2e"), 0o700); err != nil {
		t.Fatal(err)
	}
	tests := "func TestDashboard(\nfunc TestFaktoryPage(\n"
	if err := os.WriteFile(filepath.Join(dir, "e2e", "a_test.go"), []byte(tests), 0o600); err != nil {
		t.Fatal(err)
	}
	for selection, want := range map[string][2]bool{
		"TESTARGS=-count 2":                {true, true},
		"TESTARGS=-v -run 'Faktory|Other'": {false, true},
		"ONLY=e2e TestDashboard":           {true, false},
	} {
		cmd := exec.CommandContext(t.Context(), "scripts/install-tools.sh", "e2e")
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "XDG_CACHE_HOME="+t.TempDir(), "INSTALL=no", "TESTARGS=", "ONLY=", selection)
		out, _ := cmd.CombinedOutput() // INSTALL=no fails after the plan
		if got := [2]bool{strings.Contains(string(out), "axe-core"), strings.Contains(string(out), "faktory-worker")}; got != want {
			t.Errorf("%s plans:\n%s", selection, out)
		}
	}
}
