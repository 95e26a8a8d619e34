package workflows

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The limits that the workers of a controlsEnv declare for the kind "limited".
const (
	declaredMaxRunning = 2
	declaredInterval   = time.Second / 20
)

// TestKindLimitsSurviveKills is conformance case 29.
func TestKindLimitsSurviveKills(t *testing.T) {
	s := prepareControlsEnv(t)
	s.startMasters(t, "")
	s.deploy(t, deployment{worker: "a"})
	s.deploy(t, deployment{worker: "b"})

	ids := map[string][]uint64{}
	s.forEach(t, "backlog", func(r *caseRun) {
		// The concurrency limit binds the slow tasks, and the rate limit the others.
		tasks := make([]client.Task, 60)
		for i := range tasks {
			tasks[i] = r.newTask("limited", map[string]any{"seconds": 0.3 * float64(i/10%2)})
		}
		ids[r.queue] = r.submitTogether(append(tasks, r.holdTask("", "", 0))...)
		free := r.awaitState(ids[r.queue][len(tasks)], taskraftv1.TaskState_SUCCEEDED)
		if wait := free.GetEnded()[0].GetStartTime().AsTime().Sub(free.GetSubmitTime().AsTime()); wait >= time.Duration(len(tasks))*declaredInterval {
			r.Errorf("a task of another kind has waited for %v", wait)
		}
		ids[r.queue] = ids[r.queue][:len(tasks)]
	})
	s.killLeader(t)
	s.deploy(t, deployment{worker: "a"})
	s.forEach(t, "history", func(r *caseRun) {
		var attempts []*taskraftv1.EndedAttempt
		for _, id := range ids[r.queue] {
			attempts = append(attempts, r.awaitState(id, taskraftv1.TaskState_SUCCEEDED).GetEnded()...)
		}
		r.checkDeclaredLimits(attempts)
	})
}

// checkDeclaredLimits checks the times that the masters have recorded for the attempts of a limited kind.
func (r *caseRun) checkDeclaredLimits(attempts []*taskraftv1.EndedAttempt) {
	slices.SortFunc(attempts, func(a, b *taskraftv1.EndedAttempt) int {
		return a.GetStartTime().AsTime().Compare(b.GetStartTime().AsTime())
	})
	mostRunning := 0
	for i, a := range attempts {
		start, running := a.GetStartTime().AsTime(), 1
		for _, earlier := range attempts[:i] {
			if earlier.GetEndTime().AsTime().After(start) {
				running++
			}
			if gap := start.Sub(earlier.GetStartTime().AsTime()); gap < declaredInterval {
				r.Error(invariant.Violation("S60", "attempt %d has started %v after attempt %d", a.GetFence(), gap, earlier.GetFence()))
			}
		}
		mostRunning = max(mostRunning, running)
	}
	if mostRunning != declaredMaxRunning {
		r.Error(invariant.Violation("S60", "up to %d attempts have run together, want %d", mostRunning, declaredMaxRunning))
	}
}

// TestEveryEndingCallsBack is conformance case 30.
func TestEveryEndingCallsBack(t *testing.T) {
	s := prepareControlsEnv(t)
	s.startMasters(t, "")
	s.deploy(t, deployment{worker: "a"})

	s.forEach(t, "submit", func(r *caseRun) {
		submit := func(name, fail string, change func(*client.Task)) uint64 {
			task := r.newTask("job", map[string]any{"fail": fail})
			task.RequestID, task.MaxAttempts, task.FollowUp = name, 2, []client.Task{r.newTask("ended", nil)}
			change(&task)
			return r.submit(task)
		}
		debounce := func(t *client.Task) { t.UniqueKey, t.OnExisting, t.Delay = "k", client.Replace, time.Hour }
		submit("succeeds", "", func(*client.Task) {})
		submit("retried", "transient", func(*client.Task) {})
		parent := submit("invalid", "invalid", func(*client.Task) {})
		submit("orphan", "", func(t *client.Task) { t.After = []uint64{parent} })
		submit("expires", "", func(t *client.Task) { t.Require, t.ExpiresIn = map[string]string{"no": "worker"}, time.Second })
		submit("replaced", "", debounce)
		submit("cancelled", "", debounce)
	})
	s.killLeader(t)
	s.deploy(t, deployment{worker: "a"})

	s.forEach(t, "endings", func(r *caseRun) {
		find := func(name string) *taskraftv1.Task {
			task, err := s.client.FindByRequestID(r.ctx, name, client.WithKeyScope(client.KeyScope{Queue: r.queue}))
			must(r.T, err)
			return task
		}
		_, _, err := s.client.Cancel(r.ctx, find("cancelled").GetId(), "by hand")
		must(r.T, err)
		r.expectResult(find("succeeds").GetId(), `"succeeds"`)
		for name, want := range map[string]uint32{"retried": 2, "invalid": 1} {
			if task := r.awaitState(find(name).GetId(), taskraftv1.TaskState_DEAD); task.GetFailures() != want {
				r.Errorf("%s: want %d failures: %v", name, want, task)
			}
		}

		r.awaitQueue("all callbacks", func(q *taskraftv1.Queue) bool { return q.GetScheduled()+q.GetReady()+q.GetRunning() == 0 })
		var got []string
		for callback, err := range s.client.List(r.ctx, client.TaskFilter{Queue: r.queue, Kind: "ended"}.String()) {
			must(r.T, err)
			got = append(got, string(r.awaitState(callback.GetId(), taskraftv1.TaskState_SUCCEEDED).GetResult()))
		}
		slices.Sort(got)
		want := []string{
			"cancelled CANCELLED by hand", "expires CANCELLED expired", "invalid DEAD permanent", "orphan CANCELLED parent",
			"replaced CANCELLED replaced", "retried DEAD max_attempts", "succeeds SUCCEEDED ",
		}
		if fmt.Sprint(got) != fmt.Sprintf("%q", want) {
			r.Error(invariant.Violation("S61", "the callbacks have got %s, want %q", got, want))
		}
	})
}
