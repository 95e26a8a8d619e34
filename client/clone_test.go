package client

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A clone of a process finds that its call numbers are taken, and continues with a new client id.
func TestReusedCallNumberRenewsClientID(t *testing.T) {
	for name, always := range map[string]bool{"once": false, "always": true} {
		t.Run(name, func(t *testing.T) {
			state := newFakeState(t, 1)
			reused, _ := status.New(codes.AlreadyExists, "taken").WithDetails(&errdetails.ErrorInfo{Domain: reason.Domain, Reason: reason.CallIDReused})
			var taken []byte
			state.cluster.Call = func(ctx context.Context, m *leaderconntest.Master, req proto.Message) (proto.Message, error) {
				id := req.(interface{ GetCall() *taskraftv1.Call }).GetCall().GetClientId()
				state.mu.Lock()
				if taken == nil {
					taken = id
				}
				rejected := always || bytes.Equal(id, taken)
				state.mu.Unlock()
				if rejected {
					return nil, reused.Err()
				}
				return state.handleCall(ctx, m, req)
			}
			c := awaitLeader(t, newClient(t, state.cluster.Addrs()...))
			for want := uint64(1); want <= 2; want++ {
				r, err := c.Submit(t.Context(), Task{})
				if e, ok := errors.AsType[*Error](err); always && (!ok || e.Reason != reason.CallIDReused || errors.Is(err, ErrUncertain)) {
					t.Fatalf("got %v, want a definite rejection", err)
				}
				if !always && (err != nil || r.ID != want || state.calls[want-1].GetSeq() != want || state.calls[want-1].GetNonce() == 0) {
					t.Fatalf("got %+v, %v after the calls %v", r, err, state.calls)
				}
			}
		})
	}
}
