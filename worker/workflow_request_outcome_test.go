package worker_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/worker"
)

// shopCode is a version of a shop. It sells the items from 1 to highestItem, and closes at item 0.
type shopCode struct {
	highestItem int
	validates   bool
	reserves    bool // it runs a step before it answers
}

func (code shopCode) check(item int) error {
	if item > code.highestItem {
		return errors.New(time.Now().String()) // reasons may differ between runs
	}
	return nil
}

func (code shopCode) accept(ctx context.Context, request rigRequest) (bool, error) {
	if code.validates {
		return request.Validate(ctx, code.check)
	}
	if reason := code.check(request.Value); reason != nil {
		return false, request.Reject(ctx, reason.Error())
	}
	return true, nil
}

func (code shopCode) handler(r *workflowRig) rigHandler {
	return func(ctx context.Context, total int) (int, error) {
		for {
			request, err := depositRequest.Next(ctx, 0).Get(ctx)
			if err != nil {
				return 0, err
			}
			if request.Value == 0 {
				return total, errors.Join(r.step(ctx, "charge ", total), request.Answer(ctx, total))
			}
			ok, err := code.accept(ctx, request)
			if ok && err == nil && code.reserves {
				err = r.step(ctx, "reserve ", request.Value)
			}
			if ok && err == nil {
				total += request.Value
				err = request.Answer(ctx, total)
			}
			if err != nil {
				return 0, err
			}
		}
	}
}

// openShop deploys a shop that sells item 1 and rejects item 2.
func (r *workflowRig) openShop(code shopCode) {
	r.Helper()
	code.highestItem = 1
	r.deploy(code.handler(r))
	r.wantAnswer(depositRequest, 1, "1")
	r.wantAnswer(depositRequest, 2, "rejected")
}

func TestChangedRulesKeepAnswers(t *testing.T) {
	for name, c := range map[string]struct {
		before, after        shopCode
		state, text, effects string
	}{
		"unchanged": {shopCode{}, shopCode{highestItem: 1}, "SUCCEEDED", "", "charge 1"},
		"wider":     {shopCode{}, shopCode{highestItem: 2}, "DEAD", `request "deposit" number 2 was rejected, but this replay answers it: `, ""},
		"narrower":  {shopCode{}, shopCode{}, "DEAD", `request "deposit" number 1 was answered, but this replay rejects it: `, ""},
		"wider, newly validated": {
			shopCode{reserves: true}, shopCode{highestItem: 2, validates: true, reserves: true}, "SUCCEEDED", "", "reserve 1, charge 1",
		},
		"narrower, newly validated": {shopCode{}, shopCode{validates: true}, "SUCCEEDED", "", "charge 1"},
		"wider, validated":          {shopCode{validates: true}, shopCode{highestItem: 2, validates: true}, "SUCCEEDED", "", "charge 1"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkflowRig(t)
			r.openShop(c.before)
			report := r.replay(c.after.handler(r), r.history())
			stops := c.state == "DEAD"
			if stops != (len(report.Disagreements) > 0) || !strings.Contains(report.Error, c.text) || (!stops && len(report.Unused) > 0) {
				r.Errorf("the replay test reports %+v", report)
			}
			r.deploy(c.after.handler(r))
			r.ask(depositRequest, 0)
			r.wantEnd(c.state, c.text, c.effects)
		})
	}
}

func TestInterruptedAttemptLeavesRequestToTheNext(t *testing.T) {
	r := newWorkflowRig(t)
	var tries atomic.Int32
	r.timeout = time.Second
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		request, err := depositRequest.Next(ctx, 0).Get(ctx)
		if err != nil {
			return 0, err
		}
		defer func() { _ = request.Reject(context.WithoutCancel(ctx), "not booked") }()
		_, err = worker.Step(ctx, "book", func(ctx context.Context) (bool, error) {
			if tries.Add(1) == 1 {
				<-ctx.Done()
			}
			return true, ctx.Err()
		})
		if err != nil {
			return 0, err
		}
		return 0, request.Answer(ctx, request.Value)
	})
	r.wantAnswer(depositRequest, 1, "1")
	r.wantEnd("SUCCEEDED", "", "")
}

func TestStepInsideAValidatorStopsAWorkflow(t *testing.T) {
	r := newWorkflowRig(t)
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		request, err := depositRequest.Next(ctx, 0).Get(ctx)
		if err == nil {
			_, err = request.Validate(ctx, func(int) error { return r.step(ctx, "look up") })
		}
		return 0, err
	})
	r.ask(depositRequest, 1)
	r.wantEnd("DEAD", "or a validator", "")
}

func TestReplayReportsAStepForARejectedRequest(t *testing.T) {
	r := newWorkflowRig(t)
	r.openShop(shopCode{reserves: true})
	report := r.replay(shopCode{highestItem: 2, reserves: true}.handler(r), r.history())
	if !strings.Contains(fmt.Sprint(report.Disagreements), "number 2 was rejected") {
		r.Errorf("got %+v", report)
	}
}

func TestValidateRevivesAStoppedWorkflow(t *testing.T) {
	r := newWorkflowRig(t)
	r.openShop(shopCode{})
	r.deploy(shopCode{highestItem: 2}.handler(r))
	r.ask(depositRequest, 0)
	r.wantEnd("DEAD", "was rejected", "")
	r.deploy(shopCode{highestItem: 2, validates: true}.handler(r))
	_, err := r.master.Client().Retry(r.Context(), r.id)
	r.must(err)
	r.wantEnd("SUCCEEDED", "", "charge 1")
}

func TestOlderOutcomesDoNotStopAReplay(t *testing.T) {
	r := newWorkflowRig(t)
	r.openShop(shopCode{})
	history := r.history()
	for _, s := range history.Task.GetSteps() {
		s.OutcomeBinding = false
	}
	restarting := func(ctx context.Context, _ int) (int, error) {
		_, err := depositRequest.Next(ctx, 0).Get(ctx)
		return 0, errors.Join(err, rigFlow.Restart(ctx, 0))
	}
	for _, c := range []struct {
		handler       rigHandler
		outcome       worker.ReplayOutcome
		disagreements int
	}{
		{shopCode{highestItem: 2}.handler(r), worker.ReplayPending, 1},
		{shopCode{highestItem: 2, validates: true}.handler(r), worker.ReplayPending, 0},
		{restarting, worker.ReplayRestarted, 1},
	} {
		if report := r.replay(c.handler, history); report.Outcome != c.outcome || len(report.Disagreements) != c.disagreements {
			r.Errorf("got %+v, want %s with %d disagreements", report, c.outcome, c.disagreements)
		}
	}
}

func TestOldWorkerServesWhatNewCodeContradicts(t *testing.T) {
	r := newWorkflowRig(t)
	r.openShop(shopCode{})
	r.addWorker(shopCode{highestItem: 2}.handler(r))
	for total := 2; r.countInLog("was rejected, but") == 0; total++ {
		r.wantAnswer(depositRequest, 1, fmt.Sprint(total))
	}
	r.wantAnswer(depositRequest, 2, "rejected")
	r.stopWorker()
	r.ask(depositRequest, 0)
	r.wantEnd("DEAD", "was rejected", "")
}

func TestDisagreementRunsNoCompensation(t *testing.T) {
	r := newWorkflowRig(t)
	version := func(highestItem int) rigHandler {
		return func(ctx context.Context, _ int) (_ int, err error) {
			ctx, saga := worker.NewSaga(ctx, "order")
			defer func() { err = saga.Finish(err) }()
			saga.OnFailure("refund", func(context.Context) error { r.record("refund"); return nil })
			total, err := shopCode{highestItem: highestItem}.handler(r)(ctx, 0)
			if err != nil && highestItem == 2 { // the worst that a handler can do with the error
				_ = errors.Is(err, worker.ErrParked)
				_ = r.step(ctx, "fall back")
				_ = worker.Publish(ctx, "status", "failed")
				return 0, worker.Permanent(errDeclined)
			}
			return total, err
		}
	}
	r.deploy(version(1))
	r.wantAnswer(depositRequest, 2, "rejected")
	r.deploy(version(2))
	r.ask(depositRequest, 0)
	r.wantEnd("DEAD", "was rejected", "")
	for _, s := range r.history().Task.GetSteps() {
		if s.GetName() != "deposit" {
			r.Errorf("the history has %v", s)
		}
	}
}

func TestVerdictsOutlastTheirRules(t *testing.T) {
	r := newWorkflowRig(t)
	version := func(acceptedValue int) rigHandler {
		check := func(n int) error {
			if n != acceptedValue {
				return errDeclined
			}
			return nil
		}
		return func(ctx context.Context, _ int) (int, error) {
			var verdicts []bool
			for range 3 {
				request, err := depositRequest.Next(ctx, 0).Get(ctx)
				if err != nil {
					return 0, err
				}
				first, firstErr := request.Validate(ctx, check)
				again, err := request.Validate(ctx, func(int) error { panic("the verdict is known") })
				if err := errors.Join(firstErr, err); err != nil {
					return 0, err
				}
				verdicts = append(verdicts, first, again)
			}
			if _, err := worker.WaitSignal[int](ctx, "finish", 0); err != nil {
				return 0, err
			}
			return 0, r.step(ctx, verdicts)
		}
	}
	r.deploy(version(1))
	for _, s := range []client.Signal{{Value: 1, RequestID: "a"}, {Value: 1}, {Value: 2}} {
		s.Task, s.Name = r.id, "deposit"
		_, err := r.master.Client().SendSignal(r.Context(), s)
		r.must(err)
	}
	r.awaitWait("finish")
	var markers []string
	for _, s := range r.history().Task.GetSteps() {
		if s.GetName() != "deposit" {
			markers = append(markers, s.GetName())
		}
	}
	if got := strings.Join(markers, ", "); got != "deposit a (validator accepted), deposit 1 (validator accepted), deposit 2 (validator refused)" {
		r.Errorf("the markers are %s, but all SDKs must use the same names", got)
	}
	r.deploy(version(2))
	r.must(r.master.Client().Signal(r.Context(), r.id, "finish", 0))
	r.wantEnd("SUCCEEDED", "", "[true true true true false false]")
}

// Rejected requests still count, and only a run's first reply is compared.
func TestWrongPINsAndDeferredRejections(t *testing.T) {
	r := newWorkflowRig(t)
	handle := func(ctx context.Context, request rigRequest, wrong *int) error {
		defer func() { _ = request.Reject(ctx, "last resort") }()
		if request.Value != 7 || *wrong >= 2 {
			*wrong++
			return request.Reject(ctx, "wrong PIN")
		}
		return request.Answer(ctx, *wrong)
	}
	r.deploy(func(ctx context.Context, wrong int) (int, error) {
		for {
			request, err := depositRequest.Next(ctx, 0).Get(ctx)
			if err == nil {
				err = handle(ctx, request, &wrong)
			}
			if err != nil {
				return 0, err
			}
		}
	})
	r.wantAnswer(depositRequest, 1, "rejected")
	r.wantAnswer(depositRequest, 7, "1")
	r.wantAnswer(depositRequest, 1, "rejected")
	r.wantAnswer(depositRequest, 7, "rejected")
}

// payer returns a handler that pays perRound requests before it restarts.
func (r *workflowRig) payer(perRound int) rigHandler {
	return func(ctx context.Context, paid int) (int, error) {
		for range perRound {
			request, err := withdrawRequest.Next(ctx, 0).Get(ctx)
			if err != nil {
				return 0, err
			}
			paid++
			if err := errors.Join(r.step(ctx, request.Value), request.Answer(ctx, paid)); err != nil {
				return 0, err
			}
		}
		return 0, rigFlow.Restart(ctx, paid)
	}
}

func TestEarlierRestartStops(t *testing.T) {
	r := newWorkflowRig(t)
	r.deploy(r.payer(5))
	for i := range 8 {
		r.wantAnswer(withdrawRequest, i, fmt.Sprint(i+1))
	}
	r.deploy(r.payer(2))
	r.ask(withdrawRequest, 8)
	r.wantEnd("DEAD", `request "withdraw" number 3 was answered, but this replay restarts before it: `, "0, 1, 2, 3, 4, 5, 6, 7")
}

func TestEarlierRestartBeforeHandledSignals(t *testing.T) {
	type version struct {
		perRound    int
		asks, works bool // it calls ShouldRestart, and it runs a step for each signal
	}
	handler := func(r *workflowRig, code version) rigHandler {
		return func(ctx context.Context, total int) (int, error) {
			for range code.perRound {
				n, err := worker.WaitSignal[int](ctx, "add", 0)
				if err == nil && code.works && n > 0 {
					err = r.step(ctx, n)
				}
				if err != nil || n == 0 || (code.asks && worker.ShouldRestart(ctx)) {
					return total, err
				}
				total += n
			}
			return 0, rigFlow.Restart(ctx, total)
		}
	}
	const text = `signal "add" number 3 was handled, but this replay restarts before it: `
	for name, c := range map[string]struct {
		code                 version
		state, text, effects string
	}{
		"with steps":    {version{works: true}, "DEAD", text, "1, 2, 3"},
		"without steps": {version{}, "SUCCEEDED", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkflowRig(t)
			c.code.perRound = 5
			r.deploy(handler(r, c.code))
			for n := 1; n <= 3; n++ {
				r.must(r.master.Client().Signal(r.Context(), r.id, "add", n))
			}
			r.eventually("the fourth wait", func() bool {
				waits := r.history().Task.GetWaits()
				return len(waits) == 1 && waits[0].GetIndex() == 3
			})
			c.code.perRound = 2
			r.deploy(handler(r, c.code))
			r.must(r.master.Client().Signal(r.Context(), r.id, "add", 0))
			r.wantEnd(c.state, c.text, c.effects)
		})
	}
}

func TestRestartLeavesHarmlessRequestsBehind(t *testing.T) {
	version := func(waitsForWithdrawals bool) rigHandler {
		return func(ctx context.Context, round int) (int, error) {
			deposit := depositRequest.Next(ctx, 0)
			if waitsForWithdrawals {
				if _, err := worker.Select(ctx, deposit, withdrawRequest.Next(ctx, 0)); err != nil {
					return 0, err
				}
			}
			request, err := deposit.Get(ctx)
			if err != nil {
				return 0, err
			}
			if err := request.Answer(ctx, round); err != nil {
				return 0, err
			}
			return 0, rigFlow.Restart(ctx, round+1)
		}
	}
	for name, stillWaits := range map[string]bool{"an undecodable request": true, "a removed name": false} {
		t.Run(name, func(t *testing.T) {
			r := newWorkflowRig(t)
			r.deploy(version(true))
			_, err := r.master.Client().Ask(r.Context(), client.Signal{Task: r.id, Name: "withdraw", Value: "text"})
			if !errors.Is(err, client.ErrRejected) {
				r.Fatal(err)
			}
			r.deploy(version(stillWaits))
			for round := range 3 {
				r.wantAnswer(depositRequest, 0, fmt.Sprint(round))
			}
		})
	}
}

func TestRetryFromAStepDecidesAgain(t *testing.T) {
	r := newWorkflowRig(t)
	var passes atomic.Bool
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		request, err := depositRequest.Next(ctx, 0).Get(ctx)
		if err != nil {
			return 0, err
		}
		ok, err := worker.Step(ctx, "check", func(context.Context) (bool, error) { return passes.Load(), nil })
		if err != nil {
			return 0, err
		}
		if !ok {
			return 0, worker.Permanent(errors.Join(errDeclined, request.Reject(ctx, "fraud")))
		}
		return 0, errors.Join(request.Answer(ctx, 1), r.step(ctx, "ship"))
	})
	r.wantAnswer(depositRequest, 1, "rejected")
	r.wantEnd("DEAD", "declined", "")
	passes.Store(true)
	_, err := r.master.Client().RetryWith(r.Context(), r.id, client.RetryOptions{FromStep: "check"})
	r.must(err)
	r.wantEnd("SUCCEEDED", "", "ship")
}

func TestLogDoesNotWarnOfSuspensions(t *testing.T) {
	r := newWorkflowRig(t)
	r.config.Middleware = []worker.Middleware{worker.Log(slog.New(slog.NewTextHandler(r, nil)))}
	r.deploy(func(ctx context.Context, _ int) (int, error) { return 0, worker.Sleep(ctx, "nap", time.Millisecond) })
	r.wantEnd("SUCCEEDED", "", "")
	if r.countInLog(`level=INFO msg="task suspended"`) != 1 || r.countInLog("task not done") != 0 {
		r.Errorf("the log is %s", &r.log)
	}
}
