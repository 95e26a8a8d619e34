//go:build unix

package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// gnuParallelCases pairs command lines of GNU parallel (theirs) with equivalent ones of taskraft
// run (ours). An empty ours means the same line with "parallel" replaced by "taskraft run".
var gnuParallelCases = []struct{ theirs, ours string }{
	{theirs: `parallel -k echo ::: a 'b  c' "it's" '$(echo no)' '*'`},
	{theirs: `parallel -k echo {} {.} {/} {//} {/.} {#} ::: in/*.txt in/sub.d/plain https://example.org/a/b.tar.gz`},
	{theirs: `parallel wc -l ::: in/*.txt | sort`},
	{theirs: `seq 5 | parallel -k -j2 echo item-{}`},
	{theirs: `find in -name '*.txt' -print0 | sort -z | parallel -0 -k sha256sum`},
	{theirs: `parallel -k -a words echo x{}x`},
	{theirs: `parallel -k echo {2}-{1} ::: a b ::: 1 2 3`},
	{theirs: `parallel -k echo {1}={2} ::: a b c :::+ 1 2 3`},
	{theirs: `parallel -k echo {-1} {1} :::: words ::: x`},
	{theirs: `parallel -k --tag cat ::: in/*.txt`},
	{theirs: `parallel -k 'sort -r {} | head -n 1' ::: in/*.txt`},
	{theirs: `parallel -k < commands`},
	{theirs: `seq 7 | parallel -k -n3 echo`},
	{theirs: `parallel -k --colsep '\t' echo {2} {1} :::: pairs.tsv`},
	{theirs: `parallel -k -I @@ echo @@.bak ::: a b`},
	{theirs: `parallel -k --header : --colsep , ./train.sh --lr {lr} --seed {seed} :::: sweep.csv`, ours: `taskraft run -k --each-row sweep.csv ./train.sh --lr {lr} --seed {seed}`},
	{theirs: `parallel -k echo ::: $(seq -w 8 2 12)`, ours: `taskraft run -k --range 08-12:2 echo`},
	{theirs: `parallel -k 'gzip -n < {}' ::: in/*.txt`},
	{theirs: `parallel -k seq ::: 100000 3 50000`},
	{theirs: `parallel -k 'echo out {}; exit {}' ::: 0 1 0 2 || echo failed`},
	{theirs: `WORD=hello parallel -k --wd in 'echo $WORD {} ${PWD##*/}' ::: a b`, ours: `WORD=hello taskraft run -k --env WORD --wd in 'echo $WORD {} ${PWD##*/}' ::: a b`},
	{theirs: `parallel -k 'echo begin {}; until test -e gate; do sleep 0.05; done; echo end {}' ::: a b`},
}

var runFixtureFiles = map[string]string{
	"in/a.txt": "one\ntwo\n", "in/b c.txt": "three\n", "in/it's.v2.txt": "four\nfive\nsix\n",
	"words": "alpha\nbeta gamma\n-n\n", "commands": "echo a | tr a b\nprintf '%s\\n' c d\n", "pairs.tsv": "a\t1\nb c\t2\n",
	"sweep.csv": "lr,seed\n0.1,1\n0.01,2\n", "train.sh": "#!/bin/sh\necho \"$#: $*\"\n", "gate": "",
}

// shellProcess is a Bash command line that runs in its own process group.
type shellProcess struct {
	cmd            *exec.Cmd
	stdout, stderr bytes.Buffer
}

// newRunDir creates a directory that contains runFixtureFiles. It returns the directory, and a
// function that starts a command line in it.
func newRunDir(t *testing.T, c *localcluster.Cluster) (dir string, start func(line string) *shellProcess) {
	dir, home := t.TempDir(), t.TempDir()
	for name, text := range runFixtureFiles {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755))
	}
	program, err := filepath.Abs(binary)
	must(t, err)
	must(t, os.Symlink(program, filepath.Join(home, "taskraft")))
	return dir, func(line string) *shellProcess {
		l := &shellProcess{cmd: exec.CommandContext(withTimeout(t, 5*time.Minute), "bash", "-c", line)}
		l.cmd.Dir = dir
		l.cmd.Stdout = &l.stdout
		l.cmd.Stderr = &l.stderr
		l.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		l.cmd.Env = []string{"PATH=" + home + ":" + os.Getenv("PATH"), "HOME=" + home, "LC_ALL=C", "TASKRAFT_MASTERS=" + strings.Join(c.Addrs(), ",")}
		l.cmd.Cancel = func() error { return syscall.Kill(-l.cmd.Process.Pid, syscall.SIGKILL) }
		must(t, l.cmd.Start())
		return l
	}
}

// expectExit waits for the process to exit, and checks its exit code and standard output. Its
// standard error must contain each text in onStderr.
func (p *shellProcess) expectExit(t *testing.T, code int, stdout string, onStderr ...string) {
	t.Helper()
	_ = p.cmd.Wait() // the exit code is checked below
	missing := slices.ContainsFunc(onStderr, func(text string) bool { return !strings.Contains(p.stderr.String(), text) })
	if got := p.cmd.ProcessState.ExitCode(); got != code || p.stdout.String() != stdout || missing {
		t.Errorf("%s\nexit code %d, want %d\ngot  %.300q (%d bytes)\nwant %.300q (%d bytes)\nstderr, which must have %q:\n%s",
			p.cmd.Args[2], got, code, &p.stdout, p.stdout.Len(), stdout, len(stdout), onStderr, &p.stderr)
	}
}

// TestRunMatchesGNUParallel compares the output of typical command lines with GNU parallel's. Then it runs them
// again while the leader, the worker and the commands themselves are killed.
func TestRunMatchesGNUParallel(t *testing.T) {
	if !hasGNUParallel() {
		t.Skip("GNU parallel is not installed")
	}
	c := newCluster(t)
	cl, ctx := newClient(t, c.Addrs()), withTimeout(t, 10*time.Minute)
	dir, start := newRunDir(t, c)
	w := startWorker(t, c, "w1", c.Addrs())
	startTaskraft := func(i int, round string) *shellProcess {
		line := gnuParallelCases[i].ours
		if line == "" {
			line = strings.Replace(gnuParallelCases[i].theirs, "parallel", "taskraft run", 1)
		}
		return start(strings.Replace(line, "taskraft run", fmt.Sprintf("taskraft run --name %s-%d", round, i), 1))
	}
	var want []string
	for i, pair := range gnuParallelCases {
		theirs := start(pair.theirs)
		if err := theirs.cmd.Wait(); err != nil || theirs.stdout.Len() == 0 {
			t.Fatalf("%s: %v\n%s", pair.theirs, err, &theirs.stderr)
		}
		want = append(want, theirs.stdout.String())
		startTaskraft(i, "calm").expectExit(t, 0, want[i])
	}

	queue := func() *taskraftv1.Queue {
		q, err := cl.Queue(ctx, "default")
		must(t, err)
		return q
	}
	awaitQueue := func(what string, reached func(*taskraftv1.Queue) bool) {
		t.Helper()
		must(t, localcluster.Poll(ctx, 20*time.Millisecond, what, func() bool { return reached(queue()) }))
	}
	tasks := queue().GetSubmittedTotal()
	succeededBefore := queue().GetSucceeded()
	must(t, os.Remove(filepath.Join(dir, "gate")))
	lines := make([]*shellProcess, len(gnuParallelCases))
	gated := len(lines) - 1
	lines[gated] = startTaskraft(gated, "kills")
	awaitQueue("the gated tasks run", func(q *taskraftv1.Queue) bool { return q.GetRunning() == 2 })
	_, err := cl.UpdateQueue(ctx, "default", client.QueueSettings{Rate: &client.RateLimit{Tokens: 20, Period: time.Second}})
	must(t, err)
	for i := range gated {
		lines[i] = startTaskraft(i, "kills")
	}
	awaitQueue("some tasks succeed", func(q *taskraftv1.Queue) bool { return q.GetSucceeded() >= succeededBefore+5 })
	leader, err := c.Leader(ctx)
	must(t, err)
	must(t, leader.Kill())
	awaitQueue("more tasks succeed", func(q *taskraftv1.Queue) bool { return q.GetSucceeded() >= succeededBefore+15 })
	must(t, w.Kill())
	startWorker(t, c, "w1", c.Addrs())
	awaitQueue("the new worker runs tasks", func(q *taskraftv1.Queue) bool {
		return q.GetSucceeded() >= succeededBefore+25 && q.GetSubmittedTotal() >= 2*tasks
	})

	// In the paused queue, a batch with waiting or gated tasks cannot finish before its command is killed.
	_, err = cl.PauseQueue(ctx, "default")
	must(t, err)
	for b, err := range cl.Batches(ctx, client.WithLinearizable()) {
		must(t, err)
		var i int
		if _, err := fmt.Sscanf(b.GetName(), "kills-%d", &i); err == nil && (b.GetReady() > 0 || i == gated) {
			must(t, lines[i].cmd.Cancel())
			_ = lines[i].cmd.Wait() // reports only the kill
			lines[i] = startTaskraft(i, "kills")
		}
	}
	must(t, os.WriteFile(filepath.Join(dir, "gate"), nil, 0o644))
	_, err = cl.ResumeQueue(ctx, "default")
	must(t, err)
	for i, l := range lines {
		l.expectExit(t, 0, want[i])
	}
	if got := queue().GetSubmittedTotal(); got != 2*tasks {
		t.Errorf("%d tasks were submitted under kills, want %d as without them", got-tasks, tasks)
	}
	if !strings.Contains(lines[gated].stderr.String(), "attaching to batch") {
		t.Errorf("the killed command did not say that it attaches:\n%s", &lines[gated].stderr)
	}
}
