package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/goleak"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeState is a fake state machine that all masters of a test share. It deduplicates calls by
// their numbers, as the real one does.
type fakeState struct {
	cluster *leaderconntest.Cluster

	mu           sync.Mutex
	ids          map[string]uint64 // task ids, keyed by client id, call number and position in the call
	calls        []*taskraftv1.Call
	lastID       uint64
	dropResponse func(n int) bool // reports whether to apply the n-th call, but lose its response and kill the leader
}

func newFakeState(t *testing.T, masters int) *fakeState {
	t.Helper()
	state := &fakeState{cluster: leaderconntest.New(t, masters), ids: map[string]uint64{}}
	state.cluster.Call = state.handleCall
	state.cluster.Lead(state.cluster.Masters[0])
	return state
}

func (state *fakeState) handleCall(_ context.Context, m *leaderconntest.Master, req proto.Message) (proto.Message, error) {
	state.mu.Lock()
	defer state.mu.Unlock()
	submit := req.(interface{ GetCall() *taskraftv1.Call })
	call := submit.GetCall()
	state.calls = append(state.calls, proto.CloneOf(call))
	many, isMany := req.(*taskraftv1.SubmitTasksRequest)
	ids := make([]uint64, max(1, len(many.GetTasks())))
	for i := range ids {
		ids[i] = state.taskID(fmt.Sprintf("%x/%d/%d", call.GetClientId(), call.GetSeq(), i))
	}
	if state.dropResponse != nil && state.dropResponse(len(state.calls)) {
		next := state.cluster.Masters[(slices.Index(state.cluster.Masters, m)+1)%len(state.cluster.Masters)]
		go m.Kill()
		state.cluster.Lead(next)
		return nil, status.Error(codes.Unavailable, "connection reset")
	}
	if isMany {
		return &taskraftv1.SubmitTasksResponse{Ids: ids, Position: state.cluster.Position(ids[0])}, nil
	}
	return &taskraftv1.SubmitTaskResponse{Id: ids[0], Position: state.cluster.Position(ids[0])}, nil
}

// taskID returns the task id that is stored under key, and assigns the next id to a new key.
func (state *fakeState) taskID(key string) uint64 {
	id, known := state.ids[key]
	if !known {
		state.lastID++
		id = state.lastID
		state.ids[key] = id
	}
	return id
}

func (state *fakeState) taskCount() uint64 {
	state.mu.Lock()
	defer state.mu.Unlock()
	return state.lastID
}

func newClient(t *testing.T, addrs ...string) *Client {
	t.Helper()
	c, err := New(Config{Masters: addrs})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// awaitLeader waits until c knows the leader, and returns c. Tests that count calls need this,
// because a try on another master would be counted too.
func awaitLeader(t *testing.T, c *Client) *Client {
	t.Helper()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for c.leaderConn.Leader().GetGrpc() == "" {
		select {
		case <-tick.C:
		case <-t.Context().Done():
			t.Fatal("no leader")
		}
	}
	return c
}

func TestSubmitNumbersItsCalls(t *testing.T) {
	state := newFakeState(t, 3)
	c := awaitLeader(t, newClient(t, state.cluster.Addrs()[2]))
	for want := uint64(1); want <= 3; want++ {
		r, err := c.Submit(t.Context(), Task{Queue: "q"})
		if err != nil || r.ID != want || r.Index != want {
			t.Fatalf("got %+v, %v; want id %d", r, err, want)
		}
	}
	for i, call := range state.calls {
		want := &taskraftv1.Call{ClientId: state.calls[0].GetClientId(), Seq: uint64(i + 1), AckedBelow: uint64(i + 1), Nonce: call.GetNonce()}
		if !proto.Equal(call, want) || len(call.GetClientId()) != 16 {
			t.Errorf("call %d: %v, want %v", i, call, want)
		}
	}
}

// The leader applies a submit and dies before it responds. The retry carries the same call number,
// and the next leader returns the first outcome (S3).
func TestLostResponseDoesNotDuplicateTask(t *testing.T) {
	state := newFakeState(t, 3)
	state.dropResponse = func(n int) bool { return n == 2 }
	c := awaitLeader(t, newClient(t, state.cluster.Addrs()...))
	for want := uint64(1); want <= 3; want++ {
		if r, err := c.Submit(t.Context(), Task{}); err != nil || r.ID != want {
			t.Fatalf("got %+v, %v; want id %d", r, err, want)
		}
	}
	if n := state.taskCount(); n != 3 {
		t.Fatalf("%d tasks, want 3", n)
	}
	first := slices.IndexFunc(state.calls, func(c *taskraftv1.Call) bool { return c.GetRepeat() })
	if first < 0 || state.calls[first].GetSeq() != 2 || state.calls[first].GetAckedBelow() != 2 {
		t.Fatalf("calls %v: want number 2 repeated", state.calls)
	}
}

// Concurrent submits create one task each, although several leaders die before they respond.
func TestConcurrentSubmitsSurviveLeaderKills(t *testing.T) {
	state := newFakeState(t, 5)
	state.dropResponse = func(n int) bool { return n%700 == 0 && n <= 2800 }
	c := newClient(t, state.cluster.Addrs()...)
	const callers, each = 64, 60
	var mu sync.Mutex
	seen := map[uint64]bool{}
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for range each {
				r, err := c.Submit(t.Context(), Task{})
				mu.Lock()
				if err != nil || seen[r.ID] {
					t.Errorf("got %+v, %v; seen before: %v", r, err, seen[r.ID])
				}
				seen[r.ID] = true
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	if n := state.taskCount(); n != callers*each {
		t.Fatalf("%d tasks for %d submits", n, callers*each)
	}
}

func TestCancelledSubmitIsUncertain(t *testing.T) {
	state := newFakeState(t, 1)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	state.cluster.Call = func(ctx context.Context, _ *leaderconntest.Master, _ proto.Message) (proto.Message, error) {
		cancel()
		<-ctx.Done()
		return nil, ctx.Err()
	}
	c := newClient(t, state.cluster.Addrs()...)
	_, err := c.Submit(ctx, Task{})
	if !errors.Is(err, ErrUncertain) || !errors.Is(err, context.Canceled) || errors.Is(err, ErrNoLeader) {
		t.Fatalf("got %v", err)
	}
	if c.tracker.Load().ackedBelow() != 2 {
		t.Fatal("a call that was given up still holds the window")
	}
	// A cancelled read is not uncertain, because it changes nothing.
	ctx, cancel = context.WithCancel(t.Context())
	defer cancel()
	if _, err := c.Get(ctx, 1); errors.Is(err, ErrUncertain) || !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v", err)
	}
}

// A submit that Close interrupts may have taken effect.
func TestCloseLeavesASentCallUncertain(t *testing.T) {
	c := leaderconntest.New(t, 1)
	c.Lead(c.Masters[0])
	cl := newClient(t, c.Addrs()...)
	c.Call = func(ctx context.Context, _ *leaderconntest.Master, _ proto.Message) (proto.Message, error) {
		go cl.Close()
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if _, err := cl.Submit(t.Context(), Task{Queue: "q", Kind: "k"}); !errors.Is(err, ErrUncertain) {
		t.Fatalf("got %v, want ErrUncertain", err)
	}
}

func TestSubmitWithoutLeaderFailsWithErrNoLeader(t *testing.T) {
	state := newFakeState(t, 2)
	state.cluster.Lead(nil)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	answers := 0
	c, err := New(Config{Masters: state.cluster.Addrs(), DialOptions: []grpc.DialOption{
		grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			err := invoke(ctx, method, req, reply, cc, opts...)
			answers++
			if answers == 3 {
				cancel() // between two tries
			}
			return err
		}),
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Submit(ctx, Task{}); !errors.Is(err, ErrNoLeader) || !errors.Is(err, context.Canceled) || errors.Is(err, ErrUncertain) {
		t.Fatalf("got %v", err)
	}
}

func TestSubmitWithAllMastersDownFailsWithErrNoLeader(t *testing.T) {
	state := newFakeState(t, 2)
	for _, m := range state.cluster.Masters {
		m.Kill()
	}
	c := newClient(t, state.cluster.Addrs()...)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := c.Submit(ctx, Task{}); !errors.Is(err, ErrNoLeader) || !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrUncertain) {
		t.Fatalf("got %v", err)
	}
}

func TestStatusErrorsAreConverted(t *testing.T) {
	violation := &errdetails.BadRequest{FieldViolations: []*errdetails.BadRequest_FieldViolation{{Field: "queue", Description: "want [a-z]"}}}
	tests := []struct {
		name      string
		answer    error
		want      Error
		uncertain bool
	}{
		{
			"field", leaderconntest.Status(codes.InvalidArgument, reason.InvalidField, nil, violation),
			Error{Code: codes.InvalidArgument, Reason: reason.InvalidField, Fields: []Field{{"queue", "want [a-z]"}}},
			false,
		},
		{
			"conflict", leaderconntest.Status(codes.AlreadyExists, reason.RequestIDConflict, map[string]string{"id": "7"}),
			Error{Code: codes.AlreadyExists, Reason: reason.RequestIDConflict, Metadata: map[string]string{"id": "7"}},
			false,
		},
		{"forgotten call", leaderconntest.Status(codes.FailedPrecondition, reason.CallForgotten, nil), Error{Code: codes.FailedPrecondition, Reason: reason.CallForgotten}, true},
		{"panic there", leaderconntest.Status(codes.Internal, reason.Internal, nil), Error{Code: codes.Internal, Reason: reason.Internal}, true},
		{"bare internal", status.Error(codes.Internal, "x"), Error{Code: codes.Internal}, true},
		{"unknown method", status.Error(codes.Unimplemented, "x"), Error{Code: codes.Unimplemented}, false},
	}
	state := newFakeState(t, 1)
	c := newClient(t, state.cluster.Addrs()...)
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			state.cluster.Call = func(context.Context, *leaderconntest.Master, proto.Message) (proto.Message, error) {
				return nil, tt.answer
			}
			_, err := c.Submit(t.Context(), Task{})
			got, ok := errors.AsType[*Error](err)
			if !ok || got.Op != "submit" || got.Code != tt.want.Code || got.Reason != tt.want.Reason ||
				!cmp.Equal(got.Fields, tt.want.Fields) || !cmp.Equal(got.Metadata, tt.want.Metadata) {
				t.Fatalf("got %#v, want %#v", err, tt.want)
			}
			if errors.Is(err, ErrUncertain) != tt.uncertain {
				t.Fatalf("uncertain: %v, want %v", !tt.uncertain, tt.uncertain)
			}
		})
	}
}

func TestInvalidFieldsAreRejectedBeforeSending(t *testing.T) {
	state := newFakeState(t, 1)
	state.cluster.Call = nil // nothing may reach a master
	c := newClient(t, state.cluster.Addrs()...)
	const bad = "a\xffb"
	good := Task{Queue: "q"}
	tests := map[string]func(ctx context.Context) error{
		"queue":           func(ctx context.Context) error { _, err := c.Submit(ctx, Task{Queue: bad}); return err },
		"kind":            func(ctx context.Context) error { _, err := c.Submit(ctx, Task{Kind: bad}); return err },
		"content_type":    func(ctx context.Context) error { _, err := c.Submit(ctx, Task{ContentType: bad}); return err },
		"unique_key":      func(ctx context.Context) error { _, err := c.Submit(ctx, Task{UniqueKey: bad}); return err },
		"concurrency_key": func(ctx context.Context) error { _, err := c.Submit(ctx, Task{ConcurrencyKey: bad}); return err },
		"require": func(ctx context.Context) error {
			_, err := c.Submit(ctx, Task{Require: map[string]string{"zone": bad}})
			return err
		},
		"request_id":       func(ctx context.Context) error { _, err := c.Submit(ctx, Task{RequestID: bad}); return err },
		"tasks[1].kind":    func(ctx context.Context) error { _, err := c.SubmitMany(ctx, []Task{good, {Kind: bad}}); return err },
		"tasks":            func(ctx context.Context) error { _, err := c.SubmitMany(ctx, nil); return err },
		"tasks (too many)": func(ctx context.Context) error { _, err := c.SubmitMany(ctx, make([]Task, 1001)); return err },
		"run_at": func(ctx context.Context) error {
			_, err := c.Submit(ctx, Task{Delay: 1, RunAt: time.Now()})
			return err
		},
		"reason":        func(ctx context.Context) error { _, _, err := c.Cancel(ctx, 1, bad); return err },
		"reason (kill)": func(ctx context.Context) error { _, _, err := c.Kill(ctx, 1, bad); return err },
		"filter":        func(ctx context.Context) error { _, _, err := c.ListPage(ctx, bad, 0, ""); return err },
		"page_token":    func(ctx context.Context) error { _, _, err := c.ListPage(ctx, "", 0, bad); return err },
		"name":          func(ctx context.Context) error { _, err := c.PauseQueue(ctx, bad); return err },
		"name (resume)": func(ctx context.Context) error { _, err := c.ResumeQueue(ctx, bad); return err },
		"name (update)": func(ctx context.Context) error { _, err := c.UpdateQueue(ctx, bad, QueueSettings{}); return err },
		"unset": func(ctx context.Context) error {
			_, err := c.UpdateQueue(ctx, "q", QueueSettings{Unset: []string{bad}})
			return err
		},
		"name (get)": func(ctx context.Context) error { _, err := c.Queue(ctx, bad); return err },
		"to":         func(ctx context.Context) error { _, err := c.Transfer(ctx, bad); return err },
	}
	for name, call := range tests {
		t.Run(name, func(t *testing.T) {
			err := call(t.Context())
			e, ok := errors.AsType[*Error](err)
			field, _, _ := strings.Cut(name, " ")
			if !ok || e.Code != codes.InvalidArgument || e.Reason != reason.InvalidField || len(e.Fields) != 1 || e.Fields[0].Name != field {
				t.Fatalf("got %#v, want %s refused", err, field)
			}
		})
	}
}
