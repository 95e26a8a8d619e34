package worker

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

var errUnavailable = status.Error(codes.Unavailable, "connection reset")

// The outcome is lost with the stream: the next attach lists the fence, the result
// is offered again, and the handler runs once.
func TestReportIsResentAfterLostOutcome(t *testing.T) {
	ms := newFakeMasters(t, 2)
	var ran atomic.Int32
	r := startWorker(t, ms, Config{Default: func(ctx context.Context, task *Task) (Result, error) {
		ran.Add(1)
		return echoHandler(ctx, task)
	}})
	sv := ms.accept()
	sv.assign("", 1, 2)
	want := sv.collectReports(2)
	sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, 2)
	r.wantSettled(Settled{Task: 2, Fence: 102, Attempt: 1, Queue: "q", Verb: VerbComplete, Outcome: taskraftv1.Outcome_ACCEPTED})
	ms.Lead(ms.Masters[1])

	sv = ms.accept()
	if sv.master != ms.Masters[1] || !slices.Equal(sv.attach.GetHeld(), []uint64{101}) {
		t.Fatalf("attached at %s with %v", sv.master.Name, sv.attach.GetHeld())
	}
	sv.assign("", 1) // a master repeats it when a reply may have been lost; the worker ignores it
	if diff := cmp.Diff(want[:1], sv.collectReports(1)); diff != "" {
		t.Fatal(diff)
	}
	sv.send(&taskraftv1.MasterMessage{Aborts: []*taskraftv1.Abort{{Task: 1, Fence: 101, Reason: "lost"}}})
	sv.sendOutcomes(taskraftv1.Outcome_DUPLICATE, 1)
	r.wantSettled(Settled{Task: 1, Fence: 101, Attempt: 1, Queue: "q", Verb: VerbComplete, Outcome: taskraftv1.Outcome_DUPLICATE})
	if n := ran.Load(); n != 2 {
		t.Fatalf("handlers ran %d times, want 2", n)
	}
	r.stopCleanly(sv)
}

// H10: handlers go on while no master answers, and their results wait.
func TestHandlersContinueWithoutMaster(t *testing.T) {
	ms := newFakeMasters(t, 1)
	begun, release := make(chan struct{}), make(chan struct{})
	r := startWorker(t, ms, Config{Default: func(ctx context.Context, task *Task) (Result, error) {
		close(begun)
		select {
		case <-release:
			return echoHandler(ctx, task)
		case <-ctx.Done():
			return Result{}, context.Cause(ctx)
		}
	}})
	sv := ms.accept()
	sv.assign("", 1)
	<-begun
	ms.Masters[0].Kill()
	close(release)
	ms.Masters[0].Start()
	sv = ms.accept()
	if !slices.Equal(sv.attach.GetHeld(), []uint64{101}) {
		t.Fatalf("attached with %v", sv.attach.GetHeld())
	}
	if diff := cmp.Diff([]sentReport{{1, VerbComplete, "work", ""}}, sv.collectReports(1)); diff != "" {
		t.Fatal(diff)
	}
	sv.sendOutcomes(taskraftv1.Outcome_STALE_REASSIGNED, 1)
	r.wantSettled(Settled{Task: 1, Fence: 101, Attempt: 1, Queue: "q", Verb: VerbComplete, Outcome: taskraftv1.Outcome_STALE_REASSIGNED})
	r.stopCleanly(sv)
}

func TestWorkerFollowsMovedLeader(t *testing.T) {
	ms := newFakeMasters(t, 3)
	r := startWorker(t, ms, Config{Default: echoHandler})
	sv := ms.accept()
	ms.Silent.Store(true)
	ms.Lead(ms.Masters[2])
	sv.send(&taskraftv1.MasterMessage{Moved: ms.Info()})
	sv = ms.accept()
	if sv.master != ms.Masters[2] {
		t.Fatalf("attached at %s", sv.master.Name)
	}
	r.stopCleanly(sv)
}

// The leader freezes: its silence is noticed, or another leader is announced.
func TestWorkerLeavesUnresponsiveMaster(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	for _, announced := range []bool{true, false} {
		t.Run(map[bool]string{true: "announced", false: "noticed"}[announced], func(t *testing.T) {
			ms := newFakeMasters(t, 3)
			r := startWorker(t, ms, Config{Default: echoHandler})
			ms.accept()
			ms.Silent.Store(!announced)
			ms.Masters[0].Freeze()
			ms.Lead(ms.Masters[1])
			sv := ms.accept()
			if sv.master != ms.Masters[1] {
				t.Fatalf("attached at %s", sv.master.Name)
			}
			r.stopCleanly(sv)
		})
	}
}

// The messages of a deposed leader that has not noticed are ignored (S13).
func TestOlderPositionIsRejected(t *testing.T) {
	ms := newFakeMasters(t, 1)
	r := startWorker(t, ms, Config{Default: echoHandler})
	attached := func(sv *masterStream, term, index uint64) {
		pos := ms.Position(index)
		pos.Term = term
		sv.send(&taskraftv1.MasterMessage{Attached: &taskraftv1.Attached{Position: pos}})
	}
	sv := ms.nextStream()
	attached(sv, 5, 10)
	sv.breakStream(errUnavailable)
	sv = ms.nextStream()
	attached(sv, 4, 99)
	sv = ms.nextStream() // it left the older one at once
	attached(sv, 5, 10)
	r.stopCleanly(sv)
}

func TestAbort(t *testing.T) {
	for _, tt := range []struct {
		reason  string
		cause   error
		report  sentReport // of the handler that was stopped; one that lost its task did not fail
		outcome taskraftv1.Outcome
	}{
		{"timed_out", ErrTimedOut, sentReport{Task: 1, Verb: VerbFail, Text: "context canceled"}, taskraftv1.Outcome_STALE_TIMED_OUT},
		{"cancelled", ErrCancelled, sentReport{Task: 1, Verb: VerbFail, Text: "context canceled"}, taskraftv1.Outcome_TASK_CANCELLED},
		{"lost", ErrLost, sentReport{Task: 1, Verb: VerbRelease}, taskraftv1.Outcome_STALE_REASSIGNED},
	} {
		t.Run(tt.reason, func(t *testing.T) {
			ms := newFakeMasters(t, 1)
			begun := make(chan error, 2)
			r := startWorker(t, ms, Config{Slots: 1, Default: func(ctx context.Context, _ *Task) (Result, error) {
				begun <- nil
				<-ctx.Done()
				begun <- context.Cause(ctx)
				return Result{}, ctx.Err()
			}})
			sv := ms.accept()
			sv.assign("", 1, 2) // 2 waits for the only slot
			<-begun
			sv.send(&taskraftv1.MasterMessage{Aborts: []*taskraftv1.Abort{
				{Task: 2, Fence: 102, Reason: tt.reason}, {Task: 1, Fence: 101, Reason: tt.reason}, {Task: 9, Fence: 109, Reason: tt.reason},
			}})
			if cause := <-begun; !errors.Is(cause, tt.cause) {
				t.Fatalf("cause %v, want %v", cause, tt.cause)
			}
			want := []sentReport{tt.report, {Task: 2, Verb: VerbRelease}}
			if diff := cmp.Diff(want, sv.collectReports(2)); diff != "" {
				t.Fatal(diff)
			}
			sv.sendOutcomes(tt.outcome, 2, 1)
			r.wantSettled(Settled{Task: 2, Fence: 102, Attempt: 1, Queue: "q", Verb: VerbRelease, Outcome: tt.outcome})
			r.wantSettled(Settled{Task: 1, Fence: 101, Attempt: 1, Queue: "q", Verb: tt.report.Verb, Outcome: tt.outcome})
			r.stopCleanly(sv)
		})
	}
}

// Heartbeats describe what is held, and the master may ask to attach again.
func TestHeartbeats(t *testing.T) {
	ms := newFakeMasters(t, 1)
	release := make(chan struct{})
	r := startWorker(t, ms, Config{Default: func(context.Context, *Task) (Result, error) { <-release; return Result{}, nil }})
	sv := ms.nextStream()
	sv.sendAttached(20 * time.Millisecond)
	sv.assign("", 1, 2)
	want := splitmix64(101) ^ splitmix64(102)
	var seq uint64
	for m := range sv.in {
		h := m.GetHeartbeat()
		if h == nil {
			continue
		}
		if h.GetSeq() != seq+1 {
			t.Fatalf("heartbeat %d after %d", h.GetSeq(), seq)
		}
		if seq = h.GetSeq(); h.GetHeldCount() == 2 && h.GetHeldHash() == want {
			break
		}
	}
	sv.send(&taskraftv1.MasterMessage{Heartbeat: &taskraftv1.HeartbeatAck{Seq: seq, AttachAgain: true}})
	sv = ms.accept()
	if !slices.Equal(sv.attach.GetHeld(), []uint64{101, 102}) {
		t.Fatalf("attached with %v", sv.attach.GetHeld())
	}
	close(release)
	sv.collectReports(2)
	sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, 1, 2)
	r.stopCleanly(sv)
}

// The test vector of splitmix64: the masters compute the same.
func TestSplitmix64(t *testing.T) {
	for x, want := range map[uint64]uint64{0: 0xe220a8397b1dcdaf, 1: 0x910a2dec89025cc1, 1 << 40: 0} {
		if got := splitmix64(x); want != 0 && got != want {
			t.Errorf("splitmix64(%d) = %#x, want %#x", x, got, want)
		}
	}
}

// A report that the master refuses must not end every stream after this one.
func TestRejectedReportIsReplaced(t *testing.T) {
	ms := newFakeMasters(t, 1)
	r := startWorker(t, ms, Config{MaxResult: 1 << 20, Handlers: map[string]Handler{
		"small": echoHandler,
		"large": func(context.Context, *Task) (Result, error) { return Result{Data: make([]byte, 1<<19)}, nil },
	}})
	sv := ms.accept()
	sv.assign("small", 1)
	sv.collectReports(1)
	sv.assign("large", 2)
	sv.collectReports(1)
	sv.breakStream(leaderconntest.Status(codes.ResourceExhausted, reason.InvalidField, nil))
	sv = ms.accept()
	got := sv.collectReports(2)
	if got[0].Verb != VerbComplete || got[1].Verb != VerbFail || got[1].Hints != "permanent" {
		t.Fatalf("got %+v, want the large one as a failure", got)
	}
	sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, 1, 2)
	r.stopCleanly(sv)
}

// Errors that pass are no reason to end.
func TestWorkerReconnectsAfterTransientErrors(t *testing.T) {
	ms := newFakeMasters(t, 1)
	r := startWorker(t, ms, Config{Default: echoHandler})
	for _, err := range []error{
		errUnavailable,
		leaderconntest.Status(codes.Aborted, reason.StreamReplaced, nil),
		leaderconntest.Status(codes.ResourceExhausted, reason.SlowConsumer, nil),
		leaderconntest.Status(codes.FailedPrecondition, reason.NoSession, nil),
		leaderconntest.Status(codes.Internal, reason.Internal, nil),
		nil,
	} {
		ms.accept().breakStream(err)
	}
	r.stopCleanly(ms.accept())
}

// The spool is bounded: what does not fit runs again (§ H10).
func TestPendingReportsAreBounded(t *testing.T) {
	const size = 1 << 20
	result := make([]byte, size)
	tb := newAttemptTable(t.Context(), "w1", 8, func(a *attempt) report { return buildReport(a, Result{Data: result}, nil, size) })
	const tasks = maxPendingReportBytes/size + 10
	m := &taskraftv1.MasterMessage{}
	for i := range uint64(tasks) {
		m.Assignments = append(m.Assignments, &taskraftv1.Assignment{Task: i, Fence: i + 1})
	}
	tb.applyMessage(m, nil)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	tb.waitUntil(ctx, tb.isIdle)
	var kept, dropped int
	m = &taskraftv1.MasterMessage{}
	for _, a := range tb.swapOutbox(nil) {
		if a.verb() == VerbComplete {
			kept++
		} else {
			dropped++
		}
		m.Outcomes = append(m.Outcomes, &taskraftv1.OutcomeReply{Fence: a.task.Fence})
	}
	if kept >= maxPendingReportBytes/size+1 || kept < maxPendingReportBytes/size-1 || kept+dropped != tasks {
		t.Fatalf("%d results kept, %d handed back", kept, dropped)
	}
	if got := tb.applyMessage(m, nil); len(got) != tasks || tb.reportBytes != 0 || tb.heldHash != 0 || len(tb.held) != 0 {
		t.Fatalf("%d settled; left: %d bytes, hash %x, %d held", len(got), tb.reportBytes, tb.heldHash, len(tb.held))
	}
	tb.close(true)
}

// Masters die and streams break at random while thousands of tasks run: every
// task that was reported is settled once, and none runs twice.
func TestNothingIsLostOrRunTwiceOverManyStreams(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	ms := newFakeMasters(t, 1)
	var mu sync.Mutex
	ran := map[uint64]int{}
	r := startWorker(t, ms, Config{Slots: 64, Default: func(_ context.Context, task *Task) (Result, error) {
		mu.Lock()
		defer mu.Unlock()
		ran[task.ID]++
		return Result{}, nil
	}})
	const total = 3000
	// The masters' side answers no heartbeat while it waits for something else, for
	// longer than a heartbeat when the machine is busy: there are none here.
	accept := func() *masterStream {
		sv := ms.nextStream()
		sv.sendAttached(time.Hour)
		return sv
	}
	given, settled := uint64(0), map[uint64]bool{}
	sv := accept()
	for streams := 0; len(settled) < total; {
		for given < total && given < uint64(len(settled))+64 {
			given++
			sv.assign("", given)
		}
		m := sv.recv()
		if streams < 20 && len(settled) > streams*total/25 {
			streams++
			sv.breakStream(errUnavailable) // with the outcomes of m
			sv = accept()
			for _, fence := range sv.attach.GetHeld() {
				if settled[fence-100] {
					t.Fatalf("fence %d is held after its outcome", fence)
				}
			}
			lost := map[uint64]bool{}
			for id := uint64(1); id <= given; id++ {
				lost[id] = !settled[id] && !slices.Contains(sv.attach.GetHeld(), id+100)
			}
			for id := range lost {
				if lost[id] {
					sv.assign("", id) // its assignment was lost with the stream
				}
			}
			continue
		}
		for _, s := range reportsIn(m) {
			sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, s.Task)
			got := <-r.settled
			if settled[got.Task] {
				t.Fatal(invariant.Violation("S4", "task %d settled twice", got.Task))
			}
			settled[got.Task] = true
		}
	}
	for id, n := range ran {
		if n != 1 {
			t.Error(invariant.Violation("S7", "task %d ran %d times", id, n))
		}
	}
	r.stopCleanly(sv)
}
