package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker"
)

// TestBatchIsAtomicAcrossLeaderKills abandons one batch of 10,000 tasks while it is being staged,
// and kills the leader while a second one is being staged. The client resumes the second batch,
// which must be complete, while no task of the first may exist. The batch then runs through another
// kill, and some of its tasks die and are retried. Each follow-up must be submitted exactly once.
func TestBatchIsAtomicAcrossLeaderKills(t *testing.T) {
	const n = 10_000
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	ctx := withTimeout(t, 3*time.Minute)
	b := client.Batch{Name: "whole", FollowUp: []client.Task{{Queue: "after", Kind: "report"}}, OnSuccess: []client.Task{{Queue: "after", Kind: "cheers"}}}
	for i := range n {
		b.Tasks = append(b.Tasks, client.Task{Queue: "bulk", Kind: "step", Payload: fmt.Appendf(make([]byte, 0, 1100), "%01000d", i), MaxAttempts: 1})
	}
	abandonedCtx, abandon := context.WithCancel(ctx)
	abandonedErr := make(chan error, 1)
	go func() {
		_, err := newClient(t, c.Addrs()).SubmitBatch(abandonedCtx, client.Batch{Name: "left", Tasks: b.Tasks})
		abandonedErr <- err
	}()
	staged := func(name string) uint64 {
		for x, err := range cl.Batches(ctx) {
			must(t, err)
			if x.GetName() == name && x.GetState() == taskraftv1.BatchState_BATCH_STAGING {
				return x.GetTotal()
			}
		}
		return 0
	}
	must(t, localcluster.Poll(ctx, time.Millisecond, "the batch to leave is staged in part", func() bool { return staged("left") > 0 }))
	abandon()
	if err := <-abandonedErr; err == nil {
		t.Error("the batch to leave was submitted before it could be left")
	}
	type submitResult struct {
		r   client.BatchReceipt
		err error
	}
	got := make(chan submitResult, 1)
	go func() {
		r, err := cl.SubmitBatch(ctx, b)
		got <- submitResult{r, err}
	}()
	must(t, localcluster.Poll(ctx, time.Millisecond, "the batch is staged in part", func() bool { return staged("whole") > 0 }))
	leader, err := c.Leader(ctx)
	must(t, err)
	must(t, leader.Kill())
	a := <-got
	must(t, a.err)
	must(t, leader.Start())
	if a.r.Total != n || a.r.Existing {
		t.Errorf("receipt %+v", a.r)
	}
	last, err := cl.Get(ctx, a.r.First+n-1)
	must(t, err)
	if want := fmt.Sprintf("%01000d", n-1); string(last.GetSpec().GetPayload()) != want || last.GetBatch() != a.r.ID {
		t.Errorf("the last task is %v", last)
	}
	total := 0
	for task, err := range cl.List(ctx, "", client.WithLinearizable()) {
		must(t, err)
		if task.GetBatch() != a.r.ID {
			t.Error(invariant.Violation("S16", "task %d is of batch %d, want none but %d", task.GetId(), task.GetBatch(), a.r.ID))
		}
		total++
	}
	if total != n {
		t.Error(invariant.Violation("S1", "%d tasks are listed, want %d", total, n))
	}
	runBatchThroughLeaderKill(t, c, cl, a.r)
	checkFollowUpsSubmittedOnce(t, c, cl)
}

// runBatchThroughLeaderKill runs the batch with a handler that fails 100 tasks once, so that they
// die, and kills the leader partway through. It then retries the dead tasks in bulk, and checks
// that the whole batch succeeds.
func runBatchThroughLeaderKill(t *testing.T, c *localcluster.Cluster, cl *client.Client, r client.BatchReceipt) {
	ctx := withTimeout(t, 2*time.Minute)
	workerCtx, stop := context.WithCancel(ctx)
	workerDone := make(chan error, 1)
	var failed sync.Map // ids of the tasks that have run before
	go func() {
		workerDone <- worker.Run(workerCtx, worker.Config{
			Masters: c.Addrs(), ID: "stepper", Slots: 64, Queues: []worker.Queue{{Name: "bulk"}},
			Handlers: map[string]worker.Handler{"step": func(_ context.Context, task *worker.Task) (worker.Result, error) {
				if _, again := failed.LoadOrStore(task.ID, true); !again && bytes.HasSuffix(task.Payload, []byte("42")) {
					return worker.Result{}, fmt.Errorf("row %d is locked by 'job %d'", task.ID, task.Fence)
				}
				return worker.Result{}, nil
			}},
		})
	}()
	must(t, localcluster.Poll(ctx, 5*time.Millisecond, "a part of the batch succeeds", func() bool {
		b, err := cl.Batch(ctx, r.ID, client.WithStale())
		return err == nil && b.GetSucceeded() > 1000
	}))
	leader, err := c.Leader(ctx)
	must(t, err)
	must(t, leader.Kill())
	b, err := cl.WaitBatch(ctx, r.ID)
	must(t, err)
	must(t, leader.Start())
	if b.GetSucceeded() != r.Total-100 || b.GetDead() != 100 {
		t.Errorf("the batch ended as %v", b)
	}
	var groups []*taskraftv1.DeadGroup
	for g, err := range cl.DeadGroups(ctx, client.DeadFilter{Queue: "bulk"}, client.WithLinearizable()) {
		must(t, err)
		groups = append(groups, g)
	}
	if len(groups) != 1 || groups[0].GetCount() != 100 || groups[0].GetError() != "row # is locked by #" {
		t.Fatalf("dead groups %v", groups)
	}
	retried, err := cl.RetryDead(ctx, client.DeadFilter{Group: groups[0].GetId()})
	must(t, err)
	if b, err = cl.WaitBatch(ctx, r.ID); err != nil || retried != 100 || b.GetSucceeded() != r.Total {
		t.Errorf("after a retry of %d: %v, %v", retried, b, err)
	}
	stop()
	if err := <-workerDone; err != nil && workerCtx.Err() == nil {
		t.Error(err)
	}
}

// checkFollowUpsSubmittedOnce checks that each follow-up of the batch was submitted exactly once,
// and that all masters have the same state.
func checkFollowUpsSubmittedOnce(t *testing.T, c *localcluster.Cluster, cl *client.Client) {
	t.Helper()
	var kinds []string
	for task, err := range cl.List(withTimeout(t, time.Minute), "queue=after", client.WithLinearizable()) {
		must(t, err)
		kinds = append(kinds, task.GetSpec().GetKind())
	}
	slices.Sort(kinds)
	if got := strings.Join(kinds, " "); got != "cheers report" {
		t.Error(invariant.Violation("S16", "submitted with the batch's end: %q, want each once", got))
	}
	if _, _, err := c.Digest(withTimeout(t, time.Minute)); err != nil {
		t.Error(invariant.Violation("C1", "the masters' tables: %v", err))
	}
}

// TestWordcount runs the map-reduce example examples/wordcount on the repository's Markdown files,
// kills the leader during the run, and compares the output with that of countWords.
func TestWordcount(t *testing.T) {
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	program := filepath.Join(scratchDir, "wordcount")
	must(t, goBuild(t.Context(), "./examples/wordcount", program))
	files, err := filepath.Glob(filepath.Join(repoRoot, "*.md"))
	must(t, err)
	more, err := filepath.Glob(filepath.Join(repoRoot, "docs", "*", "*.md"))
	must(t, err)
	files = append(files, more...)
	ctx := withTimeout(t, 2*time.Minute)
	cmd := exec.CommandContext(ctx, program, append([]string{"-masters", strings.Join(c.Addrs(), ","), "-slow", "100ms", "-top", "50"}, files...)...)
	var out, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &stderr
	must(t, cmd.Start())
	must(t, localcluster.Poll(ctx, 5*time.Millisecond, "some map tasks succeed", func() bool {
		b, err := cl.Batch(ctx, 1, client.WithStale())
		return err == nil && b.GetSucceeded() >= 5
	}))
	leader, err := c.Leader(ctx)
	must(t, err)
	must(t, leader.Kill())
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%v\n%s", err, stderr.String())
	}
	if want := countWords(t, files, 50); out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", out.String(), want)
	}
	b, err := cl.Batch(ctx, 1)
	must(t, err)
	if b.GetTotal() != 21 || b.GetSucceeded() != 21 {
		t.Errorf("the batch is %v", b)
	}
}

// countWords returns the expected output of examples/wordcount: the top most frequent words in
// files, with their counts.
func countWords(t *testing.T, files []string, top int) string {
	t.Helper()
	counts := make(map[string]int)
	for _, name := range files {
		text, err := os.ReadFile(name)
		must(t, err)
		for _, w := range strings.FieldsFunc(string(text), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }) {
			counts[strings.ToLower(w)]++
		}
	}
	var words []string
	for w := range counts {
		words = append(words, w)
	}
	slices.SortFunc(words, func(a, b string) int {
		if counts[a] != counts[b] {
			return counts[b] - counts[a]
		}
		return strings.Compare(a, b)
	})
	var b strings.Builder
	for _, w := range words[:top] {
		fmt.Fprintf(&b, "%7d %s\n", counts[w], w)
	}
	return b.String()
}
