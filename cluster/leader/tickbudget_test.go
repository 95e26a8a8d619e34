package leader

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// Ticks are limited while other work is expected, and may otherwise use their whole entry.
func TestTicksAreLimitedDuringOtherWork(t *testing.T) {
	for _, tt := range []struct {
		name  string
		delay time.Duration
		want  uint32
	}{
		{"soon after a submit", foregroundActivityWindow / 2, minTickTransitions},
		{"idle", 2 * foregroundActivityWindow, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, nil)
				defer r.close()
				c := submitTo("reminders", 500)
				for _, spec := range c.GetSubmit().Tasks {
					spec.Delay = int64(tt.delay)
				}
				c.GetSubmit().Tasks[0].Delay /= 2 // an earlier tick uses up the large limit that the submit causes
				if _, _, err := r.e.Propose(t.Context(), c); err != nil {
					t.Fatal(err)
				}
				_, n := r.raft.entriesSince(0)
				time.Sleep(tt.delay + time.Second)
				entries, _ := r.raft.entriesSince(n)
				if most := entries[len(entries)-1].Commands[0].GetTick().GetMost(); most != tt.want {
					t.Errorf("the last tick has the limit %d, want %d", most, tt.want)
				}
				if last := r.task(500); last.State != fsm.Ready {
					t.Errorf("the last reminder is %v", last.State)
				}
			})
		})
	}
}

func TestTicksSlowDownWhileArchiveIsBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var behind atomic.Bool
		behind.Store(true)
		r := newRig(t, &Config{ArchiveBehind: behind.Load})
		defer r.close()
		r.raiseFeatureLevel()
		c := submitTo("reminders", 1000)
		for _, spec := range c.GetSubmit().Tasks[1:] {
			spec.Delay = int64(3 * time.Second)
		}
		// an earlier tick uses up the large limit that the submit causes
		c.GetSubmit().Tasks[0].Delay = int64(time.Second)
		if _, _, err := r.e.Propose(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3*time.Second + archiveTickInterval*3/2)
		if second, third := r.task(2*minTickTransitions).State, r.task(3*minTickTransitions).State; second != fsm.Ready || third != fsm.Scheduled {
			t.Errorf("the tasks of the second tick are %v, and those of the third %v", second, third)
		}
		behind.Store(false)
		time.Sleep(2 * archivePollInterval)
		if last := r.task(1000); last.State != fsm.Ready {
			t.Errorf("when the archive has caught up, the last reminder is %v", last.State)
		}
	})
}

func TestTickLimitGrowsForCheapTransitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.raiseFeatureLevel()
		r.e.state.mu.Lock()
		r.e.state.machine.Spill(&fsm.Spill{Eager: true})
		r.e.state.mu.Unlock()
		c := submitTo("reminders", 1000)
		for _, spec := range c.GetSubmit().Tasks {
			spec.Delay = int64(foregroundActivityWindow / 2)
		}
		c.GetSubmit().Tasks[0].Delay /= 2 // an earlier tick uses up the large limit that the submit causes
		if _, _, err := r.e.Propose(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		_, n := r.raft.entriesSince(0)
		time.Sleep(foregroundActivityWindow)
		entries, _ := r.raft.entriesSince(n + 1)
		var limits []uint32
		for _, e := range entries {
			limits = append(limits, e.Commands[0].GetTick().GetMost())
		}
		if !slices.Equal(limits, []uint32{minTickTransitions, 2 * minTickTransitions, 4 * minTickTransitions}) {
			t.Errorf("the ticks have the limits %v", limits)
		}
	})
}
