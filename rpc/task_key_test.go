package rpc_test

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestLookUpByKeyNeedsOneScope(t *testing.T) {
	m, ctx := startMaster(t), t.Context()
	remind := submit(t, m, &spec{Queue: "mail", Kind: "remind", UniqueKey: "17"})
	sync := submit(t, m, &spec{Queue: "mail", Kind: "sync", UniqueKey: "17"})
	staged := submit(t, m, &spec{Queue: "staging", Kind: "sync", UniqueKey: "17"})
	for _, tt := range []struct {
		queue string
		kind  *string
		want  uint64 // 0 means ambiguous
	}{{"", nil, 0}, {"mail", nil, 0}, {"", new("sync"), 0}, {"", new("remind"), remind}, {"mail", new("sync"), sync}, {"staging", nil, staged}} {
		task, getErr := m.GetTask(ctx, &taskraftv1.GetTaskRequest{UniqueKey: "17", Queue: tt.queue, Kind: tt.kind})
		signal, signalErr := m.SignalTask(ctx, &taskraftv1.SignalTaskRequest{UniqueKey: "17", Queue: tt.queue, Kind: tt.kind, Name: "go"})
		value, valueErr := m.GetValue(ctx, &taskraftv1.GetValueRequest{UniqueKey: "17", Queue: tt.queue, Kind: tt.kind, Name: "status"})
		if got := [...]uint64{task.GetTask().GetId(), signal.GetId(), value.GetId()}; got != [...]uint64{tt.want, tt.want, tt.want} {
			t.Errorf("%+v: got the tasks %v", tt, got)
		}
		for _, err := range []error{getErr, signalErr, valueErr} {
			if tt.want != 0 {
				continue
			}
			wantStatus(t, err, codes.FailedPrecondition, reason.KeyAmbiguous, "")
			if !strings.Contains(err.Error(), `kind "sync" in queue mail`) {
				t.Errorf("%+v: %v does not name the scopes", tt, err)
			}
		}
	}
}

func TestHiddenTaskDoesNotMakeAKeyAmbiguous(t *testing.T) {
	k := startKeyedMaster(t)
	submit(t, k.testMaster, &spec{Queue: "staging", UniqueKey: "17"})
	own := submit(t, k.testMaster, &spec{Queue: "mail", UniqueKey: "17"})
	tenant := k.dialWithTokenCert(k.createToken("tenant", "operate:mail"))
	task, err := tenant.GetTask(t.Context(), &taskraftv1.GetTaskRequest{UniqueKey: "17"})
	if err != nil || task.GetTask().GetId() != own {
		t.Errorf("found %v, %v, want task %d", task, err, own)
	}
	signal, err := tenant.SignalTask(t.Context(), &taskraftv1.SignalTaskRequest{UniqueKey: "17", Name: "go"})
	if err != nil || signal.GetId() != own {
		t.Errorf("signalled %v, %v, want task %d", signal, err, own)
	}
}

func TestSubmittedByIsNotPartOfTheContent(t *testing.T) {
	m := startMaster(t)
	running := submit(t, m, &spec{UniqueKey: "sync"})
	pullTask(t, m, "w", 1, "default")
	next := submit(t, m, &spec{UniqueKey: "sync", RequestId: "page-2", SubmittedBy: running})
	if again := submit(t, m, &spec{UniqueKey: "sync", RequestId: "page-2"}); next == running || again != next {
		t.Errorf("task %d has the successor %d, and a repeat finds %d", running, next, again)
	}
}
