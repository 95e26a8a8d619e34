package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// ErrNotInTime is returned by WaitSignal when its timeout expires. Later attempts get the same
// result.
var ErrNotInTime = errors.New("timed out waiting for the signal")

// afterAllTimers is later than the start of any timer.
var afterAllTimers = time.Unix(1<<40, 0)

// Signal is a signal that a handler has received.
type Signal[T any] struct {
	Value  T
	Sender string    // the verified name of the sender's token; empty if it had none
	Time   time.Time // when the cluster accepted it
}

// WaitSignal waits for the next signal called name without occupying a slot, and decodes its
// payload from JSON. Send signals with `taskraft task signal`, client.Client.Signal or POST
// /v1/tasks/{id}:signal, even before the handler waits for them. A signal that cannot be decoded is
// skipped, with a line in the task's output.
//
// If timeout is not 0 and expires first, WaitSignal returns [ErrNotInTime].
func WaitSignal[T any](ctx context.Context, name string, timeout time.Duration) (T, error) {
	s, err := NextSignal[T](ctx, name, timeout).Get(ctx)
	return s.Value, err
}

// NextSignal is like [WaitSignal], but returns a [Future], whose result also names the sender. The
// timeout runs while the task is suspended for this Future.
func NextSignal[T any](ctx context.Context, name string, timeout time.Duration) *Future[Signal[T]] {
	return Then(nextSignalStep[T](ctx, name, timeout, false), readSignal[T])
}

// nextSignalStep returns a Future for the next signal that can be decoded as T, and skips the
// signals that cannot. Its result is the signal's step, with the payload decrypted. If
// rejectInvalid is set and the sender of a skipped signal is waiting for an answer, that sender
// gets an error.
func nextSignalStep[T any](ctx context.Context, name string, timeout time.Duration, rejectInvalid bool) *Future[*taskraftv1.Step] {
	wf, err := ensureRun(ctx)
	if err == nil {
		err = errors.Join(checkStepName(name), checkWaitDuration(name, timeout))
	}
	if err != nil {
		return FailedFuture[*taskraftv1.Step](err)
	}
	sealer := sealerFrom(ctx)
	check := func(s *taskraftv1.Step) error {
		data, err := openSignal(sealer, s)
		switch {
		case IsPermanent(err):
			return err
		case err != nil: // do not skip the signal; the Future returns this error
			return nil
		}
		_, err = decodeSignal[T](data)
		return handlerinfo.Redact(ctx, err)
	}
	f := wf.newFuture(&taskraftv1.Park{Kind: taskraftv1.StepKind_STEP_SIGNAL, Name: name})
	wf.mu.Lock()
	defer wf.mu.Unlock()
	f.parts[0].signal = &signalWait{timeout: timeout, createdAt: wf.lastSeenTime, precedingStep: wf.lastRecordedName, check: check, rejectInvalid: rejectInvalid}
	return Then(f, func(ctx context.Context, done *taskraftv1.Step) (*taskraftv1.Step, error) {
		if done.GetError() != "" {
			return nil, ErrNotInTime
		}
		data, err := openSignal(sealer, done)
		return &taskraftv1.Step{
			Name: name, Result: data, Sender: done.GetSender(), Time: done.GetTime(), RequestId: done.GetRequestId(), Answered: done.GetAnswered(),
			Index: done.GetIndex(), Outcome: done.GetOutcome(), OutcomeBinding: done.GetOutcomeBinding(),
		}, filterError(ctx, err)
	})
}

func openSignal(sealer Sealer, s *taskraftv1.Step) ([]byte, error) {
	opener, ok := sealer.(SignalOpener)
	if !ok {
		return s.GetResult(), nil
	}
	opened, err := opener.OpenSignal(s.GetName(), Result{Data: s.GetResult(), ContentType: s.GetContentType()})
	return opened.Data, err
}

func decodeSignal[T any](data []byte) (value T, err error) {
	if len(data) > 0 {
		err = json.Unmarshal(data, &value)
	}
	return value, err
}

// readSignal converts a result of nextSignalStep into a Signal.
func readSignal[T any](_ context.Context, s *taskraftv1.Step) (Signal[T], error) {
	value, err := decodeSignal[T](s.GetResult())
	return Signal[T]{Value: value, Sender: s.GetSender(), Time: s.GetTime().AsTime()}, err
}

// signalWait is a wait for a signal. It is bound to a signal index only when it is selected, so a
// wait that loses a race leaves the signal for the next wait.
type signalWait struct {
	timeout time.Duration
	// createdAt is the recording time of the latest step that the handler had received when it
	// created the wait.
	createdAt time.Time
	// precedingStep is the name of the latest step that the handler had recorded when it created
	// the wait.
	precedingStep string
	check         func(*taskraftv1.Step) error
	rejectInvalid bool // if check fails for a signal whose sender awaits an answer, send it an error
}

// awaitedSignal is a signal wait for which the task is suspended.
type awaitedSignal struct {
	park      *taskraftv1.Park
	createdAt time.Time
	wait      *signalWait
}

// needsNewTimer reports whether the masters' unfinished wait w must be replaced by a new one for s.
// That is the case if w started exactly when s was created, but has a different timeout.
//
// Equal times do not prove that both are the same wait. A single suspension can start w and also
// finish a sleep that wins a Select against w. The handler then creates s at that same time.
func (s awaitedSignal) needsNewTimer(w *taskraftv1.StepWait) bool {
	var length time.Duration
	if w.GetUntil() != nil {
		length = w.GetUntil().AsTime().Sub(w.GetSince().AsTime())
	}
	return w.GetSince().AsTime().Equal(s.createdAt) && length != s.park.GetPatience().AsDuration()
}

type skippedSignal struct {
	step          *taskraftv1.Step
	err           error
	rejectInvalid bool // if the sender awaits an answer, send it an error
}

// isTimerOfAbandonedWait reports whether a timeout belongs to an earlier wait for the signal called
// name, which the handler has abandoned, rather than to the current wait. since is when the timeout
// started, and createdAt is when the handler created the current wait. The caller must hold wf.mu.
func (wf *workflowRun) isTimerOfAbandonedWait(name string, since, createdAt time.Time) bool {
	return wf.abandonedSignals[name] && since.Before(createdAt)
}

// findNextSignal searches the history for the step that finishes the signal wait p, and returns the
// step and its position. The step is either a signal that can be decoded, or a timeout. If the
// history has neither, findNextSignal returns nil, and adds the awaited signal to c.signals. The
// caller must hold wf.mu.
func (wf *workflowRun) findNextSignal(c *selectCase, p *futurePart) (*taskraftv1.Step, int) {
	ran, _ := wf.history.find(stepID{kind: taskraftv1.StepKind_STEP_RUN, name: p.signal.precedingStep})
	if ran != nil && ran.GetTime().AsTime().After(p.signal.createdAt) {
		// A handler that stays alive learns the recording time of its own step only in its next
		// attempt. Correct createdAt now, so that it has the value that a replay would compute.
		p.signal.createdAt = ran.GetTime().AsTime()
	}
	createdAt := p.signal.createdAt
	if wf.scheduler != nil && ran == nil && p.signal.precedingStep != "" {
		// This attempt has recorded the preceding step. A replay will find that step later than
		// every timer that exists now, and this run must decide in the same way.
		createdAt = afterAllTimers
	}
	id, remaining := parkID(p.park), p.signal.timeout
	for id.index = max(wf.received[id.name], c.nextIndex[id.name]); ; id.index++ {
		mapPut(&c.nextIndex, id.name, id.index+1)
		mapPut(&wf.examinedSignals, id.name, max(wf.examinedSignals[id.name], id.index+1))
		s, position := wf.history.find(id)
		if s == nil {
			park := id.toPark()
			if p.signal.timeout > 0 {
				park.Patience = durationpb.New(max(remaining, time.Millisecond))
			}
			c.signals = append(c.signals, awaitedSignal{park, createdAt, p.signal})
			return nil, 0
		}
		timed := s.GetSince() != nil
		inherited := timed && wf.isTimerOfAbandonedWait(id.name, s.GetSince().AsTime(), createdAt)
		if s.GetError() != "" {
			if inherited {
				continue
			}
			return s, position
		}
		err := p.signal.check(s)
		if err == nil {
			return s, position
		}
		c.skipped = append(c.skipped, skippedSignal{s, err, p.signal.rejectInvalid})
		if timed && !inherited {
			remaining -= s.GetTime().AsTime().Sub(s.GetSince().AsTime())
		}
	}
}

// takeSkipped returns the signals that the cases have skipped and that no earlier call has
// returned. The caller must hold wf.mu.
func (wf *workflowRun) takeSkipped(cases []selectCase) (fresh []skippedSignal) {
	for _, c := range cases {
		for _, s := range c.skipped {
			if !wf.reportedSkips[s.step] {
				mapPut(&wf.reportedSkips, s.step, true)
				fresh = append(fresh, s)
			}
		}
	}
	return fresh
}

// reportSkipped writes a line to the task's output for each signal that could not be decoded, unless
// this worker has done so before. It rejects those that were awaited as requests.
func reportSkipped(ctx context.Context, skipped []skippedSignal) error {
	for _, s := range skipped {
		what := "skipped signal"
		if s.rejectInvalid && s.step.GetRequestId() != "" {
			what = "rejected request"
		}
		subject := fmt.Sprintf("%s %q number %d", what, s.step.GetName(), s.step.GetIndex()+1)
		topic := fmt.Sprint(subject, s.step.GetTime().AsTime()) // a restart uses the numbers again
		isNew := recorderFrom(ctx).w.warnings.add(taskWarning{TaskOf(ctx).ID, topic})
		if isNew {
			fmt.Fprintf(Output(ctx, Stderr), "%s, which cannot be decoded: %v\n", subject, s.err)
		}
		if !s.rejectInvalid {
			continue
		}
		if err := rejectRequest(ctx, s.step, "it cannot be decoded: "+s.err.Error()); err != nil {
			return err
		}
	}
	return nil
}
