package leaderconn

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The calls that hang on a frozen leader are abandoned when another master names
// a leader of a higher term.
func TestHangingCallsAreAbandoned(t *testing.T) {
	c := leaderconntest.New(t, 3)
	hanging := make(chan struct{}, 8)
	c.Call = func(ctx context.Context, m *leaderconntest.Master, req proto.Message) (proto.Message, error) {
		if m.Name == "n1" {
			hanging <- struct{}{}
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return echo(ctx, m, req)
	}
	c.Lead(c.Masters[0])
	tracker := startTracker(t, c.Addrs()...)
	eventually(t, "every master is watched", func() bool { return len(tracker.Masters()) == 3 && tracker.Leader().GetGrpc() == c.Addrs()[0] })
	const calls = 4
	got := make(chan string, calls)
	for range calls {
		go func() {
			name, _ := callGetTask(t.Context(), tracker.Do)
			got <- name
		}()
	}
	for range calls {
		<-hanging
	}
	c.Masters[0].Freeze()
	c.Lead(c.Masters[1])
	for range calls {
		if name := <-got; name != "n2" {
			t.Fatalf("answered by %q, want n2", name)
		}
	}
}

// No new leader is announced, but the other masters know one: the probe detects the
// frozen leader.
func TestCallsLeaveHungMaster(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := leaderconntest.New(t, 3)
	c.Call = echo
	c.Silent.Store(true)
	c.Lead(c.Masters[0])
	tracker := startTracker(t, c.Addrs()...)
	wantServedBy(t, tracker, "n1")
	c.Masters[0].Freeze()
	c.Lead(c.Masters[1])
	wantServedBy(t, tracker, "n2")
	c.Masters[0].Thaw()
	wantServedBy(t, tracker, "n2")
}

// A slow call on a responsive master is not interrupted.
func TestSlowResponseIsNotRetried(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := leaderconntest.New(t, 1)
	var calls atomic.Int32
	c.Call = func(ctx context.Context, m *leaderconntest.Master, req proto.Message) (proto.Message, error) {
		calls.Add(1)
		slow := time.NewTimer(probeDelay + 2*minProbeTimeout)
		defer slow.Stop()
		select {
		case <-slow.C:
			return echo(ctx, m, req)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	c.Lead(c.Masters[0])
	tracker := startTracker(t, c.Addrs()...)
	wantServedBy(t, tracker, "n1")
	if n := calls.Load(); n != 1 {
		t.Fatalf("called %d times, want once", n)
	}
}

func TestGaveUpErrorFields(t *testing.T) {
	tests := []struct {
		name            string
		answer          error
		maybe, noLeader bool
	}{
		{"no leader", leaderconntest.Status(codes.Unavailable, reason.NoLeader, nil), false, true},
		{"stopping", leaderconntest.Status(codes.Unavailable, reason.Stopping, nil), false, true},
		{"overloaded", leaderconntest.Status(codes.ResourceExhausted, reason.Overloaded, nil), false, false},
		{"unknown outcome", leaderconntest.Status(codes.Aborted, reason.OutcomeUnknown, nil), true, false},
		{"broken off", status.Error(codes.Unavailable, "transport is closing"), true, true},
		{"cancelled there", status.Error(codes.Canceled, "context canceled"), true, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c := leaderconntest.New(t, 1)
			c.Lead(c.Masters[0])
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			c.Call = func(context.Context, *leaderconntest.Master, proto.Message) (proto.Message, error) {
				return nil, tt.answer
			}
			tracker := startTracker(t, c.Addrs()...)
			answers := 0
			err := tracker.Do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
				_, err := taskraftv1.NewTaskServiceClient(conn).GetTask(ctx, &taskraftv1.GetTaskRequest{Id: 1})
				answers++
				if answers == 3 {
					cancel()
				}
				return err
			})
			gave, ok := errors.AsType[*GaveUpError](err)
			if !ok || !errors.Is(err, context.Canceled) {
				t.Fatalf("got %v, want to have given up", err)
			}
			if gave.Maybe != tt.maybe || gave.NoLeader != tt.noLeader {
				t.Fatalf("got %+v, want maybe %v, no leader %v", gave, tt.maybe, tt.noLeader)
			}
		})
	}
}

// A call that times out on the leader does not report NoLeader, even if earlier tries reached
// masters that were not the leader.
func TestTimeoutOnLeaderIsNotNoLeader(t *testing.T) {
	const leader, other = "127.0.0.1:1", "127.0.0.1:2"
	refuse := func(context.Context, grpc.ClientConnInterface) error {
		return leaderconntest.Status(codes.Unavailable, reason.NoLeader, nil)
	}
	for _, tt := range []struct {
		name     string
		leads    string
		last     error
		noLeader bool
	}{
		{"on the leader", leader, status.Error(codes.DeadlineExceeded, "late"), false},
		{"before the leader was reached", leader, &unsentError{status.Error(codes.DeadlineExceeded, "late")}, true},
		{"on whoever", "", status.Error(codes.DeadlineExceeded, "late"), true},
	} {
		tracker := startTracker(t, leader, other)
		tracker.isVersionSupported.Store(true)
		ctx, cancel := context.WithCancel(t.Context())
		tr := retryState{tracker: tracker, ctx: ctx}
		if done, err := tr.tryOnce(tracker.leaderTarget(), refuse); done {
			t.Fatalf("%s: a refused try ended the tries: %v", tt.name, err)
		}
		tracker.Learn(&taskraftv1.LeaderInfo{Grpc: tt.leads, Term: 1, ClusterId: "x"}, other)
		_, err := tr.tryOnce(tracker.leaderTarget(), func(context.Context, grpc.ClientConnInterface) error {
			cancel()
			return tt.last
		})
		gave, ok := errors.AsType[*GaveUpError](err)
		if !ok || gave.NoLeader != tt.noLeader {
			t.Errorf("%s: got %v (%+v), want to have given up, no leader %v", tt.name, err, gave, tt.noLeader)
		}
	}
}

// The leader's deadline for a call expires just before the caller's, which leaves no time for
// another try. The call must not report NoLeader.
func TestLeaderTimesOutBeforeCaller(t *testing.T) {
	c := leaderconntest.New(t, 1)
	c.Lead(c.Masters[0]) // the watch stream reports the same leader as Learn
	tracker := startTracker(t, c.Addrs()...)
	tracker.Learn(c.Info(), c.Masters[0].Addr)
	ctx, cancel := context.WithCancel(t.Context())
	tr := retryState{tracker: tracker, ctx: ctx}
	late := status.Error(codes.DeadlineExceeded, "late")
	if done, err := tr.tryOnce(tracker.leaderTarget(), func(context.Context, grpc.ClientConnInterface) error { return late }); done {
		t.Fatalf("a caller with time left gave up: %v", err)
	}
	_, err := tr.tryOnce(tracker.leaderTarget(), func(context.Context, grpc.ClientConnInterface) error {
		cancel()
		return &unsentError{late}
	})
	if gave, ok := errors.AsType[*GaveUpError](err); !ok || gave.NoLeader {
		t.Errorf("got %v, want to have given up on a leader", err)
	}
}

func TestNoMasterReachable(t *testing.T) {
	c := leaderconntest.New(t, 1)
	c.Masters[0].Kill()
	tracker := startTracker(t, c.Addrs()...)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	_, err := callGetTask(ctx, tracker.Do)
	gave, ok := errors.AsType[*GaveUpError](err)
	if !ok || gave.Maybe || !gave.NoLeader {
		t.Fatalf("got %v (%+v), want: nothing was sent, no leader", err, gave)
	}
}

func TestFinalErrorsAreNotRetried(t *testing.T) {
	c := leaderconntest.New(t, 1)
	c.Lead(c.Masters[0])
	var calls atomic.Int32
	var answer error
	c.Call = func(context.Context, *leaderconntest.Master, proto.Message) (proto.Message, error) {
		calls.Add(1)
		return nil, answer
	}
	tracker := startTracker(t, c.Addrs()...)
	for _, answer = range []error{
		leaderconntest.Status(codes.NotFound, reason.TaskNotFound, nil),
		leaderconntest.Status(codes.Internal, reason.Internal, nil),
		leaderconntest.Status(codes.ResourceExhausted, reason.DiskLow, nil),
		status.Error(codes.Internal, "grpc: error unmarshalling request"),
		status.Error(codes.Unimplemented, "no such method"),
	} {
		calls.Store(0)
		_, err := callGetTask(t.Context(), tracker.Do)
		if status.Code(err) != status.Code(answer) || Reason(err) != Reason(answer) || calls.Load() != 1 {
			t.Errorf("got %v after %d calls, want %v after one", err, calls.Load(), answer)
		}
	}
}

func TestDoOnce(t *testing.T) {
	c := leaderconntest.New(t, 2)
	c.Silent.Store(true)
	c.Lead(c.Masters[1])
	var calls atomic.Int32
	c.Call = func(context.Context, *leaderconntest.Master, proto.Message) (proto.Message, error) {
		calls.Add(1)
		return nil, status.Error(codes.Unavailable, "transport is closing")
	}
	tracker := startTracker(t, c.Addrs()...)
	if _, err := callGetTask(t.Context(), tracker.DoOnce); status.Code(err) != codes.Unavailable || calls.Load() != 1 {
		t.Fatalf("got %v after %d calls, want one call", err, calls.Load())
	}
}

func TestDoAnyTriesEveryMaster(t *testing.T) {
	c := leaderconntest.New(t, 3)
	c.EveryMaster = func(proto.Message) bool { return true }
	asked := make(chan string, 100)
	c.Call = func(ctx context.Context, m *leaderconntest.Master, req proto.Message) (proto.Message, error) {
		asked <- m.Name
		if m.Name != "n2" {
			return nil, leaderconntest.Status(codes.Unavailable, reason.Stopping, nil)
		}
		return echo(ctx, m, req)
	}
	tracker := startTracker(t, c.Addrs()...)
	for range 6 {
		if name, err := callGetTask(t.Context(), tracker.DoAny); name != "n2" {
			t.Fatalf("answered by %q, %v", name, err)
		}
	}
	if len(asked) > 18 {
		t.Fatalf("%d tries for six calls", len(asked))
	}
}

// A call that was sent may have taken effect, even if Close interrupts it.
func TestCloseDuringACall(t *testing.T) {
	for _, tt := range []struct {
		name  string
		last  error
		maybe bool
	}{
		{"sent", status.Error(codes.Unavailable, "transport is closing"), true},
		{"refused", leaderconntest.Status(codes.Unavailable, reason.NoLeader, nil), false},
	} {
		tracker := startTracker(t, leaderconntest.New(t, 1).Addrs()...)
		err := tracker.Do(t.Context(), func(context.Context, grpc.ClientConnInterface) error {
			tracker.Close()
			return tt.last
		})
		gave, ok := errors.AsType[*GaveUpError](err)
		if !ok || !errors.Is(err, errClosed) || gave.Maybe != tt.maybe || gave.NoLeader {
			t.Errorf("%s: got %v (%+v), want: closed, and maybe %v", tt.name, err, gave, tt.maybe)
		}
	}
}

// A long-lived call resets the backoff, so earlier failovers do not slow down the next failover of
// a worker's stream.
func TestLongLivedCallResetsBackoff(t *testing.T) {
	tracker := startTracker(t, leaderconntest.New(t, 1).Addrs()...)
	broken := status.Error(codes.Unavailable, "connection lost")
	for _, tt := range []struct {
		served time.Duration
		want   time.Duration
	}{{0, maxBackoff}, {maxBackoff + time.Millisecond, 0}} {
		tr := retryState{tracker: tracker, ctx: t.Context(), backoff: Backoff{limit: maxBackoff}}
		done, err := tr.tryOnce(tracker.leaderTarget(), func(context.Context, grpc.ClientConnInterface) error {
			timer := time.NewTimer(tt.served)
			defer timer.Stop()
			<-timer.C
			return broken
		})
		if done || err != nil {
			t.Fatalf("a broken stream ended the tries: %v", err)
		}
		if tr.backoff.limit != tt.want {
			t.Errorf("after %v of service the longest pause is %v, want %v", tt.served, tr.backoff.limit, tt.want)
		}
	}
}

// DoAny abandons a frozen follower, and later calls avoid it.
func TestAHungFollowerIsSkipped(t *testing.T) {
	c := leaderconntest.New(t, 3)
	c.Call = echo
	c.Lead(c.Masters[0])
	tracker := startTracker(t, c.Addrs()...)
	wantServedBy(t, tracker, "n1")
	c.Masters[1].Freeze()
	tries := 0
	for range 9 {
		_, err := callGetTask(t.Context(), func(ctx context.Context, call Call) error {
			return tracker.DoAny(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
				if conn.(*master).addr == c.Addrs()[1] {
					tries++
				}
				return call(ctx, conn)
			})
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if tries != 1 {
		t.Errorf("the frozen follower was tried %d times, want once", tries)
	}
}
