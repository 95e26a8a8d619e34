package worker

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// fakeLeader calls a push worker as a leader would.
type fakeLeader struct {
	taskraftv1.TaskExecutorClient
	t      *testing.T
	bootID string
	from   *taskraftv1.Caller

	masters    *fakeMasters
	registered chan string
}

// startPushWorker starts a push worker, waits until it has registered, and calls Describe.
func startPushWorker(t *testing.T, cfg Config) (*runningWorker, *fakeLeader) {
	t.Helper()
	ms := newFakeMasters(t, 1)
	registered := make(chan string, 1)
	ms.Call = func(_ context.Context, _ *leaderconntest.Master, req proto.Message) (proto.Message, error) {
		add, ok := req.(*taskraftv1.AddWorkerRequest)
		if !ok || !add.GetSelf() {
			return nil, status.Error(codes.Unimplemented, "the test expects a registration")
		}
		registered <- add.GetPush()
		return &taskraftv1.AddWorkerResponse{Position: ms.Position(1)}, nil
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cfg.Push = &Push{Listener: l}
	r := startWorker(t, ms, cfg)
	addr := <-registered
	if addr != l.Addr().String() {
		t.Fatalf("registered %s, listens at %s", addr, l.Addr())
	}
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	ld := &fakeLeader{TaskExecutorClient: taskraftv1.NewTaskExecutorClient(conn), t: t, from: &taskraftv1.Caller{ClusterId: "c1", Term: 5}}
	ld.masters, ld.registered = ms, registered
	// Check fails if the worker has processed the response to its registration since the last
	// Describe, so repeat Describe until it has.
	for deadline := time.Now().Add(testTimeout); !ld.describe().GetBlobs(); {
		if time.Now().After(deadline) {
			t.Fatal("the worker has not learned its cluster")
		}
	}
	ld.bootID = ld.describe().GetBootId()
	return r, ld
}

func (ld *fakeLeader) describe() *taskraftv1.Attach {
	ld.t.Helper()
	resp, err := ld.Describe(ld.t.Context(), &taskraftv1.DescribeRequest{Caller: ld.from})
	if err != nil {
		ld.t.Fatal(err)
	}
	return resp.GetWorker()
}

func (ld *fakeLeader) doTask(ctx context.Context, fence uint64) (*taskraftv1.DoTaskResponse, error) {
	return ld.DoTask(ctx, &taskraftv1.DoTaskRequest{Caller: ld.from, BootId: ld.bootID, Assignment: &taskraftv1.Assignment{
		Task: fence - 100, Fence: fence, Queue: "q", Attempt: 1, Payload: []byte("work"), Timeout: durationpb.New(testTimeout),
	}})
}

func (ld *fakeLeader) check(outcomes ...*taskraftv1.OutcomeReply) *taskraftv1.CheckResponse {
	ld.t.Helper()
	resp, err := ld.Check(ld.t.Context(), &taskraftv1.CheckRequest{Caller: ld.from, BootId: ld.bootID, Outcomes: outcomes, Wait: durationpb.New(testTimeout)})
	if err != nil {
		ld.t.Fatal(err)
	}
	return resp
}

// A handler survives the cancellation of the call that started it. Further calls with the same
// fence get its report, even after it has returned, until the outcome is sent.
func TestPushExecutionsAreJoined(t *testing.T) {
	var ran atomic.Int32
	release := make(chan struct{})
	begun := make(chan struct{})
	r, ld := startPushWorker(t, Config{Default: func(ctx context.Context, task *Task) (Result, error) {
		if ran.Add(1) == 1 {
			close(begun)
		}
		select {
		case <-release:
			return echoHandler(ctx, task)
		case <-ctx.Done():
			return Result{}, context.Cause(ctx)
		}
	}})
	call, cut := context.WithCancel(t.Context())
	first := make(chan error, 1)
	go func() {
		_, err := ld.doTask(call, 101)
		first <- err
	}()
	<-begun
	cut()
	if err := <-first; status.Code(err) != codes.Canceled {
		t.Fatalf("the call that was cut ended with %v", err)
	}
	if held := ld.describe().GetHeld(); len(held) != 1 || held[0] != 101 {
		t.Fatalf("it holds %v", held)
	}
	ld.from = &taskraftv1.Caller{ClusterId: "c1", Term: 6} // the next leader
	close(release)
	for range 2 {
		resp, err := ld.doTask(t.Context(), 101)
		if err != nil || resp.GetCompletion().GetFence() != 101 {
			t.Fatalf("got %v, %v", resp, err)
		}
	}
	if n := ran.Load(); n != 1 {
		t.Error(invariant.Violation("S7", "the handler ran %d times", n))
	}
	ld.check(&taskraftv1.OutcomeReply{Task: 1, Fence: 101, Outcome: taskraftv1.Outcome_ACCEPTED})
	r.wantSettled(Settled{Task: 1, Fence: 101, Attempt: 1, Queue: "q", Verb: VerbComplete, Outcome: taskraftv1.Outcome_ACCEPTED})
	if held := ld.describe().GetHeld(); len(held) != 0 {
		t.Errorf("after its outcome it holds %v", held)
	}
	stopPushWorker(r, ld)
}

// After a restore, a push worker registers with the new cluster and serves only that cluster,
// although its term is lower.
func TestPushFollowsRestore(t *testing.T) {
	r, ld := startPushWorker(t, Config{Default: echoHandler})
	old := ld.from
	ld.masters.Restore("c2", ld.masters.Masters[0])
	select {
	case <-ld.registered:
	case <-time.After(testTimeout):
		t.Fatal("the worker does not register with the new cluster")
	}
	ld.from = &taskraftv1.Caller{ClusterId: "c2", Term: 1}
	ld.describe()
	if _, err := ld.Describe(t.Context(), &taskraftv1.DescribeRequest{Caller: old}); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("a call from the old cluster: %v", err)
	}
	stopPushWorker(r, ld)
}

// stopPushWorker shuts a push worker down gracefully, and polls it until it sends its goodbye.
func stopPushWorker(r *runningWorker, ld *fakeLeader) {
	ld.t.Helper()
	r.stop()
	for !ld.check().GetGoodbye() {
	}
	if err := <-r.runErr; err != nil {
		ld.t.Errorf("ended with %v", err)
	}
}

// A call is rejected if it comes from a deposed leader or another cluster, or is meant for another
// process.
func TestPushRejectsInvalidCalls(t *testing.T) {
	r, ld := startPushWorker(t, Config{Default: echoHandler})
	good := ld.from
	for _, c := range []struct {
		name string
		from *taskraftv1.Caller
		boot string
	}{
		{"lower term", &taskraftv1.Caller{ClusterId: "c1", Term: 4}, ld.bootID},
		{"another cluster", &taskraftv1.Caller{ClusterId: "d", Term: 9}, ld.bootID},
		{"another process", good, "b2"},
	} {
		as := &taskraftv1.Assignment{Task: 1, Fence: 101}
		_, do := ld.DoTask(t.Context(), &taskraftv1.DoTaskRequest{Caller: c.from, BootId: c.boot, Assignment: as})
		_, stop := ld.StopTask(t.Context(), &taskraftv1.StopTaskRequest{Caller: c.from, BootId: c.boot})
		_, check := ld.Check(t.Context(), &taskraftv1.CheckRequest{Caller: c.from, BootId: c.boot})
		for _, err := range []error{do, stop, check} {
			if status.Code(err) != codes.FailedPrecondition {
				t.Errorf("%s: %v", c.name, err)
			}
		}
	}
	if _, err := ld.DoTask(t.Context(), &taskraftv1.DoTaskRequest{Caller: good, BootId: ld.bootID}); status.Code(err) != codes.InvalidArgument {
		t.Errorf("without an assignment: %v", err)
	}
	_, err := ld.DoTask(t.Context(), &taskraftv1.DoTaskRequest{Caller: good, BootId: ld.bootID, Join: true, Assignment: &taskraftv1.Assignment{Fence: 7}})
	if status.Code(err) != codes.NotFound {
		t.Errorf("a join of nothing: %v", err)
	}
	stopPushWorker(r, ld)
}

// An aborted attempt still returns a report, and a draining worker releases new assignments.
func TestPushStopAndDrain(t *testing.T) {
	begun := make(chan struct{})
	r, ld := startPushWorker(t, Config{Default: func(ctx context.Context, _ *Task) (Result, error) {
		close(begun)
		<-ctx.Done()
		return Result{}, context.Cause(ctx)
	}})
	done := make(chan *taskraftv1.DoTaskResponse, 1)
	go func() {
		resp, _ := ld.doTask(t.Context(), 101)
		done <- resp
	}()
	<-begun
	_, err := ld.StopTask(t.Context(), &taskraftv1.StopTaskRequest{Caller: ld.from, BootId: ld.bootID, Abort: &taskraftv1.Abort{Task: 1, Fence: 101, Reason: "cancelled"}})
	if err != nil {
		t.Fatal(err)
	}
	if resp := <-done; resp.GetFailure().GetError() != ErrCancelled.Error() {
		t.Errorf("the stopped execution reports %v", resp)
	}
	r.stop()
	if !ld.check().GetDraining() {
		t.Error("it does not report that it drains")
	}
	resp, err := ld.doTask(t.Context(), 102)
	if err != nil || resp.GetRelease().GetFence() != 102 {
		t.Errorf("while it drains: %v, %v", resp, err)
	}
	ld.check(&taskraftv1.OutcomeReply{Task: 1, Fence: 101}, &taskraftv1.OutcomeReply{Task: 2, Fence: 102})
	stopPushWorker(r, ld)
}

func TestPushConfiguration(t *testing.T) {
	for _, p := range []*Push{{}, {Listener: &net.TCPListener{}, Advertise: "nowhere"}} {
		cfg := Config{Default: echoHandler, Push: p}
		if err := cfg.setDefaultsAndValidate("0123456789"); err == nil {
			t.Errorf("%+v is accepted", p)
		}
	}
}

// A push worker with a cluster key or a token accepts only the certificates of masters, and not
// those of clients, other workers or commands.
func TestPushAcceptsOnlyMasters(t *testing.T) {
	key, err := trust.ParseKey(trust.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	newCredentials := func(role trust.Role) *trust.Credentials {
		p, err := trust.FromKeys([]*trust.Key{key}, role, "test")
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	token, err := trust.ParseToken(trust.NewToken(key.Pin()))
	if err != nil {
		t.Fatal(err)
	}
	holder, err := trust.FromToken(token)
	if err != nil {
		t.Fatal(err)
	}
	for name, worker := range map[string]*trust.Credentials{"the cluster key": newCredentials(trust.Root), "a token": holder} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server := newPushServer(worker)
		taskraftv1.RegisterTaskExecutorServer(server, taskraftv1.UnimplementedTaskExecutorServer{})
		served := make(chan error, 1)
		go func() { served <- server.Serve(l) }()
		t.Cleanup(func() {
			server.Stop()
			<-served
		})
		callers := map[*trust.Credentials]codes.Code{
			newCredentials(trust.Master): codes.Unimplemented, // the call was accepted
			newCredentials(trust.Root):   codes.Unavailable, newCredentials(trust.Guest): codes.Unavailable, holder: codes.Unavailable,
		}
		for caller, want := range callers {
			cfg := caller.Client(trust.GRPC)
			cfg.VerifyConnection = nil // do not verify the worker's certificate
			conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(credentials.NewTLS(cfg)))
			if err != nil {
				t.Fatal(err)
			}
			if _, err = taskraftv1.NewTaskExecutorClient(conn).Describe(t.Context(), &taskraftv1.DescribeRequest{}); status.Code(err) != want {
				t.Errorf("a worker with %s is called: %v, want %s", name, err, want)
			}
			conn.Close()
		}
	}
}

// A push worker may shut down before its server has started. The race detector checks this test.
func TestPushWorkerStopsWhileItStarts(t *testing.T) {
	ms := newFakeMasters(t, 1)
	ms.Call = func(ctx context.Context, _ *leaderconntest.Master, _ proto.Message) (proto.Message, error) {
		<-ctx.Done() // the registration never finishes
		return nil, ctx.Err()
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 20 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		err = Run(ctx, Config{
			Masters: ms.Addrs(), Push: &Push{Listener: l}, Logger: slog.New(slog.DiscardHandler),
			Default: func(context.Context, *Task) (Result, error) { return Result{}, nil },
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
