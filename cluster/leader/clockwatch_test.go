package leader

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

// slowClockReplicator simulates three masters whose clocks the leader can only learn through
// ReadClocks, which takes a second.
type slowClockReplicator struct {
	*fakeRaft
	clocks Clocks
}

func (slowClockReplicator) PeerClocks() Clocks { return Clocks{Voters: 3} }

func (c slowClockReplicator) ReadClocks(context.Context) Clocks {
	time.Sleep(time.Second)
	return c.clocks
}

func TestDelaysCountFromTimeAfterClockJump(t *testing.T) {
	const night, month = 8 * time.Hour, 30 * 24 * time.Hour
	for name, test := range map[string]struct {
		jump, slept time.Duration
		newTerm     bool
		answer      Clocks
		wantStep    time.Duration
	}{
		"all clocks jump":           {jump: night, answer: allClocks(0, 0), wantStep: night},
		"a month of sleep":          {jump: month, slept: month, answer: allClocks(0, 0), wantStep: month},
		"a slow boot after a month": {jump: month, newTerm: true, answer: allClocks(0, 0), wantStep: month},
		"a month without a cause":   {jump: month, answer: allClocks(0, 0)},
		"only the leader's jumps":   {jump: night, answer: allClocks(-night, -night)},
		"the others never respond":  {jump: night, answer: Clocks{Voters: 3}},
	} {
		for _, via := range []string{"submit", "report"} {
			t.Run(name+"/"+via, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var jump, slept atomic.Int64
					src := systemTimeSource()
					src.wall = func() int64 { return time.Now().UnixNano() + jump.Load() }
					src.slept = func() time.Duration { return time.Duration(slept.Load()) }
					r := newIdleRig(t, nil, src)
					defer r.close()
					r.e.replicator = slowClockReplicator{r.raft, test.answer}
					r.begin(1)
					r.submit("q", 1)
					if test.newTerm {
						jump.Store(int64(test.jump))
						r.begin(2)
					}
					h := hello("w", "b", 1, "q")
					h.TTL = time.Hour
					s := r.attach(h)
					running := r.next(s).Assignments[0]
					jump.Store(int64(test.jump))
					slept.Store(int64(test.slept))

					cmd := submitTo("later", 2)
					tasks := cmd.GetSubmit().Tasks
					tasks[0].Delay = int64(time.Hour)
					tasks[1].ExpiresIn = int64(time.Hour)
					var err error
					if via == "submit" {
						_, _, err = r.e.Propose(t.Context(), cmd)
					} else {
						err = s.Report(t.Context(), []*fsmpb.Completion{{Task: running.ID, Fence: running.Fence, FollowUp: tasks}}, nil, nil)
					}
					if err != nil {
						t.Fatal(err)
					}
					time.Sleep(time.Minute)

					if step := time.Until(time.Unix(0, r.e.Now())); (step - test.wantStep).Abs() > time.Second {
						t.Errorf("the clock has stepped by %v, want %v", step, test.wantStep)
					}
					r.e.state.mu.RLock()
					defer r.e.state.mu.RUnlock()
					delayed, _ := r.e.state.machine.Task(2)
					expiring, _ := r.e.state.machine.Task(3)
					if delayed.State != fsm.Scheduled || expiring.State != fsm.Ready {
						t.Error(invariant.Violation("S10", "the delayed task is %v, and the expiring one %v", delayed.State, expiring.State))
					}
				})
			})
		}
	}
}
