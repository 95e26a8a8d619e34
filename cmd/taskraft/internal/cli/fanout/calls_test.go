package fanout

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

const roundTrip = time.Millisecond

func numbers(n int) (all []int) {
	for i := range n {
		all = append(all, i)
	}
	return all
}

// recorder records the arguments whose calls have taken effect, and those that were reported.
type recorder struct {
	mu                sync.Mutex
	applied, reported []int
}

// calls returns Calls that take effect after their delay, and that fail for the argument bad.
func (r *recorder) calls(delay func(int) time.Duration, bad int) Calls[int, int] {
	return Calls[int, int]{
		Call: func(ctx context.Context, arg int) (int, error) {
			if sleep.For(ctx, delay(arg)) != nil {
				return 0, client.ErrUncertain
			}
			if arg == bad {
				return 0, errRejected
			}
			r.mu.Lock()
			defer r.mu.Unlock()
			r.applied = append(r.applied, arg)
			return arg, nil
		},
		Report: func(_, result int, err error) error {
			if err == nil {
				r.reported = append(r.reported, result)
			}
			return err
		},
	}
}

var errRejected = errors.New("rejected")

func constantDelay(int) time.Duration { return roundTrip }

func TestConflictingCallsKeepTheirOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		args := rapid.SliceOfN(rapid.IntRange(0, 99), 50, 300).Draw(t, "args")
		rapid.SyncTest(t, func(t *rapid.T) {
			r := new(recorder)
			calls := r.calls(func(arg int) time.Duration { return time.Duration(arg*37%100) * roundTrip }, -1)
			calls.Conflict = func(a, b int) bool { return a%10 == b%10 }
			if err := calls.Run(context.Background(), new(app.App), slices.Values(args)); err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(r.reported, args) {
				t.Errorf("reported %v", r.reported)
			}
			byGroup := func(s []int) []int {
				return slices.SortedStableFunc(slices.Values(s), func(a, b int) int { return a%10 - b%10 })
			}
			if !slices.Equal(byGroup(r.applied), byGroup(args)) {
				t.Errorf("applied %v", r.applied)
			}
		})
	})
}

func TestManyCallsShareRoundTrips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		err := new(recorder).calls(constantDelay, -1).Run(t.Context(), new(app.App), slices.Values(numbers(2000)))
		if rounds := time.Since(start) / roundTrip; err != nil || rounds > 50 {
			t.Errorf("%d round trips, error %v", rounds, err)
		}
	})
}

func TestErrorStopsCallsAndEveryEffectIsReported(t *testing.T) {
	for bad, maxApplied := range map[int]int{0: 0, SerialCalls - 1: SerialCalls - 1, 400: 500, 3000: 3000 + maxInFlight} {
		synctest.Test(t, func(t *testing.T) {
			r := new(recorder)
			err := r.calls(constantDelay, bad).Run(t.Context(), new(app.App), slices.Values(numbers(5000)))
			slices.Sort(r.applied)
			if !errors.Is(err, errRejected) || !slices.Equal(r.reported, r.applied) || len(r.applied) < bad || len(r.applied) > maxApplied {
				t.Errorf("rejecting %d: applied %d, reported %d, error %v", bad, len(r.applied), len(r.reported), err)
			}
		})
	}
}

func TestInterruptReportsEffectsAndNamesUnansweredCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stderr strings.Builder
		r := new(recorder)
		calls := r.calls(func(arg int) time.Duration {
			if arg == 100 {
				return time.Hour
			}
			return time.Second
		}, -1)
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		call := calls.Call
		calls.Call = func(ctx context.Context, arg int) (int, error) {
			if arg == 110 {
				time.AfterFunc(roundTrip, interrupt)
			}
			return call(ctx, arg)
		}
		err := calls.Run(ctx, &app.App{Err: &stderr}, slices.Values(numbers(1000)))
		slices.Sort(r.applied)
		if err == nil || !slices.Equal(r.reported, r.applied) || !slices.Contains(r.reported, 110) || len(r.applied) > 150 {
			t.Errorf("applied %v, reported %v, error %v", r.applied, r.reported, err)
		}
		if !strings.Contains(stderr.String(), "did not respond for 100: ") {
			t.Errorf("stderr: %s", &stderr)
		}
	})
}

func TestErrorAbandonsReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := new(recorder)
		calls := r.calls(func(arg int) time.Duration { return time.Duration(arg) * time.Second }, 100)
		calls.ReadOnly = true
		err := calls.Run(t.Context(), new(app.App), slices.Values(numbers(1000)))
		if !errors.Is(err, errRejected) || !slices.Equal(r.reported, numbers(100)) {
			t.Errorf("reported %v, error %v", r.reported, err)
		}
	})
}
