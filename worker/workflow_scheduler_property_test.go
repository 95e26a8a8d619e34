package worker_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

// forEachSeed runs a property test for several programs. A seed fixes the program, but not the
// timing of its steps and callers, so -count explores more histories.
func forEachSeed(t *testing.T, seeds uint64, test func(*workflowRig, uint64)) {
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := newWorkflowRig(t)
			if seed%2 == 0 {
				r.keepHandlers()
			}
			test(r, seed)
		})
	}
}

// moveLog checks that each run of a handler repeats the moves of the earlier runs.
type moveLog struct {
	mu    sync.Mutex
	moves []string
}

func (l *moveLog) compare(t *testing.T, n int, move string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case n == len(l.moves):
		l.moves = append(l.moves, move)
	case l.moves[n] != move && !t.Failed():
		t.Errorf("move %d was %q, and is %q in a replay, after %q", n, l.moves[n], move, l.moves[max(n-4, 0):n])
	}
}

// randomOperation runs one step or wait of a generated branch. side is cancelled at some point.
func randomOperation(ctx, side context.Context, branch uint64, name string, dice *rand.Rand, locked *bool) (any, error) {
	shared := []string{"x", "y"}[dice.IntN(2)]
	own := fmt.Sprint("signal ", branch) // only one branch may wait for a signal with a timeout
	d := time.Duration(1+dice.IntN(20)) * time.Millisecond
	work := func(context.Context) (int, error) {
		<-time.After(rand.N(3 * time.Millisecond))
		switch rand.N(25) {
		case 0:
			return 0, worker.RetryAfter(errDeclined, time.Millisecond)
		case 1:
			return 0, worker.Permanent(errDeclined)
		}
		return rand.N(100), nil
	}
	switch dice.IntN(11) {
	case 0:
		return worker.Step(ctx, name, work)
	case 1:
		return worker.StepWith(ctx, name, worker.StepPolicy{MaxAttempts: 2, BackoffBase: d}, func(ctx context.Context) (int, error) {
			if rand.N(2) == 0 {
				return 0, errDeclined
			}
			return work(ctx)
		})
	case 2:
		return nil, worker.Sleep(side, name, d)
	case 3:
		return worker.WaitSignal[int](side, shared, 0)
	case 4, 5:
		return worker.WaitSignal[int](ctx, own, d)
	case 6, 7:
		next, timer := worker.NextSignal[int](ctx, own, time.Duration(dice.IntN(3))*d/2), worker.StartSleep(ctx, name, d)
		defer timer.Cancel()
		return worker.Select(ctx, next, timer)
	case 8:
		if err := worker.Await(ctx, func() bool { return !*locked }); err != nil {
			return nil, err
		}
		*locked = true
		defer func() { *locked = false }()
		return worker.Step(ctx, name, work)
	case 9:
		child, timer := rigChild.Start(ctx, name, ""), worker.StartSleep(ctx, name, d)
		defer child.Cancel()
		return worker.Select(ctx, child, timer)
	}
	request, err := worker.NextRequest[int, int](ctx, shared, 0).Get(ctx)
	if request.Value%2 == 0 {
		_, failed := worker.Step(ctx, name, work)
		return request.Value, errors.Join(err, failed, request.Reject(ctx, "even"))
	}
	return request.Value, errors.Join(err, worker.Publish(ctx, "last", request.Value), request.Answer(ctx, 1))
}

func TestEveryRunOfAWorkflowMakesTheSameMoves(t *testing.T) {
	const branches = 5
	forEachSeed(t, 16, func(r *workflowRig, seed uint64) {
		var log moveLog
		handler := func(ctx context.Context, _ int) (int, error) {
			moves, locked := 0, false
			g, ctx := worker.NewGroup(ctx)
			side, cancel := context.WithCancel(ctx)
			defer cancel()
			for branch := range uint64(branches) {
				g.Go(func() error {
					dice := rand.New(rand.NewPCG(seed, branch))
					for i := range 14 {
						name := fmt.Sprint(branch, "/", i)
						got, err := randomOperation(ctx, side, branch, name, dice, &locked)
						log.compare(r.T, moves, fmt.Sprint(name, ": ", got, " ", err))
						moves++
					}
					if branch == 0 {
						cancel()
					}
					return nil
				})
			}
			return 0, g.Wait()
		}
		c := r.master.Client()
		receipt, err := rigFlow.Submit(r.Context(), c, 0, func(t *client.Task) { t.MaxAttempts = 100 })
		r.must(err)
		r.id = receipt.ID
		for n := 0; err == nil; n++ {
			if n%15 == 0 {
				r.deploy(handler)
			}
			<-time.After(rand.N(10 * time.Millisecond))
			name := []string{"x", "y", fmt.Sprint("signal ", rand.N(branches))}[rand.N(3)]
			_, err = c.SendSignal(r.Context(), client.Signal{Task: r.id, Name: name, Value: n, RequestID: fmt.Sprint(n)})
		}
		r.wantEnd("SUCCEEDED", "", "")
	})
}

// ledgerCode is a generated version of a workflow. It has a branch for each request name, and
// restarts after perRound requests. The value of a request is unique, and is the request's effect.
type ledgerCode struct {
	divisor   int // multiples of it are rejected
	perRound  int
	validates bool
	locks     bool // the branches carry out one request at a time
}

var ledgerRequests = []task.Request[int, int]{"a", "b", "c"}

func (code ledgerCode) handler(r *workflowRig) rigHandler {
	check := func(n int) error {
		if n%code.divisor == 0 {
			return errDeclined
		}
		return nil
	}
	return func(ctx context.Context, _ int) (int, error) {
		received, busy := 0, false
		g, ctx := worker.NewGroup(ctx)
		receiving, stopReceiving := context.WithCancel(ctx)
		defer stopReceiving()
		carryOut := func(request rigRequest) error {
			if code.validates {
				if ok, err := request.Validate(ctx, check); !ok {
					return err
				}
			} else if check(request.Value) != nil {
				return request.Reject(ctx, "a multiple")
			}
			r.check(worker.Await(ctx, func() bool { return !busy }))
			busy = code.locks
			r.check(r.step(ctx, request.Value))
			busy = false
			return request.Answer(ctx, request.Value)
		}
		for _, name := range ledgerRequests {
			g.Go(func() error {
				for {
					request, err := name.Next(receiving, 0).Get(receiving)
					if errors.Is(err, context.Canceled) {
						return nil
					}
					received++
					r.check(errors.Join(err, carryOut(request)))
				}
			})
		}
		r.check(worker.Await(ctx, func() bool { return received >= code.perRound }))
		stopReceiving()
		r.check(g.Wait())
		return 0, rigFlow.Restart(ctx, 0)
	}
}

// Whatever a deployment changes, every effect agrees with the answer that its caller got, or the
// task stops with an explanation. Changed rules in Validate and later restarts never stop it.
func TestEffectsAgreeWithAnswersAcrossDeployments(t *testing.T) {
	forEachSeed(t, 24, func(r *workflowRig, seed uint64) {
		dice := rand.New(rand.NewPCG(seed, 0))
		code := ledgerCode{perRound: 30, validates: dice.IntN(3) > 0, locks: dice.IntN(2) == 0}
		mayStop := !code.validates
		var answers sync.Map
		var lastValue atomic.Int64
		for range 4 {
			code.divisor = 2 + dice.IntN(4)
			if dice.IntN(5) == 0 {
				code.perRound = max(code.perRound/3, 1)
				mayStop = true
			} else {
				code.perRound += dice.IntN(5)
			}
			r.deploy(code.handler(r))
			var callers sync.WaitGroup
			for range 5 {
				callers.Go(func() {
					for range 4 {
						n := int(lastValue.Add(1))
						answers.Store(fmt.Sprint(n), r.ask(ledgerRequests[rand.N(len(ledgerRequests))], n))
					}
				})
			}
			callers.Wait()
		}
		record := r.history().Task
		stopped := record.GetState().String() == "DEAD"
		if stopped && (!mayStop || !strings.Contains(record.GetError(), ", but this replay ")) {
			r.Errorf("the task is DEAD: %s", record.GetError())
		}
		counts := make(map[string]int)
		for _, effect := range r.recorded() {
			counts[effect]++
		}
		for value, answer := range answers.Range {
			n := counts[value.(string)]
			agrees := (answer == value && n == 1) || (answer == "rejected" && n == 0) || (answer == "no answer" && stopped && n <= 1)
			if !agrees {
				r.Error(invariant.Violation("S55", "request %s got %q, and had %d effects", value, answer, n))
			}
		}
	})
}
