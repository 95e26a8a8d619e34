package rpc_test

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func pollWithLimits(worker string, limits ...*taskraftv1.KindLimit) *taskraftv1.RequestTaskRequest {
	return &taskraftv1.RequestTaskRequest{
		WorkerId: worker, BootId: "b", PollSeq: 1, Max: 8, Slots: 8, Queues: []*taskraftv1.QueueWeight{{Queue: "partner"}}, Limits: limits,
	}
}

func TestBadLimitsAreRejected(t *testing.T) {
	m := startMaster(t)
	for field, limits := range map[string][]*taskraftv1.KindLimit{
		"limits[0].kind":        {{MaxRunning: 1}},
		"limits[0]":             {{Kind: "sync"}},
		"limits[0].max_running": {{Kind: "sync", MaxRunning: 1_000_001}},
		"limits[1].kind":        {{Kind: "sync", MaxRunning: 1}, {Kind: "sync", MaxRunning: 2}},
	} {
		_, err := m.RequestTask(t.Context(), pollWithLimits("w", limits...))
		wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, field)
	}
}

// A waiting poll gets a task when its kind has a token again, without any other command.
func TestWaitingPollGetsTheNextToken(t *testing.T) {
	m := startMaster(t)
	submit(t, m, &spec{Queue: "partner", Kind: "sync"})
	second := submit(t, m, &spec{Queue: "partner", Kind: "sync"})
	rate := &taskraftv1.RateLimit{Tokens: 1, Period: durationpb.New(300 * time.Millisecond)}
	got, err := m.RequestTask(t.Context(), pollWithLimits("limited", &taskraftv1.KindLimit{Kind: "sync", Rate: rate}))
	if err != nil || len(got.GetAssignments()) != 1 {
		t.Fatalf("got %v, %v, want one task", got, err)
	}
	if got := pullTask(t, m, "unlimited", 1, "partner").GetTask(); got != second {
		t.Errorf("got task %d, want %d", got, second)
	}
}

// A limit or a callback that the cluster cannot record must not be dropped.
func TestLimitsAndFollowUpsNeedLevel8(t *testing.T) {
	m := startUpgraded(t, 7)
	withSlots := pollWithLimits("slots")
	withSlots.Queues[0].Slots = 1
	calls := func() (errs []error) {
		for _, poll := range []*taskraftv1.RequestTaskRequest{pollWithLimits("kind", &taskraftv1.KindLimit{Kind: "sync", MaxRunning: 1}), withSlots} {
			_, err := m.RequestTask(t.Context(), poll)
			errs = append(errs, err)
		}
		_, err := m.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: &spec{FollowUp: []*spec{{Kind: "ended"}}}})
		return append(errs, err)
	}
	for _, err := range calls() {
		wantStatus(t, err, codes.FailedPrecondition, reason.LevelRefused, "")
	}
	finalize(t, m, 8)
	for _, err := range calls() {
		if err != nil {
			t.Error(err)
		}
	}
}

func TestFollowUpNeedsTheRoleForItsQueue(t *testing.T) {
	k := startKeyedMaster(t)
	tenant := k.dialWithTokenCert(k.createToken("tenant", "submit:mail"))
	_, err := tenant.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: &spec{Queue: "mail", FollowUp: []*spec{{Queue: "billing"}}}})
	wantStatus(t, err, codes.PermissionDenied, reason.NoRight, "")
}
