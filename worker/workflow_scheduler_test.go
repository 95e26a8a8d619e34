package worker_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

// transfer withdraws, calls middle, and refunds after any error, which it tests for ErrParked.
func (r *workflowRig) transfer(ctx context.Context, middle func() error) (err error) {
	if err := r.step(ctx, "withdraw"); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = errors.Is(err, worker.ErrParked)
			_ = r.step(ctx, "refund")
		}
	}()
	return middle()
}

func runStep(ctx context.Context, name string, do func(context.Context) error) error {
	_, err := worker.Step(ctx, name, func(ctx context.Context) (int, error) { return 0, do(ctx) })
	return err
}

func waitSignal(ctx context.Context, name string, timeout time.Duration) error {
	_, err := worker.WaitSignal[int](ctx, name, timeout)
	return err
}

func callChild(ctx context.Context, name, command string) error {
	_, err := rigChild.Call(ctx, name, command)
	return err
}

type workflowCase struct {
	run                  func(context.Context, *workflowRig) error
	state, text, effects string
}

// runWorkflowCases runs each case as a Workflow behind middleware, both replayed and kept.
func runWorkflowCases(t *testing.T, cases map[string]workflowCase) {
	for name, c := range cases {
		for _, mode := range []string{"replayed", "kept"} {
			t.Run(name+"/"+mode, func(t *testing.T) {
				r := newWorkflowRig(t)
				r.config.Middleware = []worker.Middleware{worker.Recover, worker.Timeout(time.Hour)}
				if mode == "kept" {
					r.keepHandlers()
				}
				r.deploy(func(ctx context.Context, _ int) (int, error) {
					if mode == "kept" {
						r.check(fillHistory(ctx))
					}
					return 0, c.run(ctx, r)
				})
				r.wantEnd(c.state, c.text, c.effects)
			})
		}
	}
}

// check reports an error that a Workflow should not get.
func (r *workflowRig) check(err error) {
	if err != nil {
		r.Errorf("the workflow got the error %v", err)
	}
}

func TestWorkflowGetsOnlyRepeatableErrors(t *testing.T) {
	runWorkflowCases(t, map[string]workflowCase{
		"suspension": {func(ctx context.Context, r *workflowRig) error {
			return r.transfer(ctx, func() error { return callChild(ctx, "deposit", "") })
		}, "SUCCEEDED", "", "withdraw"},
		"failed child": {func(ctx context.Context, r *workflowRig) error {
			return r.transfer(ctx, func() error { return worker.Permanent(callChild(ctx, "deposit", "fail")) })
		}, "DEAD", "declined", "withdraw, refund"},
		"retryable step": {func(ctx context.Context, r *workflowRig) error {
			return r.transfer(ctx, func() error {
				return runStep(ctx, "deposit", func(context.Context) error {
					if r.record("try") == 2 {
						return errDeclined
					}
					return nil
				})
			})
		}, "SUCCEEDED", "", "withdraw, try, try"},
		"permanent step": {func(ctx context.Context, r *workflowRig) error {
			err := runStep(ctx, "card", func(context.Context) error { r.record("card"); return worker.Permanent(errDeclined) })
			if _, ok := errors.AsType[*worker.StepError](err); !ok {
				r.Errorf("got %v, want a StepError", err)
			}
			return errors.Join(r.step(ctx, "invoice"), nap(ctx, "nap"))
		}, "SUCCEEDED", "", "card, invoice"},
		"unencodable result": {func(ctx context.Context, r *workflowRig) error {
			return r.transfer(ctx, func() error {
				_, err := worker.Step(ctx, "deposit", func(context.Context) (func(), error) { return func() {}, nil })
				return err
			})
		}, "DEAD", "encode the result", "withdraw"},
		"backoff": {func(ctx context.Context, r *workflowRig) error {
			return r.transfer(ctx, func() error {
				_, err := worker.StepWith(ctx, "deposit", worker.StepPolicy{BackoffBase: time.Millisecond}, func(context.Context) (int, error) {
					if r.record("try") < 4 {
						return 0, errDeclined
					}
					return 0, nil
				})
				return err
			})
		}, "SUCCEEDED", "", "withdraw, try, try, try"},
		"recover": {func(ctx context.Context, r *workflowRig) error {
			func() {
				defer func() { _ = recover() }()
				r.check(nap(ctx, "nap"))
				r.record("slept")
			}()
			return r.step(ctx, "next")
		}, "SUCCEEDED", "", "slept, next"},
		"restart": {func(ctx context.Context, r *workflowRig) error {
			if len(r.recorded()) > 0 {
				return nil
			}
			return r.transfer(ctx, func() error { return rigFlow.Restart(ctx, 1) })
		}, "SUCCEEDED", "", "withdraw"},
		"deferred Cancel": {func(ctx context.Context, r *workflowRig) error {
			child := rigChild.Start(ctx, "child", "")
			defer child.Cancel()
			_, err := child.Get(ctx)
			return err
		}, "SUCCEEDED", "", ""},
		"panic in a step": {func(ctx context.Context, r *workflowRig) error {
			return r.transfer(ctx, func() error { return runStep(ctx, "deposit", func(context.Context) error { panic("boom") }) })
		}, "DEAD", "boom", "withdraw"},
		"Goexit in a step": {func(ctx context.Context, r *workflowRig) error {
			return runStep(ctx, "deposit", func(context.Context) error { runtime.Goexit(); return nil })
		}, "DEAD", "exited its goroutine", ""},
	})
}

func TestBranches(t *testing.T) {
	runWorkflowCases(t, map[string]workflowCase{
		"steps run in parallel": {func(ctx context.Context, _ *workflowRig) error {
			var all sync.WaitGroup
			all.Add(20)
			g, ctx := worker.NewGroup(ctx)
			for i := range 20 {
				g.Go(func() error {
					return runStep(ctx, fmt.Sprint(i), func(context.Context) error { all.Done(); all.Wait(); return nil })
				})
			}
			return g.Wait()
		}, "SUCCEEDED", "", ""},
		"a failure ends waits, but no steps": {func(ctx context.Context, r *workflowRig) error {
			g, groupCtx := worker.NewGroup(ctx)
			g.Go(func() error { return waitSignal(groupCtx, "never", 0) })
			g.Go(func() error { return worker.Await(groupCtx, func() bool { return false }) })
			g.Go(func() error {
				return runStep(groupCtx, "slow", func(ctx context.Context) error { <-groupCtx.Done(); r.record(ctx.Err()); return nil })
			})
			g.Go(func() error { return worker.Permanent(errDeclined) })
			return g.Wait()
		}, "DEAD", "declined", "<nil>"},
		"return beside a branch": {func(ctx context.Context, _ *workflowRig) error {
			g, _ := worker.NewGroup(ctx)
			g.Go(func() error { return worker.Sleep(ctx, "long", time.Hour) })
			return nap(ctx, "nap")
		}, "SUCCEEDED", "", ""},
		"condition": {func(ctx context.Context, r *workflowRig) error {
			late := false
			g, _ := worker.NewGroup(ctx)
			g.Go(func() error { err := nap(ctx, "nap"); late = true; return err })
			return errors.Join(worker.Await(ctx, func() bool { return late }), r.step(ctx, "escalate ", late))
		}, "SUCCEEDED", "", "escalate true"},
		"condition with MayFinish": {func(ctx context.Context, _ *workflowRig) error {
			rested := false
			g, _ := worker.NewGroup(ctx)
			g.Go(func() error { err := nap(ctx, "nap"); rested = true; return err })
			return worker.Await(ctx, func() bool { ok, _ := worker.MayFinish(ctx, "more"); return ok && rested })
		}, "SUCCEEDED", "", ""},
		"signal timeouts": {func(ctx context.Context, r *workflowRig) error {
			g, ctx := worker.NewGroup(ctx)
			g.Go(func() error { return errors.Join(nap(ctx, "1"), nap(ctx, "2")) })
			for i := range 3 {
				if errors.Is(waitSignal(ctx, "never", 15*time.Millisecond), worker.ErrNotInTime) {
					r.check(r.step(ctx, i))
				}
			}
			return g.Wait()
		}, "SUCCEEDED", "", "0, 1, 2"},
		"errgroup inside a step": {func(ctx context.Context, r *workflowRig) error {
			return runStep(ctx, "outer", func(ctx context.Context) error {
				var g errgroup.Group
				g.Go(func() error { return r.step(ctx, "inner") })
				return errors.Join(g.Wait(), worker.Publish(ctx, "value", 1), nap(ctx, "nap"))
			})
		}, "SUCCEEDED", "", "inner"},
		"Workflow as a function": {func(ctx context.Context, r *workflowRig) error {
			inner := worker.Workflow(func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
				return worker.Result{}, nap(ctx, "nap")
			})
			_, err := inner(ctx, worker.TaskOf(ctx))
			return errors.Join(err, r.step(ctx, "after"))
		}, "SUCCEEDED", "", "after"},
	})
}

func TestWorkflowMisuseIsExplained(t *testing.T) {
	runWorkflowCases(t, map[string]workflowCase{
		"plain goroutine": {func(ctx context.Context, r *workflowRig) error {
			return r.transfer(ctx, func() error {
				var g errgroup.Group
				g.Go(func() error { return r.step(ctx, "stray") })
				return g.Wait()
			})
		}, "DEAD", "use worker.NewGroup", "withdraw"},
		"wait in a goroutine of a step": {func(ctx context.Context, _ *workflowRig) error {
			return runStep(ctx, "outer", func(ctx context.Context) error {
				var g errgroup.Group
				g.Go(func() error { return nap(ctx, "nap") })
				return g.Wait()
			})
		}, "DEAD", "a goroutine of its own", ""},
		"child that is never awaited": {func(ctx context.Context, _ *workflowRig) error {
			rigChild.Start(ctx, "forgotten", "hang")
			rigChild.Start(ctx, "cancelled", "hang").Cancel()
			return nil
		}, "DEAD", `which would be cancelled: ["forgotten"]`, ""},
		"restart without a child": {func(ctx context.Context, _ *workflowRig) error {
			rigChild.Start(ctx, "forgotten", "hang")
			return rigFlow.Restart(ctx, 1)
		}, "DEAD", `which would be cancelled: ["forgotten"]`, ""},
		"outer context in a step": {func(ctx context.Context, r *workflowRig) error {
			return runStep(ctx, "outer", func(context.Context) error { return r.step(ctx, "stray") })
		}, "DEAD", "the outer context", ""},
		"step in a condition": {func(ctx context.Context, r *workflowRig) error {
			return worker.Await(ctx, func() bool { return r.step(ctx, "stray") != nil })
		}, "DEAD", "from a condition", ""},
		"deadline": {func(ctx context.Context, _ *workflowRig) error {
			ctx, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			return waitSignal(ctx, "never", 0)
		}, "DEAD", "deadline of a context", ""},
		"deadlock": {func(ctx context.Context, _ *workflowRig) error {
			return worker.Await(ctx, func() bool { return false })
		}, "DEAD", "nothing can wake", ""},
		"restart beside a branch": {func(ctx context.Context, _ *workflowRig) error {
			g, _ := worker.NewGroup(ctx)
			g.Go(func() error { return nap(ctx, "nap") })
			return rigFlow.Restart(ctx, 1)
		}, "DEAD", "other branches", ""},
		"shared signal timer": {func(ctx context.Context, _ *workflowRig) error {
			g, ctx := worker.NewGroup(ctx)
			g.Go(func() error { return waitSignal(ctx, "shared", 0) })
			g.Go(func() error { return waitSignal(ctx, "shared", time.Millisecond) })
			return g.Wait()
		}, "DEAD", `two branches wait for the signal "shared"`, ""},
		"reply in a step": {func(ctx context.Context, _ *workflowRig) error {
			return runStep(ctx, "reply", func(ctx context.Context) error { return rigRequest{}.Reject(ctx, "no") })
		}, "DEAD", "inside a step", ""},
		"one name in two branches": {func(ctx context.Context, r *workflowRig) error {
			g, ctx := worker.NewGroup(ctx)
			g.Go(func() error { return r.step(ctx, "same") })
			g.Go(func() error { return r.step(ctx, "same") })
			return g.Wait()
		}, "DEAD", "used twice", "same"},
		"panic in a branch": {func(ctx context.Context, _ *workflowRig) error {
			g, _ := worker.NewGroup(ctx)
			g.Go(func() error { panic("boom") })
			return g.Wait()
		}, "DEAD", "boom", ""},
		"panic in a condition": {func(ctx context.Context, _ *workflowRig) error {
			p := new(int)
			g, _ := worker.NewGroup(ctx)
			g.Go(func() error { p = nil; return nil })
			return worker.Await(ctx, func() bool { return *p > 0 })
		}, "DEAD", "nil pointer", ""},
	})
}

func TestMutexAcrossAStepFailsTheAttempt(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	r := newWorkflowRig(t)
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		var mu sync.Mutex
		g, ctx := worker.NewGroup(ctx)
		for _, name := range []string{"a", "b"} {
			g.Go(func() error {
				mu.Lock()
				defer mu.Unlock()
				r.check(r.step(ctx, name))
				return nil
			})
		}
		return 0, g.Wait()
	})
	r.wantEnd("DEAD", "replace mutexes", "a")
}

func TestSagasWithBranches(t *testing.T) {
	inSaga := func(run func(context.Context, *workflowRig, *worker.Saga) error) func(context.Context, *workflowRig) error {
		return func(ctx context.Context, r *workflowRig) (err error) {
			ctx, saga := worker.NewSaga(ctx, "trip")
			defer func() { err = saga.Finish(err) }()
			return run(ctx, r, saga)
		}
	}
	fail := func(context.Context) error { return worker.Permanent(errDeclined) }
	runWorkflowCases(t, map[string]workflowCase{
		"a replay finds all compensations": {inSaga(func(ctx context.Context, r *workflowRig, saga *worker.Saga) error {
			g, ctx := worker.NewGroup(ctx)
			g.Go(func() error { return callChild(ctx, "slow", "snooze") })
			g.Go(func() error { return waitSignal(ctx, "never", 0) })
			g.Go(func() error {
				for _, name := range []string{"hotel", "car"} {
					r.check(errors.Join(nap(ctx, "before "+name), r.step(ctx, name)))
					saga.OnFailure("undo "+name, func(context.Context) error {
						if r.record("undo ", name) == 4 {
							return errors.New("try again")
						}
						return nil
					})
				}
				return runStep(ctx, "flight", fail)
			})
			return g.Wait()
		}), "DEAD", "declined", "hotel, car, undo car, undo hotel, undo hotel"},
		"a child with the saga's context is awaited": {inSaga(func(ctx context.Context, r *workflowRig, saga *worker.Saga) error {
			g, _ := worker.NewGroup(ctx)
			g.Go(func() error {
				r.check(callChild(ctx, "charge", ""))
				saga.OnFailure("refund", func(context.Context) error { r.record("refund"); return nil })
				return nil
			})
			g.Go(func() error { return runStep(ctx, "flight", fail) })
			return g.Wait()
		}), "DEAD", "declined", "refund"},
		"only a child to cancel": {inSaga(func(ctx context.Context, _ *workflowRig, _ *worker.Saga) error {
			rigChild.Start(ctx, "slow", "snooze")
			return callChild(ctx, "child", "fail")
		}), "DEAD", "declined", ""},
		"a step in its backoff": {inSaga(func(ctx context.Context, _ *workflowRig, _ *worker.Saga) error {
			g, _ := worker.NewGroup(ctx)
			g.Go(func() error {
				_, err := worker.StepWith(ctx, "patient", worker.StepPolicy{BackoffBase: time.Hour}, func(context.Context) (int, error) { return 0, errDeclined })
				return err
			})
			return errors.Join(nap(ctx, "nap"), runStep(ctx, "flight", fail))
		}), "DEAD", "declined", ""},
		"nested": {inSaga(func(ctx context.Context, r *workflowRig, outer *worker.Saga) (err error) {
			outer.OnFailure("undo outer", func(ctx context.Context) error { r.check(r.step(ctx, "outer")); return nap(ctx, "pause") })
			ctx, inner := worker.NewSaga(ctx, "leg")
			defer func() { err = inner.Finish(err) }()
			inner.OnFailure("undo inner", func(context.Context) error { r.record("inner"); return nil })
			return errors.Join(nap(ctx, "nap"), runStep(ctx, "flight", fail))
		}), "DEAD", "declined", "inner, outer"},
	})
}

func TestDeferredCallsRunWhileUnwinding(t *testing.T) {
	r := newWorkflowRig(t)
	r.deploy(func(ctx context.Context, _ int) (_ int, err error) {
		defer func() { r.record("root ", err, " ", ctx.Err() != nil) }()
		defer func() { r.check(r.step(ctx, "release")) }()
		g, _ := worker.NewGroup(ctx)
		g.Go(func() error {
			defer r.record("branch")
			return nap(ctx, "nap")
		})
		return 0, g.Wait()
	})
	r.wantEnd("SUCCEEDED", "", "branch, root <nil> true, branch, release, root <nil> false")
}

func TestMiddlewareAroundAWorkflow(t *testing.T) {
	r := newWorkflowRig(t)
	r.config.Middleware = []worker.Middleware{func(next worker.Handler) worker.Handler {
		return func(ctx context.Context, t *worker.Task) (worker.Result, error) {
			r.check(r.step(ctx, "before"))
			res, err := next(ctx, t)
			r.record("parked ", errors.Is(err, worker.ErrParked))
			if err == nil {
				err = r.step(ctx, "after")
			}
			return res, err
		}
	}}
	r.deploy(func(ctx context.Context, _ int) (int, error) { return 0, nap(ctx, "nap") })
	r.wantEnd("SUCCEEDED", "", "before, parked true, parked false, after")
}

func TestInterruptedWorkflowDoesNotRefund(t *testing.T) {
	r := newWorkflowRig(t)
	r.config.DrainTimeout = time.Millisecond
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		return 0, r.transfer(ctx, func() error {
			return runStep(ctx, "deposit", func(ctx context.Context) error {
				r.record("hang")
				<-ctx.Done()
				return ctx.Err()
			})
		})
	})
	r.eventually("the step", func() bool { return len(r.recorded()) == 2 })
	r.deploy(func(ctx context.Context, _ int) (int, error) { return 0, r.step(ctx, "deposit") })
	r.wantEnd("SUCCEEDED", "", "withdraw, hang, deposit")
}

func TestKeptWorkflow(t *testing.T) {
	r := newWorkflowRig(t)
	r.keepHandlers()
	var running atomic.Int32
	handler := func(ctx context.Context, _ int) (int, error) {
		running.Add(1)
		defer running.Add(-1)
		r.check(fillHistory(ctx))
		return r.account(func(rigRequest) bool { return false })(ctx, 0)
	}
	r.deploy(handler)
	r.wantAnswer(depositRequest, 10, "10")
	r.awaitWait("deposit")
	_, err := r.master.Client().Ask(r.Context(), client.Signal{Task: r.id, Name: "deposit", Value: "text"})
	if !errors.Is(err, client.ErrRejected) {
		t.Errorf("an undecodable request got %v", err)
	}
	r.stopWorker()
	if running.Load() != 0 {
		t.Error("the worker has stopped without unwinding its kept handler")
	}
	r.deploy(handler)
	r.wantAnswer(depositRequest, 0, "10")
	r.wantEnd("SUCCEEDED", "", "")
}

// account returns a handler with a branch for each request name. A deposit of 0 closes it.
func (r *workflowRig) account(audits func(rigRequest) bool) rigHandler {
	return func(ctx context.Context, balance int) (int, error) {
		closed := false
		g, _ := worker.NewGroup(ctx)
		serve := func(name task.Request[int, int], handle func(int, rigRequest) error) {
			g.Go(func() error {
				for n := 0; ; n++ {
					request, err := name.Next(ctx, 0).Get(ctx)
					r.check(errors.Join(err, handle(n, request)))
				}
			})
		}
		serve(depositRequest, func(n int, request rigRequest) error {
			if audits(request) {
				r.check(r.step(ctx, "audit ", n))
			}
			balance += request.Value
			closed = request.Value == 0
			return request.Answer(ctx, balance)
		})
		serve(withdrawRequest, func(n int, request rigRequest) error {
			if request.Value > balance {
				return request.Reject(ctx, "insufficient funds")
			}
			balance -= request.Value
			return errors.Join(r.step(ctx, "pay ", n), request.Answer(ctx, balance))
		})
		err := worker.Await(ctx, func() bool { return closed })
		return balance, err
	}
}

// A new step has its result at the end of the history, so other branches overtake its branch.
func TestNewStepInABranch(t *testing.T) {
	for name, c := range map[string]struct {
		onlyNewRequests      bool
		state, text, effects string
	}{
		"for all requests": {false, "DEAD", "was answered, but this replay rejects it", "pay 0"},
		"for new requests": {true, "SUCCEEDED", "", "pay 0, audit 1"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkflowRig(t)
			r.deploy(r.account(func(rigRequest) bool { return false }))
			r.wantAnswer(depositRequest, 10, "10")
			r.wantAnswer(withdrawRequest, 10, "0")
			deployed := r.history().Task.GetSteps()[0].GetTime().AsTime()
			r.deploy(r.account(func(request rigRequest) bool { return !c.onlyNewRequests || request.Time.After(deployed) }))
			r.ask(depositRequest, 0)
			_, err := r.master.Client().Wait(r.Context(), r.id)
			r.must(err)
			effects := c.effects
			if !c.onlyNewRequests && slices.Contains(r.recorded(), "audit 0") { // the task may stop before the step begins
				effects += ", audit 0"
			}
			r.wantEnd(c.state, c.text, effects)
		})
	}
}

func TestWorkflowBeginsNothingForARejectedRequest(t *testing.T) {
	for name, act := range map[string]func(context.Context, *workflowRig) error{
		"step":    func(ctx context.Context, r *workflowRig) error { return r.step(ctx, "reserve") },
		"child":   func(ctx context.Context, _ *workflowRig) error { return callChild(ctx, "reserve", "") },
		"value":   func(ctx context.Context, _ *workflowRig) error { return worker.Publish(ctx, "reserve", 1) },
		"restart": func(ctx context.Context, _ *workflowRig) error { return rigFlow.Restart(ctx, 1) },
		"answer": func(ctx context.Context, _ *workflowRig) error {
			next, err := depositRequest.Next(ctx, 0).Get(ctx)
			return errors.Join(err, next.Answer(ctx, 1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkflowRig(t)
			r.deploy(shopCode{}.handler(r))
			r.wantAnswer(depositRequest, 1, "rejected")
			r.deploy(func(ctx context.Context, _ int) (int, error) {
				_, err := depositRequest.Next(ctx, 0).Get(ctx)
				return 0, errors.Join(err, act(ctx, r))
			})
			r.wantAnswer(depositRequest, 1, "no answer")
			r.wantEnd("DEAD", "number 1 was rejected, but this replay continues with it", "")
			if record := r.history().Task; strings.Contains(record.String(), "reserve") {
				t.Errorf("the task is %v", record)
			}
		})
	}
}

// Signals reach a handler only between attempts.
func TestRunningStepDelaysRequests(t *testing.T) {
	r := newWorkflowRig(t)
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		g, _ := worker.NewGroup(ctx)
		g.Go(func() error {
			return runStep(ctx, "slow", func(ctx context.Context) error {
				defer r.record("slow")
				return r.master.Client().Signal(ctx, worker.TaskOf(ctx).ID, "ping", 1)
			})
		})
		return 0, errors.Join(waitSignal(ctx, "ping", 0), r.step(ctx, "pong"))
	})
	r.wantEnd("SUCCEEDED", "", "slow, pong")
}
