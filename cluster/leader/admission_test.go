package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

func TestEveryCommandDeclaresItsClass(t *testing.T) {
	kinds := new(fsmpb.Command).ProtoReflect().Descriptor().Oneofs().ByName("kind").Fields()
	for i := range kinds.Len() {
		cmd := new(fsmpb.Command)
		cmd.ProtoReflect().Mutable(kinds.Get(i))
		if classifyDemand(cmd).class == unclassifiedWork {
			t.Errorf("%s: say in classifyDemand whether it adds tasks or bytes", kinds.Get(i).Name())
		}
	}
}

// limitedToken returns a context with a token that has used up its rate limit for ten seconds.
func (r *rig) limitedToken() context.Context {
	set := &fsmpb.SetToken{Name: "t", Rights: []string{"admin"}, Rate: 10, Secrets: []*fsmpb.TokenSecret{{Id: []byte("t"), Sum: []byte("t")}}}
	r.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetToken{SetToken: set}})
	ctx := WithToken(r.t.Context(), Token{Number: r.token("t").Number})
	if _, _, err := r.e.Propose(ctx, submitTo("other", 110)); err != nil {
		r.t.Fatal(err)
	}
	return ctx
}

func TestNewWorkIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.raiseFeatureLevel()
		limited, ids := r.limitedToken(), r.submit("q", 1)
		signal := func(name string) *fsmpb.Command {
			return &fsmpb.Command{Kind: &fsmpb.Command_Signal{Signal: &fsmpb.Signal{Task: ids[0], Name: name}}}
		}
		task := r.next(r.attach(hello("w", "b", 1, "q"))).Assignments[0]
		wait := &fsmpb.Failure{Task: task.ID, Fence: task.Fence, Park: &fsmpb.Park{Kind: uint32(fsm.StepSignal), Name: "awaited"}}
		r.apply(&fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Worker: "w", Boot: "b", Items: []*fsmpb.Failure{wait}}}})
		for _, cmd := range []*fsmpb.Command{
			signal("other"),
			{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: ids}}},
			{Kind: &fsmpb.Command_Update{Update: &fsmpb.Update{Tasks: ids}}},
			{Kind: &fsmpb.Command_RetryDead{RetryDead: new(fsmpb.RetryDead)}},
			{Kind: &fsmpb.Command_Sweep{Sweep: &fsmpb.Sweep{Action: uint32(fsm.SweepRetry)}}},
			{Kind: &fsmpb.Command_OpenBatch{OpenBatch: new(fsmpb.OpenBatch)}},
		} {
			r.e.SetDiskLow(false)
			if _, ok := errors.AsType[*RateLimitError](errOfThree(r.e.Propose(limited, cmd))); !ok {
				t.Errorf("%v passes the rate limit", cmd)
			}
			r.e.SetDiskLow(true)
			if err := errOfThree(r.e.Propose(t.Context(), cmd)); !errors.Is(err, ErrDiskLow) {
				t.Errorf("%v on a low disk: %v", cmd, err)
			}
		}
		for _, cmd := range []*fsmpb.Command{signal("awaited"), {Kind: &fsmpb.Command_Sweep{Sweep: new(fsmpb.Sweep)}}} {
			if err := errOfThree(r.e.Propose(t.Context(), cmd)); err != nil {
				t.Errorf("%v on a low disk: %v", cmd, err)
			}
		}
	})
}

// Child tasks that cannot be admitted stay out of the log, and their parent later resumes without a
// failed attempt.
func TestChildTasksAreDeferred(t *testing.T) {
	for _, level := range []uint32{feature.Floor, fsm.Level} {
		for _, reason := range []fsm.HoldReason{fsm.HeldByDisk, fsm.HeldByMemory, fsm.HeldByTokenRate} {
			for _, inCheckpoint := range []bool{false, true} {
				t.Run(fmt.Sprint(level, " ", reason, " ", inCheckpoint), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { checkChildTasksDeferred(t, level, reason, inCheckpoint) })
				})
			}
		}
	}
}

func checkChildTasksDeferred(t *testing.T, level uint32, reason fsm.HoldReason, inCheckpoint bool) {
	r := newRig(t, nil)
	defer r.close()
	r.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n1", Level: level}}})
	r.apply(&fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: level}}})
	ctx := t.Context()
	if reason == fsm.HeldByTokenRate {
		ctx = r.limitedToken()
	}
	s, err := r.e.Attach(ctx, hello("w", "b", 1, "q"))
	if err != nil {
		t.Fatal(err)
	}
	r.submit("q", 1)
	task := r.next(s).Assignments[0]
	start := func(calls ...*fsmpb.Park) *fsmpb.Command {
		step := &fsmpb.StepDone{Task: task.ID, Fence: task.Fence, Start: calls}
		return &fsmpb.Command{Kind: &fsmpb.Command_Checkpoint{Checkpoint: &fsmpb.Checkpoint{Worker: "w", Boot: "b", Items: []*fsmpb.StepDone{step}}}}
	}
	var calls []*fsmpb.Park
	for i := range 101 {
		calls = append(calls, &fsmpb.Park{Kind: uint32(fsm.StepCall), Name: fmt.Sprint(i), Call: &fsmpb.TaskSpec{Queue: "parts"}})
	}
	r.e.SetDiskLow(reason == fsm.HeldByDisk)
	r.e.SetMemoryLow(reason == fsm.HeldByMemory)
	r.apply(start(calls[:100]...)) // these children are admitted even during a shortage
	entries := r.raft.entryCount()
	suspend := &fsmpb.Suspend{Start: calls[100:]}
	if inCheckpoint {
		res, _, err := r.e.Propose(ctx, start(calls[100]))
		suspend.Start = nil
		if err != nil || res.Outcomes[0] == fsm.Accepted {
			t.Fatal(res.Outcomes, err)
		}
	}
	if err := s.Report(ctx, nil, []*fsmpb.Failure{{Task: task.ID, Fence: task.Fence, Suspend: suspend}}, nil); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second)
	written, _ := r.raft.entriesSince(entries)
	for _, e := range written {
		if text := fmt.Sprint(e.Commands); strings.Contains(text, "call:") {
			t.Errorf("the log has a child without room: %s", text)
		}
	}
	time.Sleep(6 * time.Second)
	got := r.task(task.ID)
	if message := got.Error + fsm.HoldReason(got.WaitsForRoom().GetReason()).String(); got.State != fsm.Scheduled || len(got.Steps().Calls) != 100 || !strings.Contains(message, reason.String()) {
		t.Fatal(invariant.Violation("S35", "the caller is %v with %d children, and says %q", got.State, len(got.Steps().Calls), message))
	}
	r.e.SetDiskLow(false)
	r.e.SetMemoryLow(false)
	time.Sleep(15 * time.Second)
	if got := r.task(task.ID); got.State == fsm.Scheduled || got.Failures > 0 {
		t.Error(invariant.Violation("S35", "with room, the caller is %v after %d failures", got.State, got.Failures))
	}
}

func TestFollowUpsStopMultiplyingDuringAShortage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n1", Level: fsm.Level}}})
		r.apply(&fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: fsm.Level}}})
		s, err := r.e.Attach(t.Context(), hello("w", "b", 1, "q"))
		if err != nil {
			t.Fatal(err)
		}
		id := r.submit("q", 1)[0]
		r.e.SetDiskLow(true)
		next := slices.Repeat([]*fsmpb.TaskSpec{{Queue: "q", Payload: make([]byte, 100<<10)}}, 10)
		for time.Sleep(time.Second); r.task(id).State == fsm.Running; id++ {
			if id > 20 {
				t.Fatal(invariant.Violation("S35", "follow-ups still multiply"))
			}
			r.next(s)
			if err := s.Report(t.Context(), []*fsmpb.Completion{{Task: id, Fence: r.task(id).Fence, FollowUp: next}}, nil, nil); err != nil {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		r.e.SetDiskLow(false)
		time.Sleep(time.Second)
		if r.task(id).State != fsm.Running {
			t.Error(invariant.Violation("S35", "with room, task %d is %v", id, r.task(id).State))
		}
	})
}
