package worker_test

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// generateSagaNode returns a random handler with caught errors, sagas, branches and races.
func generateSagaNode(r *rand.Rand, name string, depth int) handlerNode {
	kinds := []string{"charge", "charge", "charge", "charge", "fallback", "fallback", "sleep", "child", "no refund"}
	if depth > 0 {
		kinds = []string{"sequence", "group", "saga", "saga", "failed saga", "caught refund", "failed group", "unawaited group", "race", "close race", "unawaited race"}
	}
	node := handlerNode{kind: kinds[r.IntN(len(kinds))], name: name}
	for i := 0; depth > 0 && i < 2; i++ {
		node.children = append(node.children, generateSagaNode(r, fmt.Sprint(name, ".", i), r.IntN(depth)))
	}
	return node
}

// sagaFaults holds the positions at which a task is disturbed. Each step and compensation is a position,
// and the first position is 1.
type sagaFaults struct {
	cancelAt, failAt  int // before the effect
	crashAt           int // between the effect and its record
	cancelsAfterCrash bool
}

var errNoRefund = errors.New("the account is closed")

// sagaTask is one task with a generated handler.
type sagaTask struct {
	root   handlerNode
	client *client.Client
	faults sagaFaults
	crash  chan uint64 // gets the task's id when its worker has to stop

	mu        sync.Mutex
	positions map[string]bool
	effects   map[string]int
	sagaOf    map[string]string // by charge
	succeeded map[string]bool   // the sagas that have succeeded in the latest run

	failedRefunds map[string]bool
	wasCancelled  bool
	isRepaired    atomic.Bool
}

// pass is called at each position. It calls effect, unless it injects a failure first.
func (p *sagaTask) pass(ctx context.Context, position string, effect func()) error {
	p.mu.Lock()
	isNew := !p.positions[position]
	p.positions[position] = true
	count := len(p.positions)
	p.mu.Unlock()
	switch {
	case isNew && count == p.faults.cancelAt:
		if err := p.cancel(context.WithoutCancel(ctx), worker.TaskOf(ctx).ID); err != nil {
			return err
		}
	case isNew && count == p.faults.failAt:
		return errKilled
	}
	p.mu.Lock()
	effect()
	p.mu.Unlock()
	if isNew && count == p.faults.crashAt {
		p.crash <- worker.TaskOf(ctx).ID
		<-ctx.Done()
		return ctx.Err()
	}
	return nil
}

func (p *sagaTask) cancel(ctx context.Context, id uint64) error {
	p.mu.Lock()
	p.wasCancelled = true
	p.mu.Unlock()
	_, _, err := p.client.Cancel(ctx, id, "")
	return err
}

// effect returns the function of a step that has one effect.
func (p *sagaTask) effect(name string) func(context.Context) error {
	return func(ctx context.Context) error { return p.pass(ctx, name, func() { p.effects[name]++ }) }
}

// failedRefund returns a compensation that fails permanently until the task is repaired. Every replay calls it
// again. For half of the names, it fails through a step with a policy.
func (p *sagaTask) failedRefund(name string) func(context.Context) error {
	refund := func(ctx context.Context) (any, error) {
		if p.isRepaired.Load() {
			return nil, p.effect(name)(ctx)
		}
		err := p.pass(ctx, name, func() { p.failedRefunds[name] = true })
		return nil, cmp.Or(err, errNoRefund)
	}
	return func(ctx context.Context) error {
		if strings.HasSuffix(name, "0") {
			_, err := worker.StepWith(ctx, name+" at the bank", worker.StepPolicy{BackoffBase: time.Millisecond}, refund)
			return err
		}
		_, err := refund(ctx)
		if err == errNoRefund {
			return worker.Permanent(err)
		}
		return err
	}
}

// onlyFailedRefund returns err if it reports a failed compensation, and otherwise nil.
func onlyFailedRefund(err error) error {
	if err != nil && strings.Contains(err.Error(), errNoRefund.Error()) {
		return err
	}
	return nil
}

type sagaScope struct {
	*worker.Saga
	name    string
	hasWork bool // the saga has a compensation
}

// inSaga runs block in a saga. If that saga succeeds, outer gets a compensation for it. outer may be nil.
func (p *sagaTask) inSaga(ctx context.Context, outer *sagaScope, name string, block func(context.Context, *sagaScope) error) error {
	ctx, saga := worker.NewSaga(ctx, name)
	scope := &sagaScope{Saga: saga, name: name}
	err := saga.Finish(block(ctx, scope))
	p.mu.Lock()
	defer p.mu.Unlock()
	p.succeeded[name] = err == nil
	if err == nil && outer != nil && scope.hasWork {
		p.sagaOf[name] = outer.name
		outer.hasWork = true
		outer.OnFailure("refund "+name, p.effect("refund "+name))
	}
	return err
}

func (p *sagaTask) charge(ctx context.Context, saga *sagaScope, name string, refund func(string) func(context.Context) error) error {
	p.mu.Lock()
	p.sagaOf[name] = saga.name
	p.mu.Unlock()
	err := runStep(ctx, name, p.effect(name))
	if err == nil {
		saga.hasWork = true
		saga.OnFailure("refund "+name, refund("refund "+name))
	}
	return err
}

func (p *sagaTask) run(ctx context.Context, saga *sagaScope, node handlerNode) error {
	sequence := func(ctx context.Context, saga *sagaScope) error {
		for _, part := range node.children {
			if err := p.run(ctx, saga, part); err != nil {
				return err
			}
		}
		return nil
	}
	switch node.kind {
	case "charge":
		return p.charge(ctx, saga, node.name, p.effect)
	case "no refund":
		return p.charge(ctx, saga, node.name, p.failedRefund)
	case "fallback":
		err := runStep(ctx, node.name+" card", decline)
		if _, isDeclined := errors.AsType[*worker.StepError](err); !isDeclined {
			return err
		}
		return p.charge(ctx, saga, node.name, p.effect)
	case "sleep":
		return worker.Sleep(ctx, node.name, time.Millisecond)
	case "child":
		_, err := child.Call(ctx, node.name, 1)
		return err
	case "sequence":
		return sequence(ctx, saga)
	case "saga":
		return p.inSaga(ctx, saga, node.name, sequence)
	case "failed saga":
		return onlyFailedRefund(p.inSaga(ctx, saga, node.name, func(ctx context.Context, saga *sagaScope) error {
			return errors.Join(sequence(ctx, saga), worker.Permanent(errDeclined))
		}))
	case "caught refund":
		err := p.inSaga(ctx, saga, node.name, func(ctx context.Context, saga *sagaScope) error {
			saga.OnFailure("void "+node.name, func(ctx context.Context) error {
				return cmp.Or(p.pass(ctx, "void "+node.name, func() {}), worker.Permanent(errDeclined))
			})
			return worker.Permanent(errDeclined)
		})
		if !worker.IsPermanent(err) {
			return err
		}
		return sequence(ctx, saga)
	case "failed group", "unawaited group":
		return onlyFailedRefund(p.inSaga(ctx, saga, node.name, func(ctx context.Context, saga *sagaScope) error {
			return p.failGroup(ctx, saga, node)
		}))
	case "race", "close race", "unawaited race":
		return p.race(ctx, saga, node)
	}
	g, _ := worker.NewGroup(ctx)
	for _, part := range node.children {
		g.Go(func() error { return p.run(ctx, saga, part) })
	}
	return g.Wait()
}

// failGroup runs the children of node in branches, and a step that fails beside them.
func (p *sagaTask) failGroup(ctx context.Context, saga *sagaScope, node handlerNode) error {
	g, groupCtx := worker.NewGroup(ctx)
	for _, part := range node.children {
		g.Go(func() error { return p.run(groupCtx, saga, part) })
	}
	fail := func() error { return runStep(ctx, node.name+" card", decline) }
	if node.kind == "unawaited group" {
		return fail()
	}
	g.Go(fail)
	return errors.Join(g.Wait(), worker.Permanent(errDeclined))
}

// race runs the first child of node in a saga, which it cancels after the second child. Only in a close
// race can that saga complete.
func (p *sagaTask) race(ctx context.Context, saga *sagaScope, node handlerNode) error {
	racing, cancel := context.WithCancel(ctx)
	defer cancel()
	g, _ := worker.NewGroup(ctx)
	g.Go(func() error {
		return p.inSaga(racing, saga, node.name, func(ctx context.Context, saga *sagaScope) error {
			err := p.run(ctx, saga, node.children[0])
			if node.kind == "close race" {
				return err
			}
			return errors.Join(err, waitSignal(ctx, "never "+node.name, 0))
		})
	})
	err := p.run(ctx, saga, node.children[1])
	cancel()
	if node.kind == "unawaited race" {
		return err
	}
	return errors.Join(err, onlyFailedRefund(g.Wait()))
}

func (p *sagaTask) handle(ctx context.Context) error {
	p.mu.Lock()
	p.succeeded = make(map[string]bool)
	p.mu.Unlock()
	return p.inSaga(ctx, nil, "all", func(ctx context.Context, saga *sagaScope) error { return p.run(ctx, saga, p.root) })
}

// problems lists the charges that did not happen once and stay, or get one refund. A saga that has
// succeeded counts as a charge of its outer saga. A crash may repeat effects.
func (p *sagaTask) problems() (all []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, saga := range p.sagaOf {
		charges, refunds := p.effects[name], p.effects["refund "+name]
		if p.succeeded[name] {
			charges = 1
		}
		if p.failedRefunds["refund "+name] && !p.isRepaired.Load() {
			refunds++
		}
		if p.faults.crashAt > 0 {
			charges, refunds = min(charges, 1), min(refunds, 1)
		}
		wantRefunds := charges
		if p.succeeded[saga] && (saga != "all" || !p.wasCancelled) { // a cancellation undoes the handler's last work
			wantRefunds = 0
		}
		if charges > 1 || refunds != wantRefunds {
			all = append(all, fmt.Sprintf("%s has %d charges and %d refunds, want %d", name, charges, refunds, wantRefunds))
		}
	}
	return all
}

// isExpectedEnd reports whether the task may end with err.
func (p *sagaTask) isExpectedEnd(err error) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	ended, _ := errors.AsType[*client.EndedError](err)
	if len(p.failedRefunds) > 0 {
		return ended != nil && strings.Contains(ended.Task.GetError(), errNoRefund.Error())
	}
	if ended != nil && strings.Contains(ended.Task.GetError(), `compensation "void `) {
		return true // the handler cannot catch this error in a run that only compensates
	}
	if p.wasCancelled {
		return ended != nil && ended.Task.GetState().String() == "CANCELLED"
	}
	return err == nil
}

// play runs the task on workers of its own, and returns its error. start submits or retries the task, and waits for it.
func (p *sagaTask) play(ctx context.Context, m *tasktest.Master, queue string, start func() error) error {
	cfg := worker.Config{
		Slots: 8, DrainTimeout: time.Millisecond, Queues: []worker.Queue{{Name: queue}}, Logger: slog.New(slog.DiscardHandler),
		Handlers: task.Handlers(doubleChildRoute, task.Workflow(flow, func(ctx context.Context, _ int) (string, error) { return "", p.handle(ctx) })),
	}
	w := m.Work(cfg)
	defer func() { _ = w.Stop() }()
	ended := make(chan error, 1)
	go func() { ended <- start() }()
	select {
	case err := <-ended:
		return err
	case id := <-p.crash:
		err := w.Stop()
		if p.faults.cancelsAfterCrash && err == nil {
			err = p.cancel(ctx, id)
		}
		w = m.Work(cfg)
		return errors.Join(err, <-ended)
	}
}

// retry retries the task, and waits for it. It returns an error if the task still reports a failed refund.
func (p *sagaTask) retry(ctx context.Context, id uint64) error {
	if _, err := p.client.Retry(ctx, id); err != nil {
		return err
	}
	record, err := p.client.Wait(ctx, id)
	return cmp.Or(err, onlyFailedRefund(errors.New(record.GetError())))
}

var firstSagaSeed = flag.Uint64("first-saga-seed", 0, "the first seed of TestGeneratedSagasSurviveACancellationAtEveryPosition")

func TestGeneratedSagasSurviveACancellationAtEveryPosition(t *testing.T) {
	for seed := *firstSagaSeed; seed < *firstSagaSeed+*seeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { checkGeneratedSaga(t, seed) })
	}
}

func checkGeneratedSaga(t *testing.T, seed uint64) {
	m := tasktest.Start(t)
	m.Work(worker.Config{Slots: 64, Handlers: task.Handlers(doubleChildRoute)})
	root := generateSagaNode(rand.New(rand.NewPCG(seed, 0)), "f", 3)
	var count atomic.Int64
	run := func(faults sagaFaults) (positions int) {
		p := &sagaTask{
			root: root, client: m.Client(), faults: faults, crash: make(chan uint64, 1),
			positions: make(map[string]bool), effects: make(map[string]int), sagaOf: make(map[string]string),
			failedRefunds: make(map[string]bool),
		}
		ctx, queue := t.Context(), fmt.Sprint("q", count.Add(1))
		err := p.play(ctx, m, queue, func() error {
			_, err := flow.Run(ctx, p.client, 0, func(t *client.Task) { t.Queue = queue })
			return err
		})
		if !p.isExpectedEnd(err) {
			t.Errorf("%+v: the task has ended with %v, handler %v", faults, err, root)
		}
		if problems := p.problems(); problems != nil {
			t.Error(invariant.Violation("S58", "%+v: %q, handler %v", faults, problems, root))
		}
		if ended, ok := errors.AsType[*client.EndedError](err); ok && onlyFailedRefund(err) != nil {
			p.isRepaired.Store(true)
			if err := p.play(ctx, m, queue, func() error { return p.retry(ctx, ended.Task.GetId()) }); err != nil {
				t.Errorf("%+v: the retry has ended with %v, handler %v", faults, err, root)
			}
			if problems := p.problems(); problems != nil {
				t.Error(invariant.Violation("S58", "%+v, after a retry: %q, handler %v", faults, problems, root))
			}
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		return len(p.positions)
	}
	var all sync.WaitGroup
	for i := range run(sagaFaults{}) {
		at := i + 1
		for _, faults := range []sagaFaults{
			{cancelAt: at},
			{cancelAt: at, failAt: at - 1},
			{cancelAt: at, failAt: at + 1},
			{cancelAt: at, failAt: at + 2},
			{failAt: at},
			{crashAt: at},
			{crashAt: at, cancelsAfterCrash: true},
		} {
			all.Go(func() { run(faults) })
		}
	}
	all.Wait()
}
