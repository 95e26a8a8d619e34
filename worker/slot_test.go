package worker

import (
	"bytes"
	"cmp"
	"errors"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// slotFixture is the attemptTable of one worker in a synctest bubble. Handlers of the kind "hang"
// ignore their contexts, and return only when they receive from release.
type slotFixture struct {
	*worker
	t       *testing.T
	release chan struct{}
}

func withSlotFixture(t *testing.T, slots int, test func(*slotFixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := &slotFixture{t: t, release: make(chan struct{}), worker: &worker{log: slog.New(slog.DiscardHandler), cfg: Config{ID: "w1", MaxResult: 100}}}
		r.table = newAttemptTable(t.Context(), "w1", slots, func(a *attempt) report {
			var err error
			switch a.task.Kind {
			case "hang":
				<-r.release
			case "exit":
				<-r.release
				runtime.Goexit()
			case "unwell":
				err = Unwell(errors.New("no memory"))
			case "cannot":
				err = CannotRun(errors.New("no such program"))
			}
			return r.updateHealth(a, buildReport(a, Result{}, err, 100))
		})
		r.table.log = r.log
		defer r.table.close(true)
		defer close(r.release)
		test(r)
	})
}

// assign assigns a task to the worker. Its fence is its id plus 100.
func (r *slotFixture) assign(id uint64, kind string, timeout time.Duration, broadcast uint64) {
	r.table.applyMessage(&taskraftv1.MasterMessage{Assignments: []*taskraftv1.Assignment{{
		Task: id, Fence: id + 100, Kind: kind, Attempt: 1, Timeout: durationpb.New(timeout), Broadcast: broadcast,
	}}}, nil)
	synctest.Wait()
}

// wantReports checks the reports since the previous call, and acknowledges them.
func (r *slotFixture) wantReports(want ...sentReport) {
	r.t.Helper()
	synctest.Wait()
	m, replies := &taskraftv1.WorkerMessage{}, &taskraftv1.MasterMessage{}
	for _, a := range r.table.swapOutbox(nil) {
		switch {
		case a.complete != nil:
			m.Completions = append(m.Completions, a.complete)
		case a.fail != nil:
			m.Failures = append(m.Failures, a.fail)
		default:
			m.Releases = append(m.Releases, a.release)
		}
		replies.Outcomes = append(replies.Outcomes, &taskraftv1.OutcomeReply{Fence: a.task.Fence})
	}
	r.table.applyMessage(replies, nil)
	got := reportsIn(m)
	slices.SortFunc(got, func(a, b sentReport) int { return cmp.Compare(a.Task, b.Task) })
	if diff := gocmp.Diff(want, got); diff != "" {
		r.t.Fatal(diff)
	}
}

// An assignment that finds no free slot is released before it times out. The slot is usable again
// once the hung handler has returned.
func TestHungHandlerOccupiesItsSlot(t *testing.T) {
	for _, tt := range []struct {
		name     string
		kind     string
		limit    time.Duration
		wait     time.Duration // how long an assignment waits for a slot
		returned sentReport
	}{
		{"long limit", "hang", time.Minute, slotWaitTimeout, sentReport{Task: 1, Verb: VerbComplete}},
		{"short limit", "hang", 200 * time.Millisecond, 50 * time.Millisecond, sentReport{Task: 1, Verb: VerbComplete}},
		{"goexit", "exit", time.Minute, slotWaitTimeout, sentReport{Task: 1, Verb: VerbFail, Text: "the handler exited its goroutine"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withSlotFixture(t, 1, func(r *slotFixture) {
				r.assign(1, tt.kind, time.Hour, 0)
				r.table.abort(101, ErrTimedOut)
				r.table.abort(101, ErrTimedOut) // the masters repeat aborts
				time.Sleep(stuckThreshold - 1)
				if got := r.table.stuckFences(); len(got) != 0 {
					t.Errorf("stuck too early: %v", got)
				}
				time.Sleep(time.Nanosecond)
				synctest.Wait()
				if got := r.table.stuckFences(); !slices.Equal(got, []uint64{101}) {
					t.Errorf("stuck: %v", got)
				}
				r.assign(2, "", tt.limit, 0)
				time.Sleep(tt.wait - 1)
				r.wantReports()
				time.Sleep(time.Nanosecond)
				r.wantReports(sentReport{Task: 2, Verb: VerbRelease})
				r.assign(3, "", time.Minute, 0) // waits until there is a slot
				r.release <- struct{}{}
				r.wantReports(tt.returned, sentReport{Task: 3, Verb: VerbComplete})
				if got := r.table.stuckFences(); len(got) != 0 {
					t.Errorf("stuck after its return: %v", got)
				}
				time.Sleep(time.Minute)
				r.wantReports()
			})
		})
	}
}

// A handler that does not return is logged once, and so is its return.
func TestHungHandlerIsLogged(t *testing.T) {
	withSlotFixture(t, 2, func(r *slotFixture) {
		var out bytes.Buffer
		r.table.log = slog.New(slog.NewTextHandler(&out, nil))
		r.assign(1, "hang", time.Hour, 0)
		r.assign(2, "hang", time.Hour, 0)
		r.table.abort(101, ErrTimedOut)
		r.table.abort(102, ErrTimedOut)
		time.Sleep(2 * stuckThreshold)
		r.release <- struct{}{} // one handler returns before it would be logged
		time.Sleep(time.Minute)
		r.release <- struct{}{}
		synctest.Wait()
		lines := strings.Split(strings.TrimSpace(out.String()), "\n")
		lines = slices.DeleteFunc(lines, func(line string) bool { return strings.Contains(line, "task failed") })
		if len(lines) != 2 || !strings.Contains(lines[0], "attempt=1 kind=hang dur=10s") || !strings.Contains(lines[1], "dur=1m2s") {
			t.Errorf("logged\n%s", out.String())
		}
	})
}

// A hung broadcast handler does not block later broadcasts, which still run one at a time.
// Broadcasts occupy none of the regular slots.
func TestHungBroadcast(t *testing.T) {
	withSlotFixture(t, 1, func(r *slotFixture) {
		for id := range uint64(3) {
			r.assign(id, "hang", time.Hour, 7)
			r.table.abort(id+100, ErrTimedOut)
			time.Sleep(stuckThreshold)
		}
		r.assign(3, "hang", time.Minute, 8)
		r.assign(4, "", time.Minute, 9) // has to wait
		r.assign(5, "", time.Minute, 0)
		time.Sleep(slotWaitTimeout)
		r.wantReports(sentReport{Task: 4, Verb: VerbRelease}, sentReport{Task: 5, Verb: VerbComplete})
		if got := r.table.stuckFences(); len(got) != 0 {
			t.Errorf("stuck: %v", got)
		}
		for range 4 {
			r.release <- struct{}{}
		}
		r.wantReports(sentReport{Task: 0, Verb: VerbComplete}, sentReport{Task: 1, Verb: VerbComplete}, sentReport{Task: 2, Verb: VerbComplete}, sentReport{Task: 3, Verb: VerbComplete})
		if r.table.broadcastPool.slots != 1 || r.table.broadcastPool.goroutines > 1 {
			t.Errorf("%d goroutines for %d slots", r.table.broadcastPool.goroutines, r.table.broadcastPool.slots)
		}
	})
}

// An assignment that arrives after its timeout is released, because its handler would have no time
// to run.
func TestExpiredAssignmentIsReleased(t *testing.T) {
	withSlotFixture(t, 1, func(r *slotFixture) {
		r.assign(1, "", 0, 0)
		r.assign(2, "", -time.Second, 0)
		r.wantReports(sentReport{Task: 1, Verb: VerbRelease}, sentReport{Task: 2, Verb: VerbRelease})
	})
}

// A handler that returns soon after an abort is not reported as stuck.
func TestStoppedHandlerIsNotStuck(t *testing.T) {
	withSlotFixture(t, 1, func(r *slotFixture) {
		r.assign(1, "hang", time.Minute, 0)
		before := r.table.slotState()
		r.table.abort(101, ErrCancelled)
		time.Sleep(stuckThreshold / 2)
		r.release <- struct{}{}
		time.Sleep(time.Minute)
		r.wantReports(sentReport{Task: 1, Verb: VerbComplete})
		if after := r.table.slotState(); after != before {
			t.Errorf("the state of the slots went from %+v to %+v", before, after)
		}
	})
}

// A slot that is marked as stuck just after its handler has returned does not stay stuck.
func TestSlotMarkedStuckWhileItsHandlerReturns(t *testing.T) {
	withSlotFixture(t, 1, func(r *slotFixture) {
		r.assign(1, "hang", time.Minute, 0)
		r.table.mu.Lock() // as checkStuck does
		a := r.table.held[101]
		returned := a.ctx.Done()
		r.release <- struct{}{}
		<-returned
		r.table.markStuck(a, time.Now())
		r.table.mu.Unlock()
		r.wantReports(sentReport{Task: 1, Verb: VerbComplete})
		if got := r.table.stuckFences(); len(got) != 0 {
			t.Errorf("stuck after its return: %v", got)
		}
	})
}

// The pauses of an unwell worker grow while it stays unwell, and shrink after successes. During a
// pause it runs nothing, and releases assignments after a delay.
func TestUnwellWorkerPauses(t *testing.T) {
	withSlotFixture(t, 2, func(r *slotFixture) {
		id := uint64(0)
		pause := func(want time.Duration) {
			t.Helper()
			id++
			r.assign(id, "unwell", time.Minute, 0)
			r.wantReports(sentReport{Task: id, Verb: VerbRelease, Text: "no memory", Hints: "UNWELL"})
			if !r.table.slotState().unavailable {
				t.Fatal("it takes tasks")
			}
			began := time.Now()
			id++
			r.assign(id, "", time.Minute, 0)
			r.wantReports()
			time.Sleep(slotWaitTimeout)
			r.wantReports(sentReport{Task: id, Verb: VerbRelease})
			for r.table.slotState().unavailable {
				time.Sleep(10 * time.Millisecond)
			}
			if got := time.Since(began); got < want*3/4 || got > want*5/4+10*time.Millisecond {
				t.Errorf("it paused for %v, want about %v", got, want)
			}
		}
		for _, seconds := range []time.Duration{1, 2, 4, 8, 16, 32, 60, 60} {
			pause(seconds * time.Second)
		}
		for range 3 {
			id++
			r.assign(id, "", time.Minute, 0)
			r.wantReports(sentReport{Task: id, Verb: VerbComplete})
		}
		pause(7500 * time.Millisecond)
		for range 9 {
			id++
			r.assign(id, "", time.Minute, 0)
			r.wantReports(sentReport{Task: id, Verb: VerbComplete})
		}
		pause(time.Second)
	})
}
