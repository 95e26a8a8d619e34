package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/verify/checker"
)

// callTimeout is short, so that faults leave unknown outcomes behind.
const callTimeout = time.Second

// clientPool runs the clients. Each client makes one call at a time and records it for the checker.
type clientPool struct {
	bed          *testbed
	maxPause     time.Duration // the longest pause of a client between two calls
	running      sync.WaitGroup
	cancelAll    context.CancelFunc
	paddingBytes atomic.Int64 // extra bytes in each submit, to make the log grow

	archived []checker.ArchivedTask // owned by writeHistory until stop returns

	mu     sync.Mutex
	ops    map[string][]checker.Op
	acked  []uint64
	finals []checker.Final
}

func newClientPool(s *testbed, pause time.Duration) *clientPool {
	return &clientPool{bed: s, maxPause: pause, ops: make(map[string][]checker.Op)}
}

func (c *clientPool) start(ctx context.Context, n int, history bool) {
	ctx, c.cancelAll = context.WithCancel(ctx)
	if history {
		c.running.Go(func() { c.writeHistory(ctx) })
	}
	for i := range n {
		c.running.Go(func() { c.runClient(ctx, fmt.Sprintf("c%d", i+1)) })
	}
}

func (c *clientPool) stop() {
	c.cancelAll()
	c.running.Wait()
}

// runClient makes random submit, get and cancel calls as the named client until ctx is done.
func (c *clientPool) runClient(ctx context.Context, name string) {
	party := mainParty
	if name == "c3" || name == "c4" {
		party = sideParty
	}
	cl, err := client.New(client.Config{
		Masters: c.bed.cluster.Addrs(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			return c.bed.net.Dial(ctx, party, addr)
		})},
	})
	if err != nil {
		panic(err) // the configuration is fixed and valid
	}
	defer cl.Close()
	var ownTasks []uint64
	stream := 0
	for n := 0; ctx.Err() == nil; n++ {
		op := checker.Op{Client: fmt.Sprintf("%s.%d", name, stream)}
		switch p := rand.IntN(10); {
		case p < 6 || len(ownTasks) == 0:
			c.submit(cl, &op, fmt.Sprintf("%s-%d", name, n))
			if op.Outcome == checker.OK {
				ownTasks = append(ownTasks, op.Task)
			}
		case p < 9:
			c.get(cl, &op, ownTasks[max(0, len(ownTasks)-1-rand.IntN(20))])
		default:
			c.cancel(cl, &op, ownTasks[max(0, len(ownTasks)-1-rand.IntN(5))])
		}
		if op.Outcome == checker.Maybe {
			stream++ // the call may still take effect later, so further calls count as another client's
		}
		c.recordOp(name, op)
		_ = sleep.For(ctx, rand.N(max(c.maxPause, 1))) // the loop condition checks ctx
	}
}

func (c *clientPool) recordOp(name string, op checker.Op) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ops[name] = append(c.ops[name], op)
	if op.Kind == "submit" && op.Outcome == checker.OK {
		c.acked = append(c.acked, op.Task)
	}
}

// countCalls counts the calls that started and returned between from and to, and the successful
// writes among them. If party is sideParty, it counts only that party's clients, and otherwise all
// clients.
func (c *clientPool) countCalls(party string, from, to time.Time) (calls, changes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, ops := range c.ops {
		if party == sideParty && name != "c3" && name != "c4" {
			continue
		}
		for _, op := range ops {
			if op.Call < from.UnixNano() || op.Return > to.UnixNano() {
				continue
			}
			calls++
			if op.Kind != "get" && op.Outcome == checker.OK {
				changes++
			}
		}
	}
	return calls, changes
}

// timeCall runs do with callTimeout, and records its start time, end time and outcome in op.
func timeCall(op *checker.Op, do func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	op.Call = time.Now().UnixNano()
	err := do(ctx)
	op.Return = time.Now().UnixNano()
	op.Outcome = checker.OK
	if err != nil {
		op.Outcome = checker.Maybe
		if isDefiniteFailure(err) {
			op.Outcome = checker.Fail
		}
	}
}

// isDefiniteFailure reports whether an error means that the call had no effect.
func isDefiniteFailure(err error) bool {
	if errors.Is(err, client.ErrUncertain) || errors.Is(err, context.DeadlineExceeded) {
		return false
	}
	if e, rejected := errors.AsType[*client.Error](err); rejected {
		return slices.Contains([]codes.Code{codes.InvalidArgument, codes.NotFound, codes.AlreadyExists, codes.FailedPrecondition, codes.ResourceExhausted}, e.Code)
	}
	return errors.Is(err, client.ErrNoLeader)
}

func (c *clientPool) submit(cl *client.Client, op *checker.Op, request string) {
	op.Kind, op.Request = "submit", request
	sleep, failures := "0.02", 0
	switch rand.IntN(40) {
	case 0:
		sleep = "3"
	case 1, 2, 3:
		failures = 1
	}
	body, err := json.Marshal(map[string]any{"argv": []string{"sh", "-c", c.bed.taskScript(sleep, failures), strings.Repeat("-", int(c.paddingBytes.Load()))}})
	if err != nil {
		panic(err) // cannot happen: the value holds only strings
	}
	timeCall(op, func(ctx context.Context) error {
		r, err := cl.Submit(ctx, client.Task{
			Queue: queueName, Kind: "command", Payload: body, ContentType: "application/json", RequestID: request,
			BackoffBase: 100 * time.Millisecond, MaxAttempts: 5, Timeout: time.Minute,
		})
		op.Task, op.Index = r.ID, r.Index
		return err
	})
}

func (c *clientPool) get(cl *client.Client, op *checker.Op, id uint64) {
	op.Kind, op.Task = "get", id
	timeCall(op, func(ctx context.Context) error {
		t, err := cl.Get(ctx, id)
		op.State, op.Result = stateName(t.GetState()), string(t.GetResult())
		return err
	})
}

func (c *clientPool) cancel(cl *client.Client, op *checker.Op, id uint64) {
	op.Kind, op.Task = "cancel", id
	timeCall(op, func(ctx context.Context) error {
		_, t, err := cl.Cancel(ctx, id, "chaos")
		op.State = stateName(t.GetState())
		return err
	})
}

// stateName returns the name of a task state as the state machine spells it.
func stateName(s taskraftv1.TaskState) string { return strings.TrimPrefix(s.String(), "TASK_STATE_") }

// drain waits for every acknowledged task to finish, and records its state. After the deadline of
// ctx it reads the remaining tasks without waiting for them. It does not fail then, because reading
// thousands of finished tasks can take that long on a busy machine.
func (c *clientPool) drain(ctx context.Context) error {
	cl, err := client.New(client.Config{Masters: c.bed.cluster.Addrs()})
	if err != nil {
		return err
	}
	defer cl.Close()
	for _, id := range c.acked {
		t, err := cl.Wait(ctx, id)
		// If the task has not finished in time, record its current state. The checker then reports
		// it as a violation of liveness (L1).
		if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			err = withTimeout(context.WithoutCancel(ctx), healTimeout, func(ctx context.Context) (err error) {
				t, err = cl.Get(ctx, id)
				return err
			})
		}
		f := checker.Final{Task: id, State: stateName(t.GetState()), Result: string(t.GetResult())}
		switch e, rejected := errors.AsType[*client.Error](err); {
		case rejected && e.Code == codes.NotFound:
			f.Gone = true
		case err != nil:
			return fmt.Errorf("wait for task %d: %w", id, err)
		}
		c.finals = append(c.finals, f)
	}
	return nil
}

func (c *clientPool) save() error {
	errs := []error{writeJSONLines(filepath.Join(c.bed.dir, "archived.jsonl"), c.archived)}
	for name, ops := range c.ops {
		errs = append(errs, writeJSONLines(filepath.Join(c.bed.dir, "ops-"+name+".jsonl"), ops))
	}
	return errors.Join(append(errs, writeJSONLines(filepath.Join(c.bed.dir, "final.jsonl"), c.finals))...)
}
