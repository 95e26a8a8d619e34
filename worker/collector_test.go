package worker

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

type collectFunc = func(context.Context, []int) ([]ItemResult[int], error)

func doubleItems(_ context.Context, items []int) (results []ItemResult[int], _ error) {
	for _, item := range items {
		if item == 13 {
			results = append(results, ItemResult[int]{Err: Permanent(errors.New("invalid row"))})
		} else {
			results = append(results, ItemResult[int]{Value: 2 * item})
		}
	}
	return results, nil
}

// collectorRig gives a collector the items of attempts without a master. It needs a synctest bubble.
type collectorRig struct {
	*testing.T
	worker  *worker
	collect func(context.Context, int) (int, error)

	mu       sync.Mutex
	calls    [][]int
	outcomes map[int]string // by item
	log      strings.Builder
}

func runCollectorTest(t *testing.T, opts CollectOptions, fn collectFunc, test func(*collectorRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &collectorRig{T: t, outcomes: map[int]string{}}
		r.worker = &worker{cfg: Config{ID: "w1", Slots: 200}, log: slog.New(slog.NewTextHandler(&r.log, nil))}
		base := context.WithValue(t.Context(), stepRecorderKey{}, &stepRecorder{w: r.worker})
		r.worker.table = newAttemptTable(base, "w1", 200, nil)
		r.collect = Collect(func(ctx context.Context, items []int) ([]ItemResult[int], error) {
			r.mu.Lock()
			r.calls = append(r.calls, slices.Clone(items))
			r.mu.Unlock()
			if TaskOf(ctx) != nil {
				t.Error("the function's context belongs to a task")
			}
			return fn(ctx, items)
		}, opts)
		test(r)
	})
}

// start runs a handler that passes item to the collector, and waits until that handler is blocked.
func (r *collectorRig) start(item int, as *taskraftv1.Assignment) *attempt {
	a := r.worker.table.newAttempt(as, time.Now())
	go func() {
		value, err := r.collect(&a.ctx, item)
		rep := buildReport(a, Result{Data: fmt.Append(nil, value)}, err, 1<<10)
		a.ctx.cancelWith(nil)
		outcome := "released"
		if rep.complete != nil {
			outcome = string(rep.complete.GetResult())
		} else if rep.fail != nil {
			sent := reportsIn(&taskraftv1.WorkerMessage{Failures: []*taskraftv1.Failure{rep.fail}})[0]
			firstLine, _, _ := strings.Cut(sent.Text, "\n")
			outcome = fmt.Sprintf("%s [%s]", firstLine, sent.Hints)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.outcomes[item] = outcome
	}()
	synctest.Wait()
	return a
}

func (r *collectorRig) startAll(items ...int) (attempts []*attempt) {
	for _, item := range items {
		attempts = append(attempts, r.start(item, &taskraftv1.Assignment{MaxAttempts: 3}))
	}
	return attempts
}

// expect checks the calls and the outcomes so far, once all goroutines are blocked.
func (r *collectorRig) expect(calls [][]int, outcomes map[int]string) {
	r.Helper()
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	if diff := cmp.Diff(calls, r.calls) + cmp.Diff(outcomes, r.outcomes); diff != "" {
		r.Errorf("calls and outcomes (-want +got):\n%s", diff)
	}
}

// slowDouble takes an hour, and ignores its context.
func slowDouble(ctx context.Context, items []int) ([]ItemResult[int], error) {
	time.Sleep(time.Hour)
	return doubleItems(ctx, items)
}

func TestCollectorStartsACallWhenItIsFullOrHasWaited(t *testing.T) {
	runCollectorTest(t, CollectOptions{Size: 3}, doubleItems, func(r *collectorRig) {
		r.startAll(1, 13, 3, 4)
		time.Sleep(9 * time.Millisecond)
		r.startAll(5)
		r.expect([][]int{{1, 13, 3}}, map[int]string{1: "2", 13: "invalid row [permanent]", 3: "6"})
		time.Sleep(time.Millisecond)
		r.expect([][]int{{1, 13, 3}, {4, 5}}, map[int]string{1: "2", 13: "invalid row [permanent]", 3: "6", 4: "8", 5: "10"})
	})
}

func TestCollectorLimitsItsCallsAndFillsTheNext(t *testing.T) {
	runCollectorTest(t, CollectOptions{Size: 2, Calls: 2}, slowDouble, func(r *collectorRig) {
		r.startAll(1, 2, 3, 4, 5)
		time.Sleep(time.Minute)
		r.startAll(6)
		r.expect([][]int{{1, 2}, {3, 4}}, map[int]string{})
		time.Sleep(2 * time.Hour)
		r.expect([][]int{{1, 2}, {3, 4}, {5, 6}}, map[int]string{1: "2", 2: "4", 3: "6", 4: "8", 5: "10", 6: "12"})
	})
}

func TestCollectorGivesEveryItemTheOutcomeOfTheWholeCall(t *testing.T) {
	broken := errors.New("broken")
	failing := func(err error) collectFunc {
		return func(context.Context, []int) ([]ItemResult[int], error) { return nil, err }
	}
	for want, fn := range map[string]collectFunc{
		"0":                             failing(nil),
		"broken []":                     failing(broken),
		"broken [after 1m0s]":           failing(RetryAfter(broken, time.Minute)),
		"snoozed for 5s [snooze 5s]":    failing(Snooze(5 * time.Second)),
		errPanicked.Error() + ": no []": func(context.Context, []int) ([]ItemResult[int], error) { panic("no") },

		"a call with several items failed: broken []": failing(fmt.Errorf("%w", Permanent(broken))),
		"the collector's function returned 1 results for 2 items []": func(ctx context.Context, items []int) ([]ItemResult[int], error) {
			return doubleItems(ctx, items[:1])
		},
		"the collector's function returned an empty slice, want a result for each item, or nil [permanent]": func(context.Context, []int) ([]ItemResult[int], error) {
			return []ItemResult[int]{}, nil
		},
		"the collector's function has called runtime.Goexit []": func(context.Context, []int) ([]ItemResult[int], error) {
			runtime.Goexit()
			return nil, nil
		},
	} {
		runCollectorTest(t, CollectOptions{Size: 2}, fn, func(r *collectorRig) {
			r.startAll(1, 2, 3, 4)
			r.expect([][]int{{1, 2}, {3, 4}}, map[int]string{1: want, 2: want, 3: want, 4: want})
		})
	}
}

func TestSharedCallErrorHidesOnlyPermanent(t *testing.T) {
	err := sharedCallError{Permanent(&fs.PathError{Err: fs.ErrExist})}
	if _, found := errors.AsType[*fs.PathError](err); !found || !errors.Is(err, fs.ErrExist) || IsPermanent(err) {
		t.Errorf("As: %t, Is: %t, IsPermanent: %t", found, errors.Is(err, fs.ErrExist), IsPermanent(err))
	}
}

func TestCollectorRunsALastRetryAlone(t *testing.T) {
	reject := func(context.Context, []int) ([]ItemResult[int], error) { return nil, Permanent(errors.New("bad")) }
	runCollectorTest(t, CollectOptions{Size: 2}, reject, func(r *collectorRig) {
		r.start(1, &taskraftv1.Assignment{Failures: 1, MaxAttempts: 3})
		r.start(2, &taskraftv1.Assignment{Failures: 2, MaxAttempts: 3})
		r.start(3, &taskraftv1.Assignment{MaxAttempts: 1}) // its only attempt is no retry
		const shared = "a call with several items failed: bad []"
		r.expect([][]int{{2}, {1, 3}}, map[int]string{1: shared, 2: "bad [permanent]", 3: shared})
	})
}

// An outage leaves many tasks on their last retry.
func TestCollectorSharesCallsOfLastRetriesWhileTheySucceed(t *testing.T) {
	insert := func(_ context.Context, items []int) ([]ItemResult[int], error) {
		time.Sleep(time.Second)
		if slices.Contains(items, 13) {
			return nil, errors.New("bad")
		}
		return nil, nil
	}
	runCollectorTest(t, CollectOptions{Size: 3}, insert, func(r *collectorRig) {
		retry := func(items ...int) {
			for _, item := range items {
				r.start(item, &taskraftv1.Assignment{Failures: 2, MaxAttempts: 3})
			}
			time.Sleep(time.Minute)
		}
		retry(1, 2)
		retry(3, 4, 5, 6, 7, 13)
		calls := [][]int{{1}, {2}, {3}, {4, 5, 6}, {7, 13}}
		const snoozed = "a call with several last retries failed: snoozed for 1s [snooze 1s]"
		outcomes := map[int]string{1: "0", 2: "0", 3: "0", 4: "0", 5: "0", 6: "0", 7: snoozed, 13: snoozed}
		r.expect(calls, outcomes)
		retry(7, 13)
		outcomes[7], outcomes[13] = "0", "bad []"
		r.expect(append(calls, []int{7}, []int{13}), outcomes)
	})
}

func TestCollectorSnoozesLastRetriesBeforeTheirSharedCallTimesOut(t *testing.T) {
	update := func(_ context.Context, items []int) ([]ItemResult[int], error) {
		time.Sleep(time.Second)
		if slices.Contains(items, 13) {
			time.Sleep(time.Hour)
		}
		return nil, nil
	}
	runCollectorTest(t, CollectOptions{Size: 3}, update, func(r *collectorRig) {
		retry := func(items ...int) {
			for _, item := range items {
				r.start(item, &taskraftv1.Assignment{Failures: 2, MaxAttempts: 3, Timeout: durationpb.New(100 * time.Second)})
			}
			time.Sleep(91 * time.Second)
		}
		retry(1, 2, 13)
		const snoozed = "a call with several last retries is too slow: snoozed for 1s [snooze 1s]"
		r.expect([][]int{{1}, {2, 13}}, map[int]string{1: "0", 2: snoozed, 13: snoozed})
		retry(2, 13)
		calls := [][]int{{1}, {2, 13}, {2}, {13}}
		r.expect(calls, map[int]string{1: "0", 2: "0", 13: snoozed})
		time.Sleep(2 * time.Hour)
	})
}

func TestCollectorKeepsATimedOutTaskUntilItsCallReturns(t *testing.T) {
	const timedOut = "the attempt timed out []"
	runCollectorTest(t, CollectOptions{Size: 3}, slowDouble, func(r *collectorRig) {
		timeout := durationpb.New(time.Minute)
		succeeds := r.start(1, &taskraftv1.Assignment{Timeout: timeout})
		r.start(2, &taskraftv1.Assignment{Timeout: timeout, StopGrace: durationpb.New(10 * time.Minute)})
		r.start(13, &taskraftv1.Assignment{Timeout: timeout})
		calls := [][]int{{1, 2, 13}}
		time.Sleep(10 * time.Minute)
		r.expect(calls, map[int]string{})
		time.Sleep(2 * time.Minute) // the masters have retried one task, so it frees its slot
		r.expect(calls, map[int]string{2: timedOut})
		time.Sleep(time.Hour)
		r.expect(calls, map[int]string{1: "2", 2: timedOut, 13: timedOut})
		if err := succeeds.checkSuccess(); err != nil {
			t.Errorf("the late success counts as %v", err)
		}
	})
}

func TestCollectorDoesNotWaitForATaskThatRunsAlone(t *testing.T) {
	runCollectorTest(t, CollectOptions{Wait: time.Hour}, doubleItems, func(r *collectorRig) {
		r.start(1, &taskraftv1.Assignment{RunsAlone: true})
		time.Sleep(time.Millisecond)
		r.expect([][]int{{1}}, map[int]string{1: "2"})
	})
}

func TestCollectorTakesAValueOfTypeErrorForAFailure(t *testing.T) {
	collect := Collect(func(_ context.Context, items []error) ([]ItemResult[error], error) {
		return []ItemResult[error]{{Value: items[0]}}, nil
	}, CollectOptions{Size: 1})
	for _, want := range []error{nil, fs.ErrExist} {
		if _, err := collect(t.Context(), want); err != want {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestCollectorDoublesTheCallsOfLastRetriesThatAlreadyWait(t *testing.T) {
	runCollectorTest(t, CollectOptions{Size: 8}, slowDouble, func(r *collectorRig) {
		var attempts []*attempt
		for item := range 9 {
			attempts = append(attempts, r.start(item, &taskraftv1.Assignment{Failures: 2, MaxAttempts: 3}))
		}
		time.Sleep(90 * time.Minute)
		attempts[1].ctx.cancelWith(ErrDraining) // during its call
		attempts[3].ctx.cancelWith(ErrDraining) // before its call
		r.expect([][]int{{0}, {1, 2}}, map[int]string{0: "0", 3: "released"})
		time.Sleep(3 * time.Hour)
		outcomes := map[int]string{0: "0", 1: "released", 2: "4", 3: "released", 4: "8", 5: "10", 6: "12", 7: "14", 8: "16"}
		r.expect([][]int{{0}, {1, 2}, {4, 5, 6, 7}, {8}}, outcomes)
	})
}

func TestCollectorKeepsAStoppedTaskUntilItsCallEnds(t *testing.T) {
	runCollectorTest(t, CollectOptions{Size: 2}, slowDouble, func(r *collectorRig) {
		attempts := r.startAll(1, 2, 3, 4, 5)
		attempts[0].ctx.cancelWith(ErrCancelled)
		attempts[2].ctx.cancelWith(ErrCancelled)
		attempts[4].ctx.cancelWith(ErrDraining)
		const cancelled = "the task was cancelled []"
		r.expect([][]int{{1, 2}}, map[int]string{3: cancelled, 5: "released"})
		time.Sleep(2 * time.Hour)
		r.expect([][]int{{1, 2}, {4}}, map[int]string{1: cancelled, 2: "4", 3: cancelled, 4: "8", 5: "released"})
	})
}

func TestCollectorAbandonsACallWhoseTasksHaveAllStopped(t *testing.T) {
	hang := func(ctx context.Context, items []int) ([]ItemResult[int], error) {
		if items[0] == 1 {
			<-ctx.Done()
			time.Sleep(30 * time.Minute)
		}
		return slowDouble(ctx, items)
	}
	runCollectorTest(t, CollectOptions{Size: 2}, hang, func(r *collectorRig) {
		attempts := r.startAll(1, 2, 3, 4, 5, 6, 7, 8)
		attempts[0].ctx.cancelWith(ErrDraining)
		r.expect([][]int{{1, 2}}, map[int]string{})
		attempts[1].ctx.cancelWith(ErrDraining)
		r.expect([][]int{{1, 2}, {3, 4}}, map[int]string{})
		time.Sleep(90 * time.Minute) // the end of the abandoned call makes no room for another
		r.expect([][]int{{1, 2}, {3, 4}, {5, 6}}, map[int]string{1: "released", 2: "released", 3: "6", 4: "8"})
		time.Sleep(2 * time.Hour)
	})
}

func TestCollectorSnoozesAnItemAtHalfItsTimeout(t *testing.T) {
	withTimeout := func(d time.Duration) *taskraftv1.Assignment {
		return &taskraftv1.Assignment{Timeout: durationpb.New(d)}
	}
	runCollectorTest(t, CollectOptions{Wait: time.Hour}, slowDouble, func(r *collectorRig) {
		r.start(1, withTimeout(90*time.Minute))
		time.Sleep(45 * time.Minute) // no other call runs, so the item cuts the wait short
		r.expect([][]int{{1}}, map[int]string{})
		r.start(2, withTimeout(4*time.Minute))
		r.start(3, withTimeout(2*time.Minute))
		r.startAll(4)
		const snoozed = "the collector is busy with other calls: snoozed for 1s [snooze 1s]"
		time.Sleep(time.Minute)
		r.expect([][]int{{1}}, map[int]string{3: snoozed})
		time.Sleep(time.Minute)
		r.expect([][]int{{1}}, map[int]string{2: snoozed, 3: snoozed})
		time.Sleep(2 * time.Hour)
		r.expect([][]int{{1}, {4}}, map[int]string{1: "2", 2: snoozed, 3: snoozed, 4: "8"})
	})
}

func TestCollectorWorksOutsideAHandler(t *testing.T) {
	runCollectorTest(t, CollectOptions{}, doubleItems, func(r *collectorRig) {
		if got, err := r.collect(r.Context(), 21); got != 42 || err != nil {
			r.Errorf("got %d, %v, want 42", got, err)
		}
	})
}

func TestCollectorWarnsOnceOfTooFewSlots(t *testing.T) {
	for size, want := range map[int]int{100: 0, 101: 1} {
		runCollectorTest(t, CollectOptions{Size: size}, doubleItems, func(r *collectorRig) {
			for item := range 2 {
				r.startAll(item)
				time.Sleep(time.Second)
			}
			r.expect([][]int{{0}, {1}}, map[int]string{0: "0", 1: "2"})
			if log := r.log.String(); strings.Count(log, "\n") != want || strings.Count(log, "needed=202 slots=200") != want {
				r.Errorf("size %d: want %d warnings in %q", size, want, log)
			}
		})
	}
}

func TestCollectorCallHasASpanWithLinks(t *testing.T) {
	const traceID = "0af7651916cd43dd8448eb211c80319c"
	var inside trace.SpanContext
	fail := func(ctx context.Context, _ []int) ([]ItemResult[int], error) {
		inside = trace.SpanContextFromContext(ctx)
		return nil, errors.New("broken")
	}
	runCollectorTest(t, CollectOptions{Size: 2}, fail, func(r *collectorRig) {
		exported := tracetest.NewInMemoryExporter()
		r.worker.tracer = sdktrace.NewTracerProvider(sdktrace.WithSyncer(exported)).Tracer("")
		r.start(1, &taskraftv1.Assignment{Traceparent: "00-" + traceID + "-b7ad6b7169203331-01"})
		r.startAll(2)
		span := exported.GetSpans()[0]
		if span.Name != "taskraft.collect" || !span.SpanContext.Equal(inside) || span.Parent.IsValid() || span.Status.Code != codes.Error {
			r.Errorf("got the span %+v", span)
		}
		if len(span.Links) != 1 || span.Links[0].SpanContext.TraceID().String() != traceID || span.Attributes[0].Value.AsInt64() != 2 {
			r.Errorf("got the links %v and the attributes %v", span.Links, span.Attributes)
		}
	})
}

func TestCollectRejectsInvalidOptions(t *testing.T) {
	for want, opts := range map[string]CollectOptions{
		"collector: size: got -1, want a whole number, 1 or more":  {Size: -1},
		"collector: calls: got -1, want a whole number, 1 or more": {Calls: -1},
		"collector: wait: got -1s, want a duration, 0 or more":     {Wait: -time.Second},
	} {
		func() {
			defer func() {
				if got := recover(); got != want {
					t.Errorf("got the panic %v, want %q", got, want)
				}
			}()
			Collect(doubleItems, opts)
		}()
	}
}

func TestWorkerFinishesCollectedItemsInAGracefulShutdown(t *testing.T) {
	ms := newFakeMasters(t, 1)
	began, release := make(chan struct{}), make(chan struct{})
	collect := Collect(func(ctx context.Context, items []int) ([]ItemResult[int], error) {
		close(began)
		<-release
		results, _ := doubleItems(ctx, items)
		return results, ctx.Err()
	}, CollectOptions{Size: 2, Wait: time.Hour})
	r := startWorker(t, ms, Config{Default: func(ctx context.Context, task *Task) (Result, error) {
		value, err := collect(ctx, int(task.ID))
		return Result{Data: fmt.Append(nil, value)}, err
	}})
	sv := ms.accept()
	sv.assign("k", 1, 13)
	<-began
	r.stop()
	close(release)
	want := []sentReport{{1, VerbComplete, "2", ""}, {13, VerbFail, "invalid row", "permanent"}}
	if diff := cmp.Diff(want, sv.collectReports(2)); diff != "" {
		t.Error(diff)
	}
	sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, 1, 13)
	r.stopCleanly(sv)
}
