package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// ledgerEntry is one line of the ledger of examples/order. It records one side effect.
type ledgerEntry struct {
	task, fence uint64
	key, action string
}

func readLedger(t *testing.T, file string) (entries []ledgerEntry) {
	t.Helper()
	data, err := os.ReadFile(file)
	must(t, err)
	for line := range strings.Lines(string(data)) {
		f := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		if len(f) != 4 {
			t.Fatalf("a line of the ledger is %q", line)
		}
		task, err := strconv.ParseUint(f[0], 10, 64)
		must(t, err)
		fence, err := strconv.ParseUint(f[1], 10, 64)
		must(t, err)
		entries = append(entries, ledgerEntry{task, fence, f[2], f[3]})
	}
	return entries
}

// orderWorkers runs the workers of examples/order as separate processes, so that a test can kill
// them.
type orderWorkers struct {
	t       *testing.T
	program string
	ledger  string
	masters string
	workers []*localcluster.Process
}

func newOrderWorkers(t *testing.T, c *localcluster.Cluster) *orderWorkers {
	t.Helper()
	dir, err := os.MkdirTemp(scratchDir, "order-")
	must(t, err)
	s := &orderWorkers{t: t, program: filepath.Join(dir, "order"), ledger: filepath.Join(dir, "ledger.tsv"), masters: strings.Join(c.Addrs(), ",")}
	must(t, goBuild(t.Context(), "./examples/order", s.program))
	return s
}

// start starts worker i, which may replace a killed worker.
func (s *orderWorkers) start(i, slots int) {
	s.t.Helper()
	p, err := localcluster.Start(localcluster.Spec{
		Name: fmt.Sprint("shop", i), Path: s.program, Log: s.ledger + fmt.Sprint(".log", i),
		Args: []string{"-masters", s.masters, "-ledger", s.ledger, "-id", fmt.Sprint("shop", i), "-slots", strconv.Itoa(slots)},
	})
	must(s.t, err)
	if i == len(s.workers) {
		s.workers = append(s.workers, p)
	} else {
		s.workers[i] = p
	}
	s.t.Cleanup(func() { _ = p.Kill() })
}

// checkSteps compares the ledger with the tasks' steps (S23). No step may run again after it was
// recorded, and every side effect must have a recorded step. It returns the number of distinct
// steps, and the number of repeated executions.
func (s *orderWorkers) checkSteps(ctx context.Context, cl *client.Client, ids []uint64) (done, repeated int) {
	s.t.Helper()
	recorded := make(map[string]uint64) // maps a step's key to the fencing token of the attempt that recorded it
	for _, id := range ids {
		task, err := cl.Get(ctx, id)
		must(s.t, err)
		if task.GetState() != taskraftv1.TaskState_SUCCEEDED {
			s.t.Fatalf("order %d is %v: %s", id, task.GetState(), task.GetError())
		}
		keyPrefix := strconv.FormatUint(id, 10) + "-" + strconv.FormatInt(task.GetSubmitTime().AsTime().UnixNano(), 36) + "/"
		for _, step := range task.GetSteps() {
			if step.GetKind() == taskraftv1.StepKind_STEP_RUN {
				recorded[keyPrefix+step.GetName()] = step.GetFence()
			}
		}
	}
	seen := make(map[string]bool)
	for _, a := range readLedger(s.t, s.ledger) {
		fence, ok := recorded[a.key]
		if !ok || a.fence > fence {
			s.t.Error(invariant.Violation("S23", "order %d was %s under fence %d, and recorded under %d", a.task, a.action, a.fence, fence))
		}
		if seen[a.key] {
			repeated++
		}
		seen[a.key] = true
	}
	if len(seen) != len(recorded) {
		s.t.Error(invariant.Violation("S23", "%d steps are recorded, and %d in the ledger", len(recorded), len(seen)))
	}
	return len(seen), repeated
}

// TestOrderKilledAtEveryStep kills the worker immediately after each step's side effect, whether or
// not the step has been recorded by then.
func TestOrderKilledAtEveryStep(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	s := newOrderWorkers(t, c)
	s.start(0, 1)
	ctx := withTimeout(t, 2*time.Minute)
	r, err := cl.Submit(ctx, client.Task{Queue: "orders", Kind: "order", Payload: []byte(`{"Item": "tea"}`), ContentType: "application/json"})
	must(t, err)
	must(t, cl.Signal(ctx, r.ID, "approve", map[string]string{"By": "ada"}))
	for _, action := range []string{"paid", "packed", "shipped", "written to"} {
		must(t, localcluster.Poll(ctx, time.Millisecond, action, func() bool {
			data, err := os.ReadFile(s.ledger)
			return err == nil && strings.Contains(string(data), "\t"+action+"\n")
		}))
		must(t, s.workers[0].Kill())
		s.start(0, 1)
	}
	task, err := cl.Wait(ctx, r.ID)
	must(t, err)
	var parcel struct{ Number, ApprovedBy string }
	if err := json.Unmarshal(task.GetResult(), &parcel); err != nil || parcel.ApprovedBy != "ada" || !strings.HasSuffix(parcel.Number, "/ship") {
		t.Errorf("got %s, %v", task.GetResult(), err)
	}
	done, repeated := s.checkSteps(ctx, cl, []uint64{r.ID})
	if done != 4 {
		t.Error(invariant.Violation("S23", "%d steps were done, want 4", done))
	}
	t.Logf("4 steps, of which %d were done again since the kill came before the record", repeated)
}

// TestStepsThroughKills runs many orders concurrently. For the first six seconds, a worker or the
// leader is killed every second.
func TestStepsThroughKills(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	s := newOrderWorkers(t, c)
	const orders, workers = 200, 3
	for i := range workers {
		s.start(i, 20)
	}
	ctx := withTimeout(t, 4*time.Minute)
	ids := make([]uint64, orders)
	for i := range ids {
		r, err := cl.Submit(ctx, client.Task{Queue: "orders", Kind: "order", Payload: []byte(`{"Item": "tea"}`), ContentType: "application/json"})
		must(t, err)
		ids[i] = r.ID
	}
	countUnfinished := func() int {
		n := 0
		for task, err := range cl.List(ctx, "queue=orders", client.WithLinearizable()) {
			must(t, err)
			if task.GetFinishTime() == nil {
				n++
			}
		}
		return n
	}
	for round := 0; countUnfinished() > 0; round++ {
		for _, id := range ids[min(round*40, orders):min(round*40+40, orders)] { // some orders are already waiting for the signal, and others are not yet
			must(t, cl.Signal(ctx, id, "approve", map[string]string{"By": "ada"}))
		}
		if round < 6 {
			if round%3 == 2 {
				leader, err := c.Leader(ctx)
				must(t, err)
				must(t, leader.Kill())
				must(t, leader.Start())
			} else {
				must(t, s.workers[round%workers].Kill())
				s.start(round%workers, 20)
			}
		}
		sleepFor(t, time.Second)
	}
	done, repeated := s.checkSteps(ctx, cl, ids)
	if done != orders*4 {
		t.Error(invariant.Violation("S23", "%d steps were done, want %d", done, orders*4))
	}
	t.Logf("%d steps of %d orders, %d of them done again since a kill came before the record", done, orders, repeated)
}
