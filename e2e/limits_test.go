package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TestLimitsHoldAcrossLeaderKills runs one queue with a concurrency limit of one and another with a
// rate limit, while the leader is killed repeatedly. The scripts detect violations themselves.
// Those of the first queue fail if another one holds the lock directory, and those of the second
// log their start times. This is case 18 of docs/internals/cases.md.
func TestLimitsHoldAcrossLeaderKills(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	for _, id := range []string{"w1", "w2", "w3"} {
		startWorker(t, c, id, c.Addrs(), "--queue", "one", "--queue", "slow", "--slots", "4")
	}
	cl := newClient(t, c.Addrs())
	const interval, tasks = 50 * time.Millisecond, 80
	_, err := cl.UpdateQueue(t.Context(), "one", client.QueueSettings{MaxRunning: 1})
	must(t, err)
	_, err = cl.UpdateQueue(t.Context(), "slow", client.QueueSettings{Rate: &client.RateLimit{Tokens: 1, Period: interval, Burst: 1}})
	must(t, err)
	lock := filepath.Join(c.Dir(), "lock")
	startLog := filepath.Join(c.Dir(), "begun")
	exclusiveScript := "mkdir " + lock + " && sleep 0.02 && rmdir " + lock
	logStartScript := "date +%s%N >> " + startLog
	var ids []uint64
	firstSubmit := time.Now()
	for range tasks {
		for queue, script := range map[string]string{"one": exclusiveScript, "slow": logStartScript} {
			r, err := cl.Submit(t.Context(), shellTask(t, queue, script))
			must(t, err)
			ids = append(ids, r.ID)
		}
	}
	for range 4 {
		sleepFor(t, 500*time.Millisecond)
		leader, err := c.Leader(withTimeout(t, time.Minute))
		must(t, err)
		killAndRestart(t, c, leader)
		must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), leader))
	}
	var assigned []time.Time
	for _, id := range ids {
		got, err := cl.Wait(withTimeout(t, time.Minute), id)
		must(t, err)
		if got.GetState() != taskraftv1.TaskState_SUCCEEDED {
			t.Errorf("task %d of queue %s is %v: %s %s", id, got.GetSpec().GetQueue(), got.GetState(), got.GetError(), got.GetResult())
		}
		if got.GetSpec().GetQueue() == "slow" {
			for _, attempt := range got.GetEnded() {
				assigned = append(assigned, attempt.GetStartTime().AsTime())
			}
		}
	}
	checkStartTimes(t, startLog, tasks, firstSubmit, interval)
	checkAssignmentRate(t, assigned, interval)
	must(t, c.StopWorkers())
	if _, _, err := c.Digest(withTimeout(t, time.Minute)); err != nil {
		t.Error(invariant.Violation("C1", "the masters' tables: %v", err))
	}
}

// shellTask returns a task that runs a shell script, with no retries.
func shellTask(t *testing.T, queue, script string) client.Task {
	t.Helper()
	return client.Task{
		Queue: queue, Kind: "command", ContentType: "application/json", MaxAttempts: 1,
		Payload: []byte(`{"argv": ["sh", "-c", ` + strconv.Quote(script) + `]}`),
	}
}

// checkStartTimes reads the programs' start times from file, and checks that none is earlier than
// the rate limit allows, counted from the first submit. A slow machine can only delay a start, so
// it cannot fail this check.
func checkStartTimes(t *testing.T, file string, want int, firstSubmit time.Time, interval time.Duration) {
	t.Helper()
	text, err := os.ReadFile(file)
	must(t, err)
	starts := strings.Fields(string(text))
	if len(starts) != want {
		t.Errorf("%d tasks started, want %d", len(starts), want)
	}
	slices.Sort(starts)
	for i, word := range starts {
		ns, err := strconv.ParseInt(word, 10, 64)
		must(t, err)
		if took, minElapsed := time.Unix(0, ns).Sub(firstSubmit), time.Duration(i-1)*interval; took < minElapsed {
			t.Fatalf("%d tasks started within %v, want at least %v", i+1, took, minElapsed)
		}
	}
}

// checkAssignmentRate checks the time between every pair of assignments, as recorded by the
// masters, against the rate limit. A margin of one token allows for rounding.
func checkAssignmentRate(t *testing.T, times []time.Time, interval time.Duration) {
	t.Helper()
	slices.SortFunc(times, time.Time.Compare)
	for i := range times {
		for j := i + 1; j < len(times); j++ {
			if took, minElapsed := times[j].Sub(times[i]), time.Duration(j-i-1)*interval; took < minElapsed {
				t.Fatalf("%d tasks were assigned within %v, want at least %v", j-i+1, took, minElapsed)
			}
		}
	}
}

// TestRequiredLabels checks that a task waits for a worker that has its required labels.
func TestRequiredLabels(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	startWorker(t, c, "cpu", c.Addrs(), "--queue", "q", "--slots", "8", "--label", "zone=a")
	task := shellTask(t, "q", "true")
	task.Require = map[string]string{"gpu": "a100", "zone": "a"}
	special, err := cl.Submit(t.Context(), task)
	must(t, err)
	plain, err := cl.Submit(t.Context(), shellTask(t, "q", "true"))
	must(t, err)
	_, err = cl.Wait(withTimeout(t, time.Minute), plain.ID)
	must(t, err)
	if got, err := cl.Get(t.Context(), special.ID); err != nil || got.GetState() != taskraftv1.TaskState_READY {
		t.Fatalf("without a worker for it the task is %v (%v)", got.GetState(), err)
	}
	startWorker(t, c, "gpu", c.Addrs(), "--queue", "q", "--label", "zone=a", "--label", "gpu=a100")
	got, err := cl.Wait(withTimeout(t, time.Minute), special.ID)
	must(t, err)
	if ended := got.GetEnded(); len(ended) != 1 || ended[0].GetWorkerId() != "gpu" {
		t.Errorf("the task ran at %v", ended)
	}
}

// TestUniqueKeyAcrossLeaderKills checks that, under any leader, a submit with the unique key of an
// unfinished task returns that task, and a full queue rejects other tasks immediately.
func TestUniqueKeyAcrossLeaderKills(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	one := uint64(1)
	_, err := cl.UpdateQueue(t.Context(), "reports", client.QueueSettings{MaxTasks: &one})
	must(t, err)
	task := shellTask(t, "reports", "true")
	task.UniqueKey = "daily"
	first, err := cl.Submit(t.Context(), task)
	must(t, err)
	for range 2 {
		leader, err := c.Leader(withTimeout(t, time.Minute))
		must(t, err)
		killAndRestart(t, c, leader)
		again, err := cl.Submit(withTimeout(t, time.Minute), task)
		must(t, err)
		if again.ID != first.ID || !again.Existing {
			t.Error(invariant.Violation("S20", "submitted as task %d, existing %v, want task %d", again.ID, again.Existing, first.ID))
		}
		_, err = cl.Submit(withTimeout(t, time.Minute), shellTask(t, "reports", "true"))
		if rejection, ok := errors.AsType[*client.Error](err); !ok || rejection.Reason != reason.QueueFull {
			t.Errorf("a second task in a queue of one: %v", err)
		}
		must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), leader))
	}
	startWorker(t, c, "w1", c.Addrs(), "--queue", "reports")
	_, err = cl.Wait(withTimeout(t, time.Minute), first.ID)
	must(t, err)
	next, err := cl.Submit(t.Context(), task)
	must(t, err)
	if next.ID == first.ID || next.Existing {
		t.Error(invariant.Violation("S20", "after its end the key is still taken: %+v", next))
	}
	_, err = cl.Wait(withTimeout(t, time.Minute), next.ID)
	must(t, err)
	must(t, cl.Delete(t.Context(), next.ID))
	if _, err := cl.Get(t.Context(), next.ID); err == nil {
		t.Error("a deleted task is still there")
	}
}
