//go:build unix

package command

import (
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/worker"
)

// BenchmarkPrograms measures how fast one slot and eight slots run short commands, and the cost of
// the sandbox and of cgroups.
func BenchmarkPrograms(b *testing.B) {
	r, err := newRunner(Config{Allow: []string{"*"}})
	if err != nil {
		b.Fatal(err)
	}
	task := &worker.Task{ID: 7, Payload: []byte(`{"argv":["/bin/true"]}`)}
	one := func(r *runner) func(*testing.B) {
		return func(b *testing.B) {
			before := cpuTime(b)
			for b.Loop() {
				if _, err := r.handle(b.Context(), task); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64((cpuTime(b)-before).Microseconds())/float64(b.N), "cpu-µs/op")
		}
	}
	b.Run("one", one(r))
	b.Run("eight", func(b *testing.B) {
		b.SetParallelism(4)
		b.RunParallel(func(pb *testing.PB) {
			for pb.Next() {
				if _, err := r.handle(b.Context(), task); err != nil {
					b.Error(err)
				}
			}
		})
	})
	for name, cfg := range map[string]Config{
		"confined": {Confine: true}, "in a control group": {ControlGroup: true}, "both": {Confine: true, ControlGroup: true},
	} {
		b.Run(name, func(b *testing.B) {
			cfg.Allow = []string{"*"}
			r, err := newRunner(cfg)
			if err == nil {
				err = r.probeHost()
			}
			if err != nil {
				b.Skip(err)
			}
			one(r)(b)
		})
	}
}

// cpuTime returns the CPU time of this process and its children. On a shared machine, that is more
// reliable than elapsed time.
func cpuTime(b *testing.B) time.Duration {
	b.Helper()
	var sum time.Duration
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var u syscall.Rusage
		if err := syscall.Getrusage(who, &u); err != nil {
			b.Fatal(err)
		}
		sum += time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	return sum
}
