package workflows

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TestClientsThroughRestore destroys all masters, and restores a backup at the same addresses. No
// client is restarted. Each must either continue, or get an error that reports the loss.
func TestClientsThroughRestore(t *testing.T) {
	s := newEnv(t)
	r := s.newCaseRun(t, "go")
	kept, running := r.start("gate", nil), map[string]uint64{}
	for _, language := range languages {
		running[language] = s.newCaseRun(t, language).start("beside", nil)
		r.awaitStep(running[language], "check")
	}
	must(t, s.startProcess("pull", repoRoot, "python3", repoRoot+"/examples/python/worker.py", "pull", s.Masters()[0].HTTP))
	checkTaskRuns := func(queue, kind string) {
		r.awaitState(s.newCaseRun(t, queue).start(kind, map[string]any{"argv": []string{"true"}}), taskraftv1.TaskState_SUCCEEDED)
	}
	checkTaskRuns("pull", "shout")
	var backup bytes.Buffer
	must(t, s.client.SaveSnapshot(r.ctx, "", 0, &backup))

	// The following task and clients start after the backup, so it does not contain them.
	lost := r.start("gate", nil)
	must(t, s.startProcess("producer.py", repoRoot, sdkPython, "-B", "testdata/producer.py", fmt.Sprint(kept)))
	must(t, s.startProcess("producer.mjs", repoRoot, "node", "testdata/producer.mjs", fmt.Sprint(kept)))
	for name, args := range map[string]string{
		"push": "worker run -q push --allow-command true --push 127.0.0.1:0", "events": fmt.Sprint("events -f --since oldest --task ", lost),
		"kept": fmt.Sprint("task result ", kept), "lost": fmt.Sprint("task wait ", lost),
	} {
		must(t, s.startProcess(name, repoRoot, append([]string{s.Binary()}, strings.Fields(args)...)...))
	}
	checkTaskRuns("push", "command")
	submitted := make(chan error, 1)
	go func() { submitted <- r.submitUntilRestored() }()
	r.awaitOutput(map[string]string{"producer.py": "ready", "producer.mjs": "ready", "events": "created"})

	r.replaceMasters()
	_, err := s.client.RestoreSnapshotWith(r.ctx, bytes.NewReader(backup.Bytes()), client.RestoreOptions{Resume: true})
	must(t, err)

	must(t, <-submitted)
	checkTaskRuns("push", "command")
	checkTaskRuns("pull", "shout")
	r.signal(kept, "open", "opened")
	const outcomes = "submitted opened TASK_NOT_FOUND COMPACTED"
	r.awaitOutput(map[string]string{"producer.py": outcomes, "producer.mjs": outcomes, "events": "was restored", "kept": "opened", "lost": "no such task"})
	for language, id := range running {
		r.writeEffect(id, "answer")
		if task := r.expectDead(id, "no stock"); task.GetAttempts() < 2 {
			t.Error(invariant.Violation("S6", "%s: an attempt of the old cluster finished its task: %v", language, task))
		}
		testFanOut(s.newCaseRun(t, language), 20, 1, false) // exercises the large ids and fencing tokens after a restore
	}
}

// replaceMasters kills all masters, and starts empty ones that wait for a restore.
func (r *caseRun) replaceMasters() {
	for _, m := range r.env.Masters() {
		must(r.T, m.Kill())
	}
	for _, m := range r.env.Masters() {
		m.Args = []string{"--await-restore"}
		must(r.T, m.Reset())
		must(r.T, m.Start())
	}
}

// submitUntilRestored submits tasks from a new client continuously, until the restored cluster
// accepts one. It recognizes that cluster by its large task ids.
func (r *caseRun) submitUntilRestored() error {
	c, err := client.New(client.Config{Masters: r.env.Addrs()})
	if err != nil {
		return err
	}
	for {
		if receipt, err := c.Submit(r.ctx, client.Task{Queue: "idle", Kind: "idle"}); err != nil || receipt.ID > 1e9 {
			return errors.Join(err, c.Close())
		}
	}
}

// awaitOutput waits for a text in the output of each process. texts is keyed by process name.
func (r *caseRun) awaitOutput(texts map[string]string) {
	r.Helper()
	for name, text := range texts {
		p := r.env.processes[name]
		has := func() bool { return strings.Contains(p.LogTail(4096), text) }
		if err := localcluster.Poll(r.ctx, 20*time.Millisecond, text, func() bool { return has() || !p.Running() }); !has() {
			r.Errorf("%s did not print %q (%v):\n%s", name, text, err, p.LogTail(4096))
		}
	}
}
