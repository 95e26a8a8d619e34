package clustersim

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/verify/checker"
)

// program is a user's program that submits, reads, asks and cancels tasks with the SDK, over gRPC.
// The SDK retries calls and follows the leader. Some responses are lost as if the connection had
// broken, after the masters have applied the call.
type program struct {
	*caller
	incarnation int // part of the client's name in the history; incremented after a call with an unknown outcome
	calls       int

	lastAnswer tallyAnswer
	callCounter
}

func newProgram(env *simEnv, k int) *program {
	p := &program{caller: newCaller(env, fmt.Sprintf("p%d", k+1), uint64(400+k))}
	p.host = env.net.hosts[programAddress(k)]
	return p
}

// run makes calls until the faults stop. It waits for the response to its last call.
func (p *program) run(ctx context.Context) {
	cfg := client.Config{Logger: p.log, DialOptions: []grpc.DialOption{
		grpc.WithUnaryInterceptor(p.interceptCall),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return p.net.dial(ctx, p.host, 0, addr) }),
	}}
	for i := range p.masters {
		if i == 0 || p.rng.IntN(2) == 0 { // the SDK discovers the other masters
			cfg.Masters = append(cfg.Masters, apiAddress(i))
		}
	}
	sdk, err := client.New(cfg)
	if err != nil {
		p.failf("start the SDK: %v", err)
		return
	}
	defer sdk.Close()
	for !p.faultsOver.Load() && sleep(ctx, p.randomDuration(p.rng, p.swarm.maxThinkTime)) == nil {
		op := checker.Op{Client: fmt.Sprintf("%s.%d", p.name, p.incarnation)}
		switch n := p.rng.IntN(10); {
		case n < 3 && p.swarm.workflows:
			p.ask(ctx, sdk)
		case n < 6:
			p.submit(ctx, sdk, &op)
		case n < 9:
			p.get(ctx, sdk, &op)
		default:
			p.cancel(ctx, sdk, &op)
		}
		if op.Outcome == checker.Maybe {
			p.incarnation++
		}
		if op.Outcome != "" {
			p.journal.recordCall(op)
			p.reached("SDK: " + op.Kind + " " + op.Outcome)
		}
	}
}

// interceptCall is a gRPC interceptor that loses some responses, and simulates redirect loops.
func (p *program) interceptCall(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	if !strings.Contains(method, "TaskService") { // the SDK's internal calls
		return invoke(ctx, method, req, reply, conn, opts...)
	}
	p.checkCallRate()
	if err := invoke(ctx, method, req, reply, conn, opts...); err != nil {
		return p.redirectInLoop(conn, err)
	}
	if p.faultChance(p.swarm.callLossRate) {
		p.reached("SDK: answer lost")
		return status.Error(codes.Unavailable, "connection reset by peer")
	}
	return nil
}

// timeCall runs do, and records its times and outcome in op. The timeout is usually longer than any
// fault.
func (p *program) timeCall(ctx context.Context, op *checker.Op, do func(context.Context) error) error {
	timeout := 2 * time.Minute
	if p.rng.IntN(4) == 0 {
		timeout = 100*time.Millisecond + p.randomDuration(p.rng, 2*time.Second)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	op.Call = nowNanos()
	err := do(ctx)
	op.Return, op.Outcome = nowNanos(), checker.OK
	switch {
	case errors.Is(err, client.ErrUncertain):
		op.Outcome = checker.Maybe
	case err != nil: // the SDK guarantees that the call had no effect
		op.Outcome = checker.Fail
	}
	return err
}

// intentPrefix starts a payload that identifies its submit (see checker.Op.Intent).
const intentPrefix = "for "

func (p *program) submit(ctx context.Context, sdk *client.Client, op *checker.Op) {
	p.calls++
	op.Kind, op.Intent = "submit", fmt.Sprintf("%s-%d", p.name, p.calls)
	t := client.Task{
		Queue: []string{"a", "b"}[p.rng.IntN(2)], Kind: "k", Payload: []byte(intentPrefix + op.Intent),
		BackoffBase: time.Second, BackoffMax: 4 * time.Second,
	}
	if p.rng.IntN(2) == 0 { // without a request id, only the SDK's call number identifies a retry
		op.Request, t.RequestID = op.Intent, op.Intent
	}
	_ = p.timeCall(ctx, op, func(ctx context.Context) error {
		r, err := sdk.Submit(ctx, t)
		op.Task, op.Index = r.ID, r.Index
		return err
	})
}

func (p *program) get(ctx context.Context, sdk *client.Client, op *checker.Op) {
	id := p.journal.randomAckedTask(p.rng.IntN)
	if id == 0 {
		return
	}
	op.Kind, op.Task = "get", id
	err := p.timeCall(ctx, op, func(ctx context.Context) error {
		t, err := sdk.Get(ctx, id)
		op.State = strings.TrimPrefix(t.GetState().String(), "TASK_STATE_")
		if op.State == "SUCCEEDED" {
			op.Result = string(t.GetResult())
		}
		return err
	})
	if e, ok := errors.AsType[*client.Error](err); ok && e.Code == codes.NotFound {
		p.failf("task %d was acknowledged, and %s is told that there is none (S1)", id, p.name)
	}
}

func (p *program) cancel(ctx context.Context, sdk *client.Client, op *checker.Op) {
	id := p.journal.randomAckedTask(p.rng.IntN)
	if id == 0 {
		return
	}
	op.Kind, op.Task = "cancel", id
	_ = p.timeCall(ctx, op, func(ctx context.Context) error {
		_, _, err := sdk.Cancel(ctx, id, "no longer wanted")
		return err
	})
}
