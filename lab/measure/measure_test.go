package measure

import (
	"context"
	"flag"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestQuantiles(t *testing.T) {
	h := new(Histogram)
	if got := h.Quantile(0.5); got != 0 {
		t.Errorf("empty: p50 %v", got)
	}
	for i := range 1000 {
		h.Add(time.Duration(i+1) * time.Millisecond)
	}
	for q, want := range map[float64]time.Duration{0: time.Millisecond, 0.5: 501 * time.Millisecond, 0.99: 991 * time.Millisecond, 1: time.Second} {
		got := h.Quantile(q)
		if off := (got - want).Abs(); off > want*3/100 {
			t.Errorf("quantile %v is %v, want %v within 3 %%", q, got, want)
		}
	}
}

func TestBucketsAreMonotone(t *testing.T) {
	last := -1
	for _, d := range []time.Duration{-1, 0, 1, 31, 32, 33, 63, 64, 65, 127, 128, 1000, 1 << 20, 1 << 40, 1<<63 - 1} {
		b := bucketIndex(d)
		if b < last {
			t.Errorf("bucket of %d is %d, below the one before, %d", d, b, last)
		}
		if m := bucketMidpoint(b); d > 32 && (m-d).Abs() > d/32 {
			t.Errorf("middle of the bucket of %d is %d", d, m)
		}
		last = b
	}
}

func TestSemaphoreBoundsBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewSemaphore(10)
		var inside, peak atomic.Int64
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				for r.Take(ctx, 4) {
					if n := inside.Add(4); n > peak.Load() {
						peak.Store(n)
					}
					time.Sleep(time.Millisecond)
					inside.Add(-4)
					r.Give(4)
				}
			})
		}
		wg.Wait()
		if peak.Load() > 10 {
			t.Errorf("%d at once, want at most 10", peak.Load())
		}
		if r.Take(ctx, 1) {
			t.Error("room was given after the end")
		}
	})
}

func TestSemaphoreWakesWaiter(t *testing.T) {
	r := NewSemaphore(2)
	if !r.Take(t.Context(), 2) {
		t.Fatal("no room where there is some")
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if r.Take(ended, 1) {
		t.Error("room after the end")
	}
	var taken sync.WaitGroup
	taken.Go(func() {
		if !r.Take(t.Context(), 2) {
			t.Error("no room though it was given")
		}
	})
	r.Give(1)
	r.Give(1)
	taken.Wait()
}

// A cancelled waiter takes no permits, and does not block the waiters behind it.
func TestSemaphoreDropsCancelledWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSemaphore(1)
		ctx, cancel := context.WithCancel(t.Context())
		go s.Take(ctx, 2)
		synctest.Wait()
		var served atomic.Bool
		go func() { served.Store(s.Take(t.Context(), 1)) }()
		synctest.Wait()
		cancel()
		synctest.Wait()
		if !served.Load() {
			t.Fatal("the cancelled waiter blocks the next waiter")
		}
		s.Give(2)
		if s.free != 2 {
			t.Errorf("%d permits are free, want 2", s.free)
		}
	})
}

// If a waiter is cancelled and served at the same time, it either reports or releases its permit.
func TestSemaphoreLosesNoPermitToCancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for range 100 {
			s := NewSemaphore(0)
			ctx, cancel := context.WithCancel(t.Context())
			go func() {
				if s.Take(ctx, 1) {
					s.Give(1)
				}
			}()
			synctest.Wait()
			cancel()
			s.Give(1)
			synctest.Wait()
			if s.free != 1 {
				t.Fatalf("%d permits are free, want 1", s.free)
			}
		}
	})
}

func TestFlagsOmitLocalPaths(t *testing.T) {
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	flags.String("data", "", "")
	flags.Int("rounds", 3, "")
	flags.Bool("short", false, "")
	if err := flags.Parse([]string{"-short", "-data", "/here"}); err != nil {
		t.Fatal(err)
	}
	if got := Flags(flags); got != "-short=true" {
		t.Errorf("got %q", got)
	}
}
