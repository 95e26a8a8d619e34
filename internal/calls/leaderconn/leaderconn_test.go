package leaderconn

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// echo responds to GetTask with the name of the master that serves the call.
func echo(_ context.Context, m *leaderconntest.Master, req proto.Message) (proto.Message, error) {
	return &taskraftv1.GetTaskResponse{Task: &taskraftv1.Task{Id: req.(*taskraftv1.GetTaskRequest).GetId(), Reason: m.Name}}, nil
}

func startTracker(t *testing.T, masters ...string) *Tracker {
	t.Helper()
	tracker, err := New(Config{Masters: masters})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(tracker.Close)
	return tracker
}

// callGetTask calls GetTask through do, and returns the name of the master that responded.
func callGetTask(ctx context.Context, do func(context.Context, Call) error) (name string, err error) {
	err = do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		resp, err := taskraftv1.NewTaskServiceClient(conn).GetTask(ctx, &taskraftv1.GetTaskRequest{Id: 1})
		name = resp.GetTask().GetReason()
		return err
	})
	return name, err
}

func wantServedBy(t *testing.T, tracker *Tracker, want string) {
	t.Helper()
	if got, err := callGetTask(t.Context(), tracker.Do); err != nil || got != want {
		t.Fatalf("answered by %q, %v; want %q", got, err, want)
	}
}

// eventually polls until cond is true. Its deadline is so long that only a real failure reaches it.
func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	limit := time.NewTimer(20 * time.Second)
	defer limit.Stop()
	for !cond() {
		select {
		case <-tick.C:
		case <-limit.C:
			t.Fatalf("not within 20 s: %s", what)
		}
	}
}

func TestOneFollowersAddressIsEnough(t *testing.T) {
	c := leaderconntest.New(t, 3)
	c.Call = echo
	c.Lead(c.Masters[2])
	tracker := startTracker(t, c.Addrs()[0])
	wantServedBy(t, tracker, "n3")
	eventually(t, "all masters are known", func() bool { return len(tracker.Masters()) == 3 })

	// The only configured master dies, and then the leader.
	c.Masters[0].Kill()
	wantServedBy(t, tracker, "n3")
	c.Masters[2].Kill()
	c.Lead(c.Masters[1])
	wantServedBy(t, tracker, "n2")
}

func TestDNSName(t *testing.T) {
	c := leaderconntest.New(t, 1)
	c.Call = echo
	c.Lead(c.Masters[0])
	addr := c.Addrs()[0]
	tracker := startTracker(t, "localhost"+addr[len("127.0.0.1"):])
	wantServedBy(t, tracker, "n1")
}

func TestLeaderIsFoundByRedirectsOnly(t *testing.T) {
	c := leaderconntest.New(t, 3)
	c.Call = echo
	c.Silent.Store(true)
	tracker := startTracker(t, c.Addrs()[0])
	for _, i := range []int{2, 0, 1, 2} {
		c.Lead(c.Masters[i])
		wantServedBy(t, tracker, c.Masters[i].Name)
	}
}

// A leader is elected while calls wait for one.
func TestWaitsForALeader(t *testing.T) {
	c := leaderconntest.New(t, 3)
	c.Call = echo
	tracker := startTracker(t, c.Addrs()...)
	got := make(chan string, 1)
	go func() {
		name, _ := callGetTask(t.Context(), tracker.Do)
		got <- name
	}()
	eventually(t, "somebody was heard", func() bool { return tracker.Leader().GetTerm() == 1 })
	c.Lead(c.Masters[1])
	if name := <-got; name != "n2" {
		t.Fatalf("answered by %q, want n2", name)
	}
}

func TestRestoredClusterResetsLeaderAndPosition(t *testing.T) {
	c := leaderconntest.New(t, 2)
	c.Call = echo
	for range 5 {
		c.Lead(c.Masters[0])
	}
	tracker := startTracker(t, c.Addrs()...)
	wantServedBy(t, tracker, "n1")
	tracker.Observe(Position{Cluster: "c1", Term: 6, Index: 100})
	c.Restore("c2", c.Masters[1])
	eventually(t, "the other cluster is followed", func() bool { l := tracker.Leader(); return l.GetClusterId() == "c2" && l.GetTerm() == 1 })
	wantServedBy(t, tracker, "n2")
	tracker.Observe(Position{Cluster: "c2", Term: 1, Index: 3})
	if got := tracker.Position(); got.Cluster != "c2" || got.Index != 3 {
		t.Fatalf("position %+v, want the new cluster's", got)
	}
}

func TestRedirectLoopBacksOff(t *testing.T) {
	c := leaderconntest.New(t, 2)
	c.Silent.Store(true)
	var calls, term atomic.Uint64
	c.EveryMaster = func(proto.Message) bool { return true }
	c.Call = func(_ context.Context, m *leaderconntest.Master, _ proto.Message) (proto.Message, error) {
		calls.Add(1)
		other := c.Masters[0]
		if m == other {
			other = c.Masters[1]
		}
		return nil, leaderconntest.Status(codes.FailedPrecondition, reason.NotLeader, map[string]string{
			reason.MetaLeaderGRPC: other.Addr, reason.MetaTerm: "1" + string(rune('0'+term.Add(1)%10)),
		})
	}
	tracker := startTracker(t, c.Addrs()...)
	// On a busy machine, the deadline can expire during a call instead of a backoff. In that case,
	// try a longer deadline.
	const brief = 300 * time.Millisecond
	for limit := brief; ; limit *= 2 {
		calls.Store(0)
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		_, err := callGetTask(ctx, tracker.Do)
		cancel()
		gave, ok := errors.AsType[*GaveUpError](err)
		// The backoff doubles, so 300 ms hold about twenty delays at the very most.
		switch n := calls.Load(); {
		case n > uint64(limit/brief)*40*(maxRedirects+1):
			t.Fatalf("called %d times in %v", n, limit)
		case ok && gave.NoLeader && !gave.Maybe && n >= 2:
			return
		case !ok || limit > 32*brief:
			t.Fatalf("got %v (%+v) after %d calls, want to have given up without a leader", err, gave, n)
		}
	}
}

func TestClosedTracker(t *testing.T) {
	c := leaderconntest.New(t, 1)
	tracker := startTracker(t, c.Addrs()...)
	tracker.Close()
	if _, err := callGetTask(t.Context(), tracker.Do); !errors.Is(err, errClosed) {
		t.Fatalf("got %v", err)
	}
	if _, err := tracker.Conn("127.0.0.1:1"); !errors.Is(err, errClosed) {
		t.Fatalf("got %v", err)
	}
}

// A call to a master of another cluster does not affect the calls to the tracked cluster.
func TestMasterOfAnotherClusterIsNotFollowed(t *testing.T) {
	home, abroad := leaderconntest.New(t, 1), leaderconntest.New(t, 1)
	for _, c := range []*leaderconntest.Cluster{home, abroad} {
		c.Call = echo
		c.Masters[0].Name += c.Masters[0].Addr
	}
	home.Lead(home.Masters[0])
	abroad.Restore("abroad", abroad.Masters[0])
	tracker := startTracker(t, home.Addrs()...)
	wantServedBy(t, tracker, home.Masters[0].Name)
	foreign := abroad.Addrs()[0]
	for range 2 {
		name, err := callGetTask(t.Context(), func(ctx context.Context, call Call) error {
			conn, err := tracker.Conn(foreign)
			if err != nil {
				return err
			}
			return call(ctx, conn)
		})
		if err != nil || name != abroad.Masters[0].Name {
			t.Fatalf("answered by %q, %v; want %q", name, err, abroad.Masters[0].Name)
		}
	}
	if slices.Contains(tracker.Masters(), foreign) {
		t.Fatalf("masters %q, want none of the other cluster's", tracker.Masters())
	}
	home.Lead(home.Masters[0])
	eventually(t, "the next term is known", func() bool { return tracker.Leader().GetTerm() == home.Info().GetTerm() })
	wantServedBy(t, tracker, home.Masters[0].Name)
}

func TestInvalidAddressesAreRejected(t *testing.T) {
	for _, addr := range []string{"", "foo", ":7400", "foo:", "foo:0", "foo:99999", "foo:-1", "[::1", "1.2.3.4"} {
		if tracker, err := New(Config{Masters: []string{addr}}); err == nil {
			tracker.Close()
			t.Errorf("%q was accepted", addr)
		}
	}
	if _, err := New(Config{}); err == nil {
		t.Error("no address was accepted")
	}
}

// A call that found no leader waits, and resumes as soon as a leader is known.
func TestWaitsForLeaderChange(t *testing.T) {
	redirect := &taskraftv1.LeaderInfo{}
	for _, tt := range []struct {
		name        string
		class       errorClass
		hops        int
		news        time.Duration // when a new leader becomes known; 0 for never
		least, most time.Duration
	}{
		{"news", errorClass{noLeader: true}, 0, noLeaderDelay / 2, noLeaderDelay / 2, noLeaderDelay / 2},
		{"no news", errorClass{noLeader: true}, 0, 0, noLeaderDelay, noLeaderDelay + minBackoff},
		{"nowhere to be redirected to", errorClass{noLeader: true, redirect: redirect}, 0, 0, 0, minBackoff},
		{"too many hops", errorClass{noLeader: true}, maxRedirects, time.Nanosecond, 0, minBackoff},
		{"a leader that failed", errorClass{}, 0, 0, 0, minBackoff},
		{"an overloaded leader", errorClass{retryAfter: time.Second}, 0, time.Nanosecond, time.Second, time.Second + minBackoff},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				over := make(chan struct{})
				if tt.news > 0 {
					time.AfterFunc(tt.news, func() { close(over) })
				}
				tr := retryState{ctx: t.Context(), errorClass: tt.class, redirects: tt.hops}
				start := time.Now()
				if err := tr.waitBeforeRetry(target{leaderChanged: over}); err != nil {
					t.Fatal(err)
				}
				if d := time.Since(start); d < tt.least || d > tt.most {
					t.Errorf("paused for %v, want %v to %v", d, tt.least, tt.most)
				}
				synctest.Wait()
			})
		})
	}
}

// Failovers that break a worker's streams in quick succession do not count as consecutive
// redirects. However many there are, each new leader is followed immediately.
func TestFailoversDoNotCountAsRedirects(t *testing.T) {
	broken := status.Error(codes.Unavailable, "connection lost")
	for _, tt := range []struct {
		name         string
		served, news time.Duration
		blind        bool
	}{
		{"streams", maxBackoff / 2, minBackoff / 2, false},
		{"elections", 0, noLeaderDelay / 2, false},
		{"redirects", 0, 0, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tr := retryState{tracker: &Tracker{ctx: t.Context()}, ctx: t.Context()}
				tr.tracker.isVersionSupported.Store(true)
				for range 3 * maxRedirects {
					done, err := tr.tryOnce(target{master: &master{}, callScope: t.Context()}, func(context.Context, grpc.ClientConnInterface) error {
						<-time.After(tt.served)
						return broken
					})
					if done {
						t.Fatal(err)
					}
					over := make(chan struct{})
					time.AfterFunc(tt.news, func() { close(over) })
					synctest.Wait()
					start := time.Now()
					if err := tr.waitBeforeRetry(target{leaderChanged: over}); err != nil {
						t.Fatal(err)
					}
					if blind := time.Since(start) > tt.news; blind {
						if !tt.blind {
							t.Errorf("paused for %v, with news after %v", time.Since(start), tt.news)
						}
						return
					}
				}
				if tt.blind {
					t.Error("no pause in a row of redirects")
				}
			})
		})
	}
}

// A master that restarts and becomes the leader is dialled without the backoff that built up while
// it was down.
func TestNewLeaderIsDialledImmediately(t *testing.T) {
	c := leaderconntest.New(t, 2)
	c.Call = echo
	c.Lead(c.Masters[0])
	tracker := startTracker(t, c.Addrs()...)
	wantServedBy(t, tracker, "n1")
	conn := func() *grpc.ClientConn {
		tracker.mu.Lock()
		defer tracker.mu.Unlock()
		return tracker.masters[c.Masters[1].Addr].conn.Load()
	}
	c.Masters[1].Kill()
	eventually(t, "the connection is given up for a while", func() bool { return conn().GetState() == connectivity.TransientFailure })
	old := conn()
	c.Lead(c.Masters[1])
	eventually(t, "there is a new connection", func() bool { return conn() != old })
	c.Masters[1].Start()
	wantServedBy(t, tracker, "n2")
	if old.GetState() != connectivity.Shutdown {
		t.Fatal("the old connection is still open")
	}
}
