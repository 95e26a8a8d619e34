package leader

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/cluster/cron"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

func setSchedule(s *fsmpb.SetSchedule) *fsmpb.Command {
	if s.Task == nil {
		s.Task = &fsmpb.TaskSpec{Queue: "q"}
	}
	return &fsmpb.Command{Principal: "client:t", Kind: &fsmpb.Command_SetSchedule{SetSchedule: s}}
}

// scheduleSim is a state machine whose schedule is only evaluated when the test calls fireDue, as
// if there were no leader in between.
type scheduleSim struct {
	t     *testing.T
	m     *fsm.Machine
	level uint16 // the feature level of the entries; 0 means 1
	index uint64
	fired []int64 // the fire times that created a task
}

func (sim *scheduleSim) apply(now int64, c *fsmpb.Command) {
	sim.t.Helper()
	sim.index++
	a := sim.m.Apply(sim.index, 1, &fsm.Entry{Level: max(sim.level, 1), Term: 1, Now: now, Commands: []*fsmpb.Command{c}})
	for _, e := range a.Events {
		if e.Kind == fsm.TaskSubmitted {
			sim.fired = append(sim.fired, e.Task.Extras.FireTime)
		}
	}
	for _, o := range a.Results[0].Outcomes {
		if o != fsm.Accepted {
			sim.t.Fatalf("what the leader proposed is answered %s", o)
		}
	}
}

// fireDue acts as the leader, and applies Fire commands until nothing is due.
func (sim *scheduleSim) fireDue(now int64) {
	sim.t.Helper()
	for range 1000 {
		s := sim.m.Schedule("s")
		rule, err := cron.Parse(s.Cron, s.TimeZone)
		if err != nil {
			sim.t.Fatal(err)
		}
		items := buildFireItems(s, rule, now)
		if len(items) == 0 {
			return
		}
		sim.apply(now, &fsmpb.Command{Kind: &fsmpb.Command_Fire{Fire: &fsmpb.Fire{Items: items}}})
	}
	sim.t.Fatal("the leader has no end")
}

// TestMisfirePoliciesMatchReference compares the fire times that create tasks with the definition
// of each misfire policy, over outages of random length (S11).
func TestMisfirePoliciesMatchReference(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	random := rand.New(rand.NewPCG(1, 2))
	for _, rule := range []string{"* * * * *", "@every 7s", "*/5 * * * *", "0 * * * *", "@every 45s", "0 0 30 2 *"} {
		for _, policy := range []fsm.Misfire{fsm.MisfireLast, fsm.MisfireSkip, fsm.MisfireAll} {
			t.Run(fmt.Sprint(rule, " ", policy), func(t *testing.T) {
				now := time.Date(2026, 3, 28, 22, 0, 0, 0, time.UTC).UnixNano()
				l := &scheduleSim{t: t, m: fsm.New()}
				set := &fsmpb.SetSchedule{Schedule: "s", Cron: rule, TimeZone: "Europe/Berlin", Misfire: uint32(policy), MaxMisfires: 4}
				l.apply(now, setSchedule(set))
				parsed, err := cron.Parse(rule, "Europe/Berlin")
				if err != nil {
					t.Fatal(err)
				}
				var want []int64
				for range 60 {
					before := now
					now += int64(time.Duration(1+random.IntN(90)) * time.Second)
					if random.IntN(4) == 0 {
						now += int64(time.Duration(random.IntN(120)) * time.Minute)
					}
					want = append(want, expectedFireTimes(parsed, policy, 4, before, now)...)
					l.fireDue(now)
				}
				if !slices.Equal(want, l.fired) {
					t.Errorf("fired at\n%v, want\n%v", l.fired, want)
				}
			})
		}
	}
}

// expectedFireTimes returns the fire times in the range (before, now] that should create a task
// under the misfire policy.
func expectedFireTimes(rule *cron.Rule, policy fsm.Misfire, maxMisfires int, before, now int64) []int64 {
	var missed, onTime []int64
	for at, ok := rule.Next(time.Unix(0, before)); ok && at.UnixNano() <= now; at, ok = rule.Next(at) {
		if now-at.UnixNano() > fsm.MisfireAfter {
			missed = append(missed, at.UnixNano())
		} else {
			onTime = append(onTime, at.UnixNano())
		}
	}
	switch {
	case policy == fsm.MisfireAll:
		return append(missed[max(len(missed)-maxMisfires, 0):], onTime...)
	case policy == fsm.MisfireLast && len(onTime) == 0:
		return missed[max(len(missed)-1, 0):]
	}
	return onTime
}

// fireTimes returns the fire times of all tasks of a schedule, in ascending order.
func (r *rig) fireTimes(name string) (at []time.Time) {
	r.state.mu.RLock()
	defer r.state.mu.RUnlock()
	for t := range r.state.machine.TasksBefore(0) {
		if t.Extras != nil && t.Extras.Schedule == name {
			at = append(at, time.Unix(0, t.Extras.FireTime).UTC())
		}
	}
	slices.Reverse(at)
	return at
}

// evenlySpaced returns n times that start at first and are d apart.
func evenlySpaced(first time.Time, d time.Duration, n int) (out []time.Time) {
	for i := range n {
		out = append(out, first.Add(time.Duration(i)*d).UTC())
	}
	return out
}

// Each fire time creates one task, regardless of leader changes, and nothing is proposed between
// fire times.
func TestSchedulesFireAcrossLeaderChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		first := time.Now().Truncate(10 * time.Second).Add(10 * time.Second)
		if _, _, err := r.e.Propose(t.Context(), setSchedule(&fsmpb.SetSchedule{Schedule: "s", Cron: "@every 10s"})); err != nil {
			t.Fatal(err)
		}
		for term := uint64(2); term < 6; term++ {
			time.Sleep(25 * time.Second)
			r.e.End(Leader{})
			time.Sleep(6 * time.Second)
			r.begin(term)
		}
		synctest.Wait()
		n := int(time.Since(first)/(10*time.Second)) + 1
		if diff := gocmp.Diff(evenlySpaced(first, 10*time.Second, n), r.fireTimes("s")); diff != "" {
			t.Error(invariant.Violation("S11", "fire times (-want +got):\n%s", diff))
		}
		if entries := r.raft.entryCount(); entries > n+2+5 { // one per fire time, the SetSchedule, the first plan, and the first entry of each term
			t.Errorf("%d entries for %d times", entries, n)
		}
		r.checkFollowerMatches()
	})
}

// The state machine ignores duplicate fires from entries that a deposed leader still had in flight,
// or whose outcome was unknown.
func TestTwoLeadersFireOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		first := time.Now().Truncate(time.Second).Add(time.Second)
		if _, _, err := r.e.Propose(t.Context(), setSchedule(&fsmpb.SetSchedule{Schedule: "s", Cron: "@every 1s"})); err != nil {
			t.Fatal(err)
		}
		for range 5 {
			time.Sleep(2500 * time.Millisecond)
			r.raft.fail(ErrUncertain, true) // applied, although the leader sees an unknown outcome
			time.Sleep(1500 * time.Millisecond)
			r.raft.fail(nil, false)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		got := r.fireTimes("s")
		if diff := gocmp.Diff(evenlySpaced(first, time.Second, len(got)), got); diff != "" || len(got) < 20 {
			t.Error(invariant.Violation("S11", "%d fire times (-want +got):\n%s", len(got), diff))
		}
	})
}

func TestSimultaneousSchedulesShareEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		const n = 1000
		for i := range n {
			if _, _, err := r.e.Propose(t.Context(), setSchedule(&fsmpb.SetSchedule{Schedule: fmt.Sprint("s", i), Cron: "@hourly"})); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		before := r.raft.entryCount()
		time.Sleep(time.Hour)
		synctest.Wait()
		if tasks, _, _ := r.state.machine.Counts(); tasks != n {
			t.Errorf("%d tasks, want %d", tasks, n)
		}
		if entries := r.raft.entryCount() - before; entries > 10 {
			t.Errorf("%d entries for %d schedules", entries, n)
		}
	})
}

// A rule that this master cannot evaluate, here because of an unknown time zone, does not block
// other schedules.
func TestInvalidScheduleDoesNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		for name, zone := range map[string]string{"a": "Mars/Base", "b": "UTC"} {
			if _, _, err := r.e.Propose(t.Context(), setSchedule(&fsmpb.SetSchedule{Schedule: name, Cron: "* * * * *", TimeZone: zone})); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(3*time.Minute + 30*time.Second)
		if a, b := len(r.fireTimes("a")), len(r.fireTimes("b")); a != 0 || b != 3 {
			t.Errorf("%d and %d fire times, want 0 and 3", a, b)
		}
	})
}
