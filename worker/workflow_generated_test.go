package worker_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// handlerNode is a node in the tree of a randomly generated handler. A leaf is a step or a wait,
// and an inner node combines its children.
type handlerNode struct {
	kind, name string
	children   []handlerNode
}

func generateNode(r *rand.Rand, name string, depth int) handlerNode {
	kinds := []string{"step", "child", "sleep", "signal", "race", "cancelled"}
	if depth > 0 {
		kinds = []string{"sequence", "group", "limiter", "defer", "ignore"}
	}
	f := handlerNode{kind: kinds[r.IntN(len(kinds))], name: name}
	for i := 0; depth > 0 && i < 3; i++ {
		f.children = append(f.children, generateNode(r, fmt.Sprint(name, ".", i), r.IntN(depth)))
	}
	return f
}

func (f handlerNode) killPoints() []string {
	all := []string{"before " + f.name, "after " + f.name}
	for _, p := range f.children {
		all = append(all, p.killPoints()...)
	}
	return all
}

// runMode is a way to run a generated handler. Each mode has its own queue and worker.
type runMode struct {
	name    string
	maxKept int
}

// In the mode "evicted", only two handlers can be kept, so those of concurrent tasks evict each
// other at random.
var runModes = []runMode{{name: "replayed", maxKept: -1}, {name: "kept", maxKept: 1000}, {name: "evicted", maxKept: 2}}

// generatedTask is one task that runs a generated handler. If killAt is set, the handler fails once
// at that point.
type generatedTask struct {
	root handlerNode
	c    *client.Client
	mode runMode
	// undisturbed is true if there is no kill. Every error is then a suspension, and handling it
	// must have no effect.
	undisturbed bool

	mu       sync.Mutex
	killAt   string
	killed   bool // the current run has reached killAt
	effects  []string
	attempts int
}

var errKilled = worker.RetryAfter(errors.New("killed"), time.Millisecond)

func (p *generatedTask) checkKillPoint(point string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if point == p.killAt {
		p.killAt, p.killed = "", true
	}
	if p.killed {
		return errKilled
	}
	return nil
}

func (p *generatedTask) handle(ctx context.Context) (string, error) {
	if p.mode.maxKept > 0 {
		if err := lengthenHistory(ctx); err != nil {
			return "", err
		}
	}
	got, err := p.runNode(ctx, p.root)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.attempts = worker.TaskOf(ctx).Attempt
	if p.killed {
		p.killed, err = false, errKilled
	}
	return got, err
}

func (p *generatedTask) runNode(ctx context.Context, f handlerNode) (string, error) {
	if err := p.checkKillPoint("before " + f.name); err != nil {
		return "", err
	}
	got, err := p.execNode(ctx, f)
	if err == nil {
		err = p.checkKillPoint("after " + f.name)
	}
	return fmt.Sprint(f.kind, ":", got), err
}

func (p *generatedTask) execNode(ctx context.Context, f handlerNode) (any, error) {
	switch f.kind {
	case "step", "signal":
		got, err := worker.Step(ctx, f.name, func(ctx context.Context) (string, error) {
			p.mu.Lock()
			p.effects = append(p.effects, f.name)
			p.mu.Unlock()
			if f.kind == "step" {
				return f.name, nil
			}
			return "", p.c.Signal(context.WithoutCancel(ctx), worker.TaskOf(ctx).ID, f.name, f.name)
		})
		if err != nil || f.kind == "step" {
			return got, err
		}
		return worker.WaitSignal[string](ctx, f.name, time.Hour)
	case "child":
		return child.Call(ctx, f.name, len(f.name))
	case "sleep":
		return nil, worker.Sleep(ctx, f.name, time.Millisecond)
	case "race":
		limit := worker.StartSleep(ctx, f.name, time.Hour)
		winner, err := worker.Select(ctx, limit, worker.NextSignal[int](ctx, "never", 0), child.Start(ctx, f.name, 1))
		if err == nil {
			limit.Cancel()
		}
		return winner, err
	case "cancelled":
		child.Start(ctx, f.name, 1).Cancel()
		return nil, nil
	}
	return p.runChildren(ctx, f)
}

func (p *generatedTask) runChildren(ctx context.Context, f handlerNode) (_ []string, err error) {
	got := make([]string, len(f.children))
	hasReturned := false
	defer func() {
		if f.kind == "defer" && p.undisturbed && !hasReturned {
			_, _ = p.execNode(ctx, handlerNode{kind: "step", name: f.name + " refund"})
		}
	}()
	g, inGroup := worker.NewGroup(ctx)
	running := 0
	for i, part := range f.children {
		run := func() (err error) { got[i], err = p.runNode(inGroup, part); return err }
		switch {
		case f.kind == "ignore" && p.undisturbed:
			_ = run()
		case f.kind == "group":
			g.Go(run)
		case f.kind == "limiter":
			g.Go(func() error {
				if err := worker.Await(inGroup, func() bool { return running < 2 }); err != nil {
					return err
				}
				running++
				defer func() { running-- }()
				return run()
			})
		case err == nil:
			err = run()
		}
	}
	err = errors.Join(err, g.Wait())
	hasReturned = true
	return got, err
}

// startGeneratedRunner starts a master and the workers. The returned function runs a generatedTask,
// and describes its result and effects.
func startGeneratedRunner(t *testing.T) func(*generatedTask) string {
	m := tasktest.Start(t)
	var plays sync.Map
	var count atomic.Int64
	handlers := task.Handlers(doubleChildRoute, task.Workflow(flow, func(ctx context.Context, n int) (string, error) {
		p, _ := plays.Load(n)
		return p.(*generatedTask).handle(ctx)
	}))
	m.Work(worker.Config{Handlers: handlers})
	for _, w := range runModes {
		m.Work(worker.Config{Slots: 64, MaxKept: w.maxKept, Queues: []worker.Queue{{Name: w.name}}, Handlers: handlers})
	}
	return func(p *generatedTask) string {
		n := int(count.Add(1))
		p.c, p.undisturbed = m.Client(), p.killAt == ""
		plays.Store(n, p)
		got, err := flow.Run(t.Context(), m.Client(), n, func(t *client.Task) { t.Queue = p.mode.name })
		p.mu.Lock()
		defer p.mu.Unlock()
		if most := 3 * len(p.root.killPoints()); p.attempts > most {
			t.Errorf("%s: %d attempts, want at most %d", p.mode.name, p.attempts, most)
		}
		slices.Sort(p.effects)
		return fmt.Sprint(got, " ", err, " ", strings.Join(p.effects, ","))
	}
}

// expected returns the result and the effects that f would have as ordinary Go code.
func (f handlerNode) expected() (result string, effects []string) {
	var got any
	switch f.kind {
	case "step", "signal":
		got, effects = f.name, []string{f.name}
	case "child":
		got = 2 * len(f.name)
	case "race":
		got = 2
	case "sleep", "cancelled":
	default:
		var results []string
		for _, part := range f.children {
			one, more := part.expected()
			results, effects = append(results, one), append(effects, more...)
		}
		got = results
	}
	return fmt.Sprint(f.kind, ":", got), effects
}

func checkGeneratedTask(t *testing.T, run func(*generatedTask) string, seed uint64, p *generatedTask) {
	result, effects := p.root.expected()
	want := fmt.Sprint(result, " <nil> ", strings.Join(effects, ","))
	killAt := p.killAt
	if got := run(p); got != want {
		t.Error(invariant.Violation("S45", "seed %d, %s, killed %q:\n got %s\nwant %s", seed, p.mode.name, killAt, got, want))
	}
}

var seeds = flag.Uint64("seeds", 10, "how many handlers TestGeneratedHandlersBehaveTheSameInEveryWay generates")

func TestGeneratedHandlersBehaveTheSameInEveryWay(t *testing.T) {
	run := startGeneratedRunner(t)
	var all errgroup.Group
	all.SetLimit(64)
	for seed := range *seeds {
		root := generateNode(rand.New(rand.NewPCG(seed, 0)), "f", 3)
		for _, w := range runModes {
			all.Go(func() error { checkGeneratedTask(t, run, seed, &generatedTask{root: root, mode: w}); return nil })
		}
	}
	_ = all.Wait()
}

func TestGeneratedHandlersSurviveAKillAtEveryPoint(t *testing.T) {
	run := startGeneratedRunner(t)
	for seed := range uint64(6) {
		root := generateNode(rand.New(rand.NewPCG(seed, 0)), "f", 2)
		var all sync.WaitGroup
		for _, point := range root.killPoints() {
			for _, w := range runModes[:2] {
				all.Go(func() { checkGeneratedTask(t, run, seed, &generatedTask{root: root, mode: w, killAt: point}) })
			}
		}
		all.Wait()
	}
}
