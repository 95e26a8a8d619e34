package worker_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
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
	kinds := []string{"charge", "charge", "fallback", "sleep", "child"}
	if depth > 0 {
		kinds = []string{"sequence", "group", "saga", "failed saga", "race"}
	}
	node := handlerNode{kind: kinds[r.IntN(len(kinds))], name: name}
	for i := 0; depth > 0 && i < 2; i++ {
		node.children = append(node.children, generateSagaNode(r, fmt.Sprint(name, ".", i), r.IntN(depth)))
	}
	return node
}

// sagaTask is one task with a generated handler. It cancels itself at its cancelAt-th position, and fails
// once at its failAt-th. Each step and compensation is a position.
type sagaTask struct {
	root             handlerNode
	client           *client.Client
	cancelAt, failAt int

	mu        sync.Mutex
	positions map[string]bool
	effects   map[string]int
	sagaOf    map[string]string // by charge
	succeeded map[string]bool   // the sagas that have succeeded in the latest run
}

// pass is called at each position. It returns the injected failure, if any.
func (p *sagaTask) pass(ctx context.Context, position string) error {
	p.mu.Lock()
	isNew := !p.positions[position]
	p.positions[position] = true
	count := len(p.positions)
	p.mu.Unlock()
	switch {
	case isNew && count == p.cancelAt:
		_, _, err := p.client.Cancel(context.WithoutCancel(ctx), worker.TaskOf(ctx).ID, "")
		return err
	case isNew && count == p.failAt:
		return errKilled
	}
	return nil
}

// effect returns the function of a step that has one effect.
func (p *sagaTask) effect(name string) func(context.Context) error {
	return func(ctx context.Context) error {
		if err := p.pass(ctx, "before "+name); err != nil {
			return err
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.effects[name]++
		return nil
	}
}

type sagaScope struct {
	*worker.Saga
	name string
}

func (p *sagaTask) inSaga(ctx context.Context, name string, block func(context.Context, sagaScope) error) error {
	ctx, saga := worker.NewSaga(ctx, name)
	err := saga.Finish(block(ctx, sagaScope{saga, name}))
	p.mu.Lock()
	defer p.mu.Unlock()
	p.succeeded[name] = err == nil
	return err
}

func (p *sagaTask) charge(ctx context.Context, saga sagaScope, name string) error {
	p.mu.Lock()
	p.sagaOf[name] = saga.name
	p.mu.Unlock()
	err := runStep(ctx, name, p.effect(name))
	if err == nil {
		saga.OnFailure("refund "+name, p.effect("refund "+name))
	}
	return err
}

func (p *sagaTask) run(ctx context.Context, saga sagaScope, node handlerNode) error {
	sequence := func(ctx context.Context, saga sagaScope) error {
		for _, part := range node.children {
			if err := p.run(ctx, saga, part); err != nil {
				return err
			}
		}
		return nil
	}
	switch node.kind {
	case "charge":
		return p.charge(ctx, saga, node.name)
	case "fallback":
		err := runStep(ctx, node.name+" card", func(context.Context) error { return worker.Permanent(errDeclined) })
		if _, isDeclined := errors.AsType[*worker.StepError](err); !isDeclined {
			return err
		}
		return p.charge(ctx, saga, node.name)
	case "sleep":
		return worker.Sleep(ctx, node.name, time.Millisecond)
	case "child":
		_, err := child.Call(ctx, node.name, 1)
		return err
	case "sequence":
		return sequence(ctx, saga)
	case "saga":
		return p.inSaga(ctx, node.name, sequence)
	case "failed saga":
		_ = p.inSaga(ctx, node.name, func(ctx context.Context, saga sagaScope) error {
			return errors.Join(sequence(ctx, saga), worker.Permanent(errDeclined))
		})
		return nil
	case "race":
		racing, cancel := context.WithCancel(ctx)
		defer cancel()
		g, _ := worker.NewGroup(ctx)
		g.Go(func() error {
			return p.inSaga(racing, node.name, func(ctx context.Context, saga sagaScope) error {
				return errors.Join(p.run(ctx, saga, node.children[0]), waitSignal(ctx, "never "+node.name, 0))
			})
		})
		err := p.run(ctx, saga, node.children[1])
		cancel()
		_ = g.Wait()
		return err
	}
	g, _ := worker.NewGroup(ctx)
	for _, part := range node.children {
		g.Go(func() error { return p.run(ctx, saga, part) })
	}
	return g.Wait()
}

func (p *sagaTask) handle(ctx context.Context) error {
	p.mu.Lock()
	p.succeeded = make(map[string]bool)
	p.mu.Unlock()
	return p.inSaga(ctx, "all", func(ctx context.Context, saga sagaScope) error { return p.run(ctx, saga, p.root) })
}

// problems lists the charges that did not happen once and stay, or get one refund.
func (p *sagaTask) problems() (all []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, saga := range p.sagaOf {
		charges, wantRefunds := p.effects[name], p.effects[name]
		if p.succeeded[saga] {
			wantRefunds = 0
		}
		if refunds := p.effects["refund "+name]; charges > 1 || refunds != wantRefunds {
			all = append(all, fmt.Sprintf("%s has %d charges and %d refunds, want %d", name, charges, refunds, wantRefunds))
		}
	}
	return all
}

func TestGeneratedSagasSurviveACancellationAtEveryPosition(t *testing.T) {
	m := tasktest.Start(t)
	var tasks sync.Map
	m.Work(worker.Config{Slots: 64, Handlers: task.Handlers(doubleChildRoute, task.Workflow(flow, func(ctx context.Context, n int) (string, error) {
		p, _ := tasks.Load(n)
		return "", p.(*sagaTask).handle(ctx)
	}))})
	run := func(seed uint64, cancelAt, failAt int) (positions int) {
		p := &sagaTask{
			root: generateSagaNode(rand.New(rand.NewPCG(seed, 0)), "f", 3), client: m.Client(), cancelAt: cancelAt, failAt: failAt,
			positions: make(map[string]bool), effects: make(map[string]int), sagaOf: make(map[string]string),
		}
		n := int(seed)<<16 | cancelAt<<8 | failAt
		tasks.Store(n, p)
		_, err := flow.Run(t.Context(), m.Client(), n)
		if ended, _ := errors.AsType[*client.EndedError](err); err != nil && (cancelAt == 0 || ended == nil || ended.Task.GetState().String() != "CANCELLED") {
			t.Errorf("seed %d, cancelled at %d, failed at %d: %v", seed, cancelAt, failAt, err)
		}
		if problems := p.problems(); problems != nil {
			t.Error(invariant.Violation("S58", "seed %d, cancelled at %d, failed at %d: %q", seed, cancelAt, failAt, problems))
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		return len(p.positions)
	}
	for seed := range *seeds * 3 {
		var all sync.WaitGroup
		for cancelAt := range run(seed, 0, 0) {
			for _, failAt := range slices.Compact([]int{0, cancelAt, cancelAt + 2, cancelAt + 3}) {
				all.Go(func() { run(seed, cancelAt+1, failAt) })
			}
		}
		all.Wait()
	}
}
