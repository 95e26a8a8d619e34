package worker_test

import (
	"archive/zip"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// parkedArchive is the data directory of a master of 7b749431, with suspended workflows. It never changes.
// TestParkWorkflows wrote it, in a checkout of that release with a copy of this file.
const parkedArchive = "testdata/parked-v7.zip"

var parkTo = flag.String("park-to", "", "the archive that TestParkWorkflows writes")

// parkedShop has the handlers of the workflows in parkedArchive, and records their effects.
type parkedShop struct {
	isUpgraded bool // the handlers have been converted to task.Workflow
	hasPolicy  bool // the fallback has been corrected

	mu      sync.Mutex
	effects map[string][]string // by kind
}

var parkedChild = task.Define[int, int]("child")

func (s *parkedShop) effect(name string, err error) func(context.Context) (int, error) {
	return func(ctx context.Context) (int, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		kind := worker.TaskOf(ctx).Kind
		s.effects[kind] = append(s.effects[kind], name)
		return 1, err
	}
}

func (s *parkedShop) step(ctx context.Context, name string) error {
	_, err := worker.Step(ctx, name, s.effect(name, nil))
	return err
}

// shipAfterSignal is the point at which all workflows are suspended.
func (s *parkedShop) shipAfterSignal(ctx context.Context) error {
	if _, err := worker.WaitSignal[int](ctx, "go", 0); err != nil {
		return err
	}
	return s.step(ctx, "ship")
}

func (s *parkedShop) sequence(ctx context.Context) error {
	if err := s.step(ctx, "charge"); err != nil {
		return err
	}
	if _, err := parkedChild.Call(ctx, "pack", 1); err != nil {
		return err
	}
	if _, err := worker.Select(ctx, worker.NextSignal[int](ctx, "never", 0), worker.StartSleep(ctx, "nap", time.Millisecond)); err != nil {
		return err
	}
	return s.shipAfterSignal(ctx)
}

func (s *parkedShop) branches(ctx context.Context) error {
	var g interface {
		Go(func() error)
		Wait() error
	} = new(errgroup.Group)
	if s.isUpgraded || strings.HasPrefix(worker.TaskOf(ctx).Kind, "workflow") {
		g, _ = worker.NewGroup(ctx)
	}
	g.Go(func() error { return s.step(ctx, "charge") })
	g.Go(func() error { _, err := parkedChild.Call(ctx, "pack", 1); return err })
	g.Go(func() error { return s.shipAfterSignal(ctx) })
	return g.Wait()
}

func (s *parkedShop) saga(ctx context.Context) (err error) {
	ctx, saga := worker.NewSaga(ctx, "order")
	defer func() { err = saga.Finish(err) }()
	if err := s.step(ctx, "charge"); err != nil {
		return err
	}
	saga.OnFailure("refund", func(ctx context.Context) error { _, err := s.effect("refund", nil)(ctx); return err })
	if err := s.shipAfterSignal(ctx); err != nil {
		return err
	}
	_, err = worker.WaitSignal[int](ctx, "delivered", 0)
	return err
}

// fallback goes on from an error that is not recorded, unless it has been corrected.
func (s *parkedShop) fallback(ctx context.Context) (err error) {
	card := s.effect("card", errors.New("declined"))
	if s.hasPolicy {
		_, err = worker.StepWith(ctx, "card", worker.StepPolicy{MaxAttempts: 1}, card)
	} else {
		_, err = worker.Step(ctx, "card", card)
	}
	if err != nil {
		err = s.step(ctx, "invoice")
	}
	if err != nil {
		return err
	}
	return s.shipAfterSignal(ctx)
}

// till rejects a request after an error that only a Workflow records. The bank accepts the payment later.
func (s *parkedShop) till(ctx context.Context) error {
	request, err := worker.NextRequest[int, int](ctx, "pay", 0).Get(ctx)
	if err != nil {
		return err
	}
	declined := worker.Permanent(errors.New("declined"))
	if s.isUpgraded {
		declined = nil
	}
	if _, err = worker.Step(ctx, "pay", s.effect("pay", declined)); err != nil {
		err = request.Reject(ctx, "declined")
	} else {
		err = request.Answer(ctx, 1)
	}
	if err != nil {
		return err
	}
	return s.shipAfterSignal(ctx)
}

// handlers returns every workflow under two kinds: "handle-NAME" and "workflow-NAME".
func (s *parkedShop) handlers() map[string]worker.Handler {
	s.effects = map[string][]string{}
	routes := []task.Route{task.Handle(parkedChild, func(_ context.Context, n int) (int, error) { return n, nil })}
	for name, run := range map[string]func(context.Context) error{
		"sequence": s.sequence, "branches": s.branches, "saga": s.saga, "fallback": s.fallback, "till": s.till,
	} {
		handler := func(ctx context.Context, _ int) (int, error) { return 0, run(ctx) }
		register := task.Handle[int, int]
		if s.isUpgraded {
			register = task.Workflow[int, int]
		}
		routes = append(routes, register(task.Define[int, int]("handle-"+name), handler), task.Workflow(task.Define[int, int]("workflow-"+name), handler))
	}
	return task.Handlers(routes...)
}

// parkedOutcomes has the state, a part of the error and the further effects of each workflow.
var parkedOutcomes = map[string][3]string{
	"handle-sequence":   {"SUCCEEDED", "", "ship"},
	"handle-branches":   {"SUCCEEDED", "", "ship"},
	"handle-saga":       {"CANCELLED", "", "ship refund"},
	"handle-fallback":   {"DEAD", `an earlier run has gone on to step "invoice"`, "card"},
	"handle-till":       {"DEAD", "rejected", ""},
	"workflow-sequence": {"SUCCEEDED", "", "ship"},
	"workflow-branches": {"SUCCEEDED", "", "ship"},
	"workflow-saga":     {"CANCELLED", "", "ship refund"},
	"workflow-till":     {"SUCCEEDED", "", "ship"},
}

func TestParkWorkflows(t *testing.T) {
	if *parkTo == "" {
		t.Skip("runs only with -park-to")
	}
	dir, ctx := t.TempDir(), t.Context()
	m, err := tasktest.Open(tasktest.Config{Dir: dir})
	mustNotFail(t, err)
	m.Work(worker.Config{Handlers: new(parkedShop).handlers()})
	for kind := range parkedOutcomes {
		receipt, err := m.Client().Submit(ctx, client.Task{Kind: kind, UniqueKey: kind, Payload: []byte("0"), MaxAttempts: 1})
		mustNotFail(t, err)
		if strings.HasSuffix(kind, "till") {
			if _, err := m.Client().Ask(ctx, client.Signal{Task: receipt.ID, Name: "pay", Value: 1}); !errors.Is(err, client.ErrRejected) {
				t.Fatal(err)
			}
		}
	}
	mustNotFail(t, m.Advance(ctx, time.Second), m.Close())
	file, err := os.Create(*parkTo)
	mustNotFail(t, err)
	archive := zip.NewWriter(file)
	mustNotFail(t, archive.AddFS(os.DirFS(dir)), archive.Close(), file.Close())
}

func mustNotFail(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func TestWorkflowsThatTheReleaseHasParked(t *testing.T) {
	dir, ctx := t.TempDir(), t.Context()
	archive, err := zip.OpenReader(parkedArchive)
	mustNotFail(t, err)
	mustNotFail(t, os.CopyFS(dir, archive), archive.Close())
	m, err := tasktest.Open(tasktest.Config{Dir: dir})
	mustNotFail(t, err)
	defer func() { mustNotFail(t, m.Close()) }()
	c := m.Client()
	_, err = c.Finalize(ctx, 8, false)
	mustNotFail(t, err)
	shop := &parkedShop{isUpgraded: true}
	w := m.Work(worker.Config{Handlers: shop.handlers()})
	ids := map[string]uint64{}
	for kind := range parkedOutcomes {
		ids[kind], err = c.SendSignal(ctx, client.Signal{UniqueKey: kind, Name: "go", Value: 1})
		mustNotFail(t, err)
	}
	mustNotFail(t, m.Advance(ctx, 0))
	for _, kind := range []string{"handle-saga", "workflow-saga"} {
		_, _, err := c.Cancel(ctx, ids[kind], "")
		mustNotFail(t, err)
	}
	wantOutcome := func(kind string, want [3]string) {
		t.Helper()
		record, err := c.Wait(ctx, ids[kind])
		mustNotFail(t, err)
		shop.mu.Lock()
		defer shop.mu.Unlock()
		if fmt.Sprint(record.GetState()) != want[0] || !strings.Contains(record.GetError(), want[1]) || !slices.Equal(shop.effects[kind], strings.Fields(want[2])) {
			t.Errorf("%s: got %v, %q and the effects %q, want %q", kind, record.GetState(), record.GetError(), shop.effects[kind], want)
		}
	}
	for kind, want := range parkedOutcomes {
		wantOutcome(kind, want)
	}

	mustNotFail(t, w.Stop())
	shop = &parkedShop{isUpgraded: true, hasPolicy: true}
	m.Work(worker.Config{Handlers: shop.handlers()})
	_, err = c.Retry(ctx, ids["handle-fallback"])
	mustNotFail(t, err)
	wantOutcome("handle-fallback", [3]string{"SUCCEEDED", "", "card ship"})
}
