package worker

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// hangingHandler returns a handler that ignores its context, and blocks until it receives from
// release.
func hangingHandler(begun chan<- struct{}, release <-chan struct{}) Handler {
	return func(context.Context, *Task) (Result, error) {
		begun <- struct{}{}
		<-release
		return Result{}, nil
	}
}

// A stuck slot is reported when it becomes stuck, with the next attach, and when it
// is free again.
func TestStuckSlotsAreReported(t *testing.T) {
	ms := newFakeMasters(t, 1)
	begun, release := make(chan struct{}, 1), make(chan struct{})
	r := startWorker(t, ms, Config{Slots: 1, Default: hangingHandler(begun, release)})
	sv := ms.accept()
	sv.assign("", 1)
	<-begun
	sv.send(&taskraftv1.MasterMessage{Aborts: []*taskraftv1.Abort{{Task: 1, Fence: 101, Reason: "timed_out"}}})
	if m := sv.recv(); !slices.Equal(m.GetStuck().GetFences(), []uint64{101}) {
		t.Fatalf("sent %v, want the stuck slot", m)
	}
	sv.breakStream(errUnavailable)
	sv = ms.accept()
	if got := sv.attach.GetStuck(); !slices.Equal(got, []uint64{101}) {
		t.Fatalf("attached with the stuck slots %v", got)
	}
	close(release)
	m := sv.recv()
	if m.GetStuck() == nil || len(m.GetStuck().GetFences()) != 0 {
		t.Fatalf("sent %v, want no stuck slot", m)
	}
	if len(reportsIn(m)) == 0 {
		sv.collectReports(1)
	}
	sv.sendOutcomes(taskraftv1.Outcome_STALE_TIMED_OUT, 1)
	r.stopCleanly(sv)
}

// A drain does not wait for the handler of an aborted attempt, whose result would be rejected.
func TestStuckHandlerDoesNotDelayDrain(t *testing.T) {
	ms := newFakeMasters(t, 1)
	begun, release := make(chan struct{}, 1), make(chan struct{})
	r := startWorker(t, ms, Config{DrainTimeout: time.Hour, StopGrace: time.Millisecond, Default: hangingHandler(begun, release)})
	sv := ms.accept()
	sv.assign("", 1)
	<-begun
	r.stop()
	sv.send(&taskraftv1.MasterMessage{Aborts: []*taskraftv1.Abort{{Task: 1, Fence: 101, Reason: "cancelled"}}})
	if err := r.awaitExit(); err != nil {
		t.Fatal(err)
	}
	close(release)
	sv.collectReports(1)
	sv.sendOutcomes(taskraftv1.Outcome_TASK_CANCELLED, 1)
	sv.awaitGoodbye()
}

// An unwell worker announces that it takes no more tasks before it releases the task, and attaches
// again after its pause. Its running handlers continue.
func TestUnwellWorkerAttachesAgain(t *testing.T) {
	ms := newFakeMasters(t, 1)
	begun, release := make(chan struct{}, 1), make(chan struct{})
	r := startWorker(t, ms, Config{Handlers: map[string]Handler{
		"hangs":  hangingHandler(begun, release),
		"unwell": func(context.Context, *Task) (Result, error) { return Result{}, Unwell(errors.New("no memory")) },
	}})
	sv := ms.accept()
	sv.assign("hangs", 1)
	<-begun
	sv.assign("unwell", 2)
	if m := sv.recv(); !m.GetDraining() || len(reportsIn(m)) != 0 {
		t.Fatalf("sent %v first, want that it drains", m)
	}
	if diff := cmp.Diff([]sentReport{{2, VerbRelease, "no memory", "UNWELL"}}, sv.collectReports(1)); diff != "" {
		t.Fatal(diff)
	}
	sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, 2)
	sv = ms.accept()
	if got := sv.attach.GetHeld(); !slices.Equal(got, []uint64{101}) {
		t.Fatalf("attached with %v", got)
	}
	close(release)
	if diff := cmp.Diff([]sentReport{{Task: 1, Verb: VerbComplete}}, sv.collectReports(1)); diff != "" {
		t.Fatal(diff)
	}
	sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, 1)
	r.stopCleanly(sv)
}

// A draining worker announces that first on every new stream. It delivers finished results, however
// often it is told to stop.
func TestDrainOverSeveralStreams(t *testing.T) {
	ms := newFakeMasters(t, 1)
	begun, release := make(chan struct{}, 1), make(chan struct{})
	r := startWorker(t, ms, Config{Default: hangingHandler(begun, release)})
	sv := ms.accept()
	sv.assign("", 1)
	<-begun
	r.stop()
	if m := sv.recv(); !m.GetDraining() {
		t.Fatalf("sent %v, want that it drains", m)
	}
	ms.Masters[0].Kill()
	close(release)
	r.stop()
	ms.Masters[0].Start()
	sv = ms.accept()
	<-sv.in // the promise of acknowledgements
	if m := <-sv.in; !m.GetDraining() {
		t.Fatalf("sent %v first, want that it drains", m)
	}
	if diff := cmp.Diff([]sentReport{{Task: 1, Verb: VerbComplete}}, sv.collectReports(1)); diff != "" {
		t.Fatal(diff)
	}
	sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, 1)
	sv.awaitGoodbye()
	if err := r.awaitExit(); err != nil {
		t.Fatal(err)
	}
}

// A push worker makes the leader call Describe again when its stuck slots change, and when it takes
// tasks again after a pause.
func TestPushWorkerIsDescribedAgain(t *testing.T) {
	begun, release := make(chan struct{}, 1), make(chan struct{})
	hang := hangingHandler(begun, release)
	r, ld := startPushWorker(t, Config{Default: func(ctx context.Context, task *Task) (Result, error) {
		if task.ID == 2 {
			return Result{}, Unwell(errors.New("no memory"))
		}
		return hang(ctx, task)
	}})
	again := func() *taskraftv1.Attach {
		t.Helper()
		for {
			_, err := ld.Check(t.Context(), &taskraftv1.CheckRequest{Caller: ld.from, BootId: ld.bootID, Wait: durationpb.New(testTimeout)})
			if status.Code(err) == codes.Aborted {
				return ld.describe()
			} else if err != nil {
				t.Fatal(err)
			}
		}
	}
	done := make(chan error, 1)
	go func() {
		_, err := ld.doTask(t.Context(), 101)
		done <- err
	}()
	<-begun
	_, err := ld.StopTask(t.Context(), &taskraftv1.StopTaskRequest{Caller: ld.from, BootId: ld.bootID, Abort: &taskraftv1.Abort{Task: 1, Fence: 101, Reason: "timed_out"}})
	if err != nil {
		t.Fatal(err)
	}
	if got := again().GetStuck(); !slices.Equal(got, []uint64{101}) {
		t.Errorf("stuck: %v", got)
	}
	resp, err := ld.doTask(t.Context(), 102)
	if err != nil || resp.GetRelease().GetReason() != taskraftv1.HandbackReason_UNWELL {
		t.Errorf("got %v, %v", resp, err)
	}
	if !ld.check().GetDraining() {
		t.Error("it takes tasks while it is unwell")
	}
	again()
	close(release)
	if got := again().GetStuck(); len(got) != 0 {
		t.Errorf("stuck after the return: %v", got)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
	ld.check(&taskraftv1.OutcomeReply{Task: 1, Fence: 101}, &taskraftv1.OutcomeReply{Task: 2, Fence: 102})
	stopPushWorker(r, ld)
}
