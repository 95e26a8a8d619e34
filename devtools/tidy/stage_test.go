package tidy

import (
	"bufio"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// TestStage checks that an inner scripts/stage.sh records a command's exit status and output, and stops
// a hung command with all its processes.
func TestStage(t *testing.T) {
	for _, tt := range []struct{ name, timeout, code, want, recorded, log string }{
		{"good", "10m", "echo out; echo err >&2", "== good: passed", "good 0 ", "out\nerr\n"},
		{"wrong", "10m", "exit 3", "== wrong: FAILED (exit status 3)", "wrong 3 ", ""},
		{"stuck", "0.2", "sleep 3600 & sleep 3600", "stuck: hung: stopped after 0.2", "stuck 124 ", "(HANG_TIMEOUT)\n"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if _, err := exec.LookPath("timeout"); err != nil && tt.name == "stuck" {
				t.Skip(err)
			}
			results := t.TempDir()
			cmd := exec.Command("scripts/stage.sh", tt.name, "sh", "-c", tt.code)
			cmd.Dir, cmd.Env = repoRoot, append(os.Environ(), "TEST_RESULTS="+results, "HANG_TIMEOUT="+tt.timeout)
			out, err := cmd.CombinedOutput() // waits for every process that holds the pipe
			recorded, _ := os.ReadFile(filepath.Join(results, "stages"))
			log, _ := os.ReadFile(filepath.Join(results, tt.name, "output.log"))
			if err != nil || !strings.Contains(string(out), tt.want) || !strings.HasPrefix(string(recorded), tt.recorded) || !strings.HasSuffix(string(log), tt.log) {
				t.Errorf("error %v, recorded %q, log %q, output:\n%s", err, recorded, log, out)
			}
		})
	}
}

// fakeMakefile defines fake stages. Its stage chaos fails only on the first run.
const fakeMakefile = `
run: ; @scripts/stage.sh -group run $(MAKE) -k $(STAGES)
chaos: ; @scripts/stage.sh chaos sh -c '! mkdir tried 2>/dev/null || { echo chaos: FAILED: too slow; exit 1; }'
seeds: ; @scripts/stage.sh seeds sh -c 'echo sim: FAILED seed 17; exit 1'
stuck: ; @scripts/stage.sh stuck sh -c 'echo waiting for a leader; sleep 3600'
precheck: ; @scripts/stage.sh -required precheck sh -c 'echo lint: FAILED gofumpt; exit 1'
gate: precheck ; @$(MAKE) seeds
unbuilt: ; @echo undefined: x; exit 1
`

// commandWithFakeStages returns a command that runs in a directory with fakeMakefile, and the cache
// directory that receives its results.
func commandWithFakeStages(t *testing.T, program string, args ...string) (cmd *exec.Cmd, cache string) {
	t.Helper()
	dir, cache := copyOfScripts(t), t.TempDir()
	goCache, err := exec.Command("go", "env", "GOCACHE").Output()
	if err := errors.Join(err,
		os.CopyFS(filepath.Join(dir, "devtools/testreport"), os.DirFS(filepath.Join(repoRoot, "devtools/testreport"))),
		os.WriteFile(filepath.Join(dir, "go.mod"), []byte("module run\ngo 1.27\n"), 0o600),
		os.WriteFile(filepath.Join(dir, "Makefile"), []byte(fakeMakefile), 0o600)); err != nil {
		t.Fatal(err)
	}
	cmd = exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "XDG_CACHE_HOME="+cache, "GOCACHE="+strings.TrimSpace(string(goCache)),
		"MAKEFLAGS=", "ONLY=", "TEST_RESULTS=", "RUN_TIMEOUT=", "TEST_GATE=yes")
	return cmd, cache
}

func TestFlakes(t *testing.T) {
	for args, want := range map[string]string{
		"chaos 2 1 1":   "  chaos: idle 1 of 2 (50 %), loaded 0 of 1 (0 %)\n      chaos: FAILED: too slow\n",
		"chaos two 1 1": "IDLE=two: want a whole number",
		"chaos 0 0 1":   "nothing to run",
		"unbuilt 1 1 1": "STAGE=unbuilt is not a test stage",
	} {
		cmd, _ := commandWithFakeStages(t, "scripts/flakes.sh", strings.Fields(args)...)
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: error %v, want %q in the output:\n%s", args, err, want, out)
		}
	}
}

// TestRunVerdict checks the verdict of whole runs: make, scripts/stage.sh and devtools/testreport together.
func TestRunVerdict(t *testing.T) {
	for _, tt := range []struct {
		name, stages, setting string
		passes                bool
		want                  string
	}{
		{"flaky", "chaos", "", true, "in a rerun):\n  chaos\n      chaos: FAILED: too slow\n      $ make chaos\n"},
		{"without the gate", "chaos", "TEST_GATE=", false, "Failed:\n  chaos\n"},
		{"final", "seeds chaos", "", false, "Failed:\n  seeds\n      sim: FAILED seed 17\n"},
		{"outside the stages", "unbuilt chaos", "", false, "undefined: x"},
		{"out of time", "stuck", "RUN_TIMEOUT=5", false, "  stuck\n      was running when the run was stopped; its last output: waiting for a leader"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			if _, err := exec.LookPath("timeout"); err != nil && tt.stages == "stuck" {
				t.Skip(err)
			}
			cmd, cache := commandWithFakeStages(t, "make", "run", "STAGES="+tt.stages)
			cmd.Env = append(cmd.Env, tt.setting)
			out, err := cmd.CombinedOutput()
			kept, _ := filepath.Glob(filepath.Join(cache, "taskraft/test-results/*/summary.txt"))
			if _, summary, _ := strings.Cut(string(out), "\nStages:\n"); (err == nil) != tt.passes || !strings.Contains(summary, tt.want) || len(kept) != 1 {
				t.Errorf("error %v, summaries %v, output:\n%s", err, kept, out)
			}
		})
	}
}

func TestFailedRequiredStageStopsTheRun(t *testing.T) {
	cmd, _ := commandWithFakeStages(t, "make", "run", "STAGES=gate")
	out, err := cmd.CombinedOutput()
	if err == nil || !strings.Contains(string(out), "Failed:\n  precheck\n      lint: FAILED gofumpt") || strings.Contains(string(out), "== seeds") {
		t.Errorf("error %v, output:\n%s", err, out)
	}
}

// TestTerminatedRun checks that SIGTERM to make stops the stages of a run that has no timeout of its own.
func TestTerminatedRun(t *testing.T) {
	if _, err := exec.LookPath("timeout"); err != nil {
		t.Skip(err)
	}
	cmd, _ := commandWithFakeStages(t, "make", "run", "STAGES=stuck")
	cmd.Env = append(cmd.Env, "HANG_TIMEOUT=2m") // stops the stage if the signal does not reach it
	pipe, err := cmd.StdoutPipe()
	if err := errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	out := bufio.NewReader(pipe)
	for line := ""; line != "waiting for a leader\n"; {
		if line, err = out.ReadString('\n'); err != nil {
			t.Fatalf("wait for the stage's output: %v", err)
		}
	}
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	rest, _ := io.ReadAll(out) // waits for every process that holds the pipe
	if err := cmd.Wait(); err == nil || strings.Contains(string(rest), "hung") {
		t.Errorf("error %v, output after the signal:\n%s", err, rest)
	}
}

// TestDryRunHasNoResults checks that make -n, which runs the recipes of groups, records and reports nothing.
func TestDryRunHasNoResults(t *testing.T) {
	cache := t.TempDir()
	cmd := exec.Command("scripts/stage.sh", "-group", "all", "echo", "the plan")
	cmd.Dir, cmd.Env = copyOfScripts(t), append(os.Environ(), "XDG_CACHE_HOME="+cache, "TEST_RESULTS=", "MAKEFLAGS=kn --no-print-directory")
	out, err := cmd.CombinedOutput()
	if results, _ := os.ReadDir(cache); err != nil || string(out) != "the plan\n" || len(results) > 0 {
		t.Errorf("error %v, results %v, output:\n%s", err, results, out)
	}
}
