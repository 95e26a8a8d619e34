package leader

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

// fakeTime is a time source that tests set by hand.
type fakeTime struct {
	wall int64
	mono time.Duration
}

func (f *fakeTime) source() timeSource {
	return timeSource{wall: func() int64 { return f.wall }, mono: func() time.Duration { return f.mono }, slept: func() time.Duration { return 0 }}
}

func (f *fakeTime) advance(d time.Duration) {
	f.wall += int64(d)
	f.mono += d
}

// allClocks returns the clocks of a cluster in which every master responds.
func allClocks(others ...time.Duration) Clocks { return Clocks{others, len(others) + 1} }

func seconds(n int64) int64 { return n * int64(time.Second) }

func TestClockBaseAtElection(t *testing.T) {
	const wall = 1_700_000_000
	const year = 365 * 24 * time.Hour
	for name, test := range map[string]struct {
		table int64 // the state machine's time, in seconds
		peers []time.Duration
		down  int
		want  int64
	}{
		"the wall clock":                       {table: wall - 5, want: wall},
		"never before the table":               {table: wall + 500, want: wall + 500},
		"near the median: own wall":            {peers: []time.Duration{9 * time.Second, 9 * time.Second}, want: wall},
		"ten years ahead of the others":        {peers: []time.Duration{-10 * year, -10 * year}, want: wall - int64(10*year/time.Second)},
		"ten years behind the others":          {peers: []time.Duration{10 * year, 10 * year}, want: wall + int64(10*year/time.Second)},
		"one of the others is wrong":           {peers: []time.Duration{time.Second, 10 * year}, want: wall},
		"two of three, and this one is ahead":  {table: wall - 2*86400, peers: []time.Duration{-24 * time.Hour}, down: 1, want: wall - 86400},
		"two of three, and the other is ahead": {peers: []time.Duration{year}, down: 1, want: wall},
		"no majority is known: the table's":    {table: wall - 500, down: 2, want: wall - 500},
		"a single master":                      {peers: nil, want: wall},
		"far from the median, table is beyond": {table: wall + 3600, peers: []time.Duration{-year, -year}, want: wall + 3600},
	} {
		t.Run(name, func(t *testing.T) {
			h := &fakeTime{wall: seconds(wall)}
			c := newClusterClock(h.source())
			c.beginTerm(seconds(test.table), Clocks{test.peers, len(test.peers) + 1 + test.down})
			if got := c.Now() / int64(time.Second); got != test.want {
				t.Errorf("got %d, want %d", got, test.want)
			}
		})
	}
}

func TestClockIgnoresWallJumpsWithinTerm(t *testing.T) {
	h := &fakeTime{wall: seconds(1000)}
	c := newClusterClock(h.source())
	c.beginTerm(0, allClocks())
	h.advance(10 * time.Second)
	for _, step := range []int64{seconds(-900), seconds(5000), seconds(1 << 30)} {
		h.wall += step
		if got := c.Now(); got != seconds(1010) {
			t.Errorf("after a step of %d: %d", step, got)
		}
	}
}

func TestClockSlews(t *testing.T) {
	for name, test := range map[string]struct {
		peers []time.Duration
		after time.Duration
		want  time.Duration // the clock's advance
	}{
		"ahead of us, on its way":   {[]time.Duration{time.Second, time.Second}, 10 * time.Second, 10*time.Second + 100*time.Millisecond},
		"ahead of us, there":        {[]time.Duration{time.Second, time.Second}, 300 * time.Second, 301 * time.Second},
		"behind us, on its way":     {[]time.Duration{-time.Second, -time.Second}, 10 * time.Second, 10*time.Second - 100*time.Millisecond},
		"behind us, there":          {[]time.Duration{-time.Second, -time.Second}, 300 * time.Second, 299 * time.Second},
		"two that differ: it stays": {[]time.Duration{time.Hour}, 300 * time.Second, 300 * time.Second},
		"ahead of all: half speed":  {[]time.Duration{-time.Minute, -time.Minute}, 100 * time.Second, 50 * time.Second},
		"ahead of all, there":       {[]time.Duration{-time.Minute, -time.Minute}, 300 * time.Second, 240 * time.Second},
		"far ahead of all: a tenth": {[]time.Duration{-8 * time.Hour, -8 * time.Hour}, 100 * time.Second, 90 * time.Second},
		"no two agree: still 1 %":   {[]time.Duration{time.Hour, 2 * time.Hour}, 100 * time.Second, 101 * time.Second},
		"in step":                   {[]time.Duration{0, 0}, 100 * time.Second, 100 * time.Second},
		"a single master's own":     {nil, 100 * time.Second, 100 * time.Second},
		"the minority is far away":  {[]time.Duration{0, time.Hour}, 100 * time.Second, 100 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			h := &fakeTime{wall: seconds(1000)}
			c := newClusterClock(h.source())
			c.beginTerm(0, allClocks())
			c.adjust(allClocks(test.peers...))
			before := c.Now()
			h.advance(test.after)
			if got := time.Duration(c.Now() - before); got != test.want {
				t.Errorf("advanced by %v, want %v", got, test.want)
			}
		})
	}
}

func TestStampsStrictlyIncrease(t *testing.T) {
	h := &fakeTime{wall: seconds(1000)}
	c := newClusterClock(h.source())
	c.beginTerm(0, allClocks())
	last := int64(0)
	for i := range 1000 {
		if i%100 == 50 {
			c.adjust(allClocks(-time.Hour, -time.Hour))
		}
		if i%100 == 70 { // a new term, after the wall clock was set back
			h.wall -= seconds(3600)
			c.beginTerm(last, allClocks())
		}
		if i%3 == 0 {
			h.advance(time.Microsecond)
		}
		s := c.nextStamp()
		if s <= last {
			t.Fatalf("stamp %d after %d", s, last)
		}
		if c.Now() < s {
			t.Fatalf("now %d is before the stamp %d", c.Now(), s)
		}
		last = s
	}
}

func TestClockSkewAlarm(t *testing.T) {
	for _, test := range []struct {
		clocks Clocks
		want   bool
	}{
		{allClocks(), false},
		{allClocks(time.Second, 2*time.Second), false},
		{allClocks(3*time.Second, 3*time.Second), true},
		{allClocks(-3*time.Second, -3*time.Second), true},
		{allClocks(0, time.Hour), false}, // the other master raises the alarm
		{Clocks{[]time.Duration{time.Hour}, 3}, true},
	} {
		if got := test.clocks.isSkewed(); got != test.want {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}

func TestClockStepsWhenAMajorityAgreesForLongEnough(t *testing.T) {
	const never = time.Duration(-1)
	for name, test := range map[string]struct {
		own    time.Duration // the jump of this master's clock
		clocks Clocks
		lasts  time.Duration // how long the jump lasts; 0 means forever
		after  time.Duration
	}{
		"all have slept":              {8 * time.Hour, allClocks(0, 0), 0, 0},
		"a single master has":         {8 * time.Hour, allClocks(), 0, 0},
		"the two others are ahead":    {0, allClocks(8*time.Hour, 8*time.Hour), 0, 0},
		"a year takes longer":         {365 * 24 * time.Hour, allClocks(0, 0), 0, largeStepDelay},
		"only this one":               {8 * time.Hour, allClocks(-8*time.Hour, -8*time.Hour), 0, never},
		"this one, and one is down":   {8 * time.Hour, Clocks{[]time.Duration{-8 * time.Hour}, 3}, 0, never},
		"this one, and it is cut off": {8 * time.Hour, Clocks{nil, 3}, 0, never},
		"two of five":                 {8 * time.Hour, allClocks(0, -8*time.Hour, -8*time.Hour, -8*time.Hour), 0, never},
		"two, by different amounts":   {0, allClocks(8*time.Hour, 9*time.Hour), 0, never},
		"a year, for minutes":         {365 * 24 * time.Hour, allClocks(0, 0), largeStepDelay / 2, never},
	} {
		t.Run(name, func(t *testing.T) {
			h := &fakeTime{wall: seconds(1_700_000_000)}
			c := newClusterClock(h.source())
			c.beginTerm(0, allClocks())
			h.wall += int64(test.own)
			got := never
			for at := time.Duration(0); at < time.Hour && got == never; at += clockAdjustInterval {
				if at == test.lasts && at > 0 {
					h.wall -= int64(test.own)
				}
				if by := c.adjust(test.clocks); by > 0 {
					c.step(by)
					got = at
				}
				h.advance(clockAdjustInterval)
			}
			if off := c.offset(test.clocks); got != test.after || (got != never && off != 0) {
				t.Errorf("stepped after %v to an offset of %v, want after %v", got, off, test.after)
			}
		})
	}
}

// A step of the clock starts the tasks that have become due, and does not shorten the timeout of a
// running attempt.
func TestClockStepDoesNotTimeOutRunningAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slept atomic.Int64
		src := systemTimeSource()
		src.wall = func() int64 { return time.Now().UnixNano() + slept.Load() }
		r := newIdleRig(t, nil, src)
		defer r.close()
		r.begin(1)
		h := hello("w", "b", 3, "q")
		h.TTL = time.Hour
		s := r.attach(h)
		cmd := submitTo("q", 3)
		tasks := cmd.GetSubmit().Tasks
		tasks[0].Timeout = new(int64(5 * time.Minute))
		tasks[1].Timeout = new(int64(5 * time.Minute))
		tasks[2].Delay = int64(7 * time.Hour)
		tasks[2].Timeout = new(int64(time.Hour))
		if _, _, err := r.e.Propose(t.Context(), cmd); err != nil {
			t.Fatal(err)
		}
		running := r.next(s).Assignments
		began := time.Now()
		slept.Store(int64(8 * time.Hour))
		b, err := s.Next(t.Context())
		if err != nil || len(running) != 2 || len(b.Assignments) != 1 || len(b.Aborts) > 0 || time.Since(began) > 2*clockAdjustInterval {
			t.Fatalf("got %+v, %v after %v, want the delayed task", b, err, time.Since(began))
		}
		time.Sleep(4 * time.Minute)
		r.complete(s, running[0])
		if b := r.next(s); len(b.Outcomes) != 1 || b.Outcomes[0].Outcome != fsm.Accepted || len(b.Aborts) > 0 {
			t.Errorf("got %+v, want the completion accepted", b)
		}
		b, err = s.Next(t.Context())
		if took := time.Since(began); err != nil || len(b.Aborts) != 1 || (took-5*time.Minute).Abs() > time.Second {
			t.Errorf("got %+v, %v after %v, want the other attempt to time out after 5m", b, err, took)
		}
	})
}

// After a restart of all masters, the log is applied only together with the new term's first entry.
// The clock must continue from the log's stamps, even if the wall clock has since been set back.
func TestClockAdvancesPastReplayedStamps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		src := systemTimeSource()
		src.wall = func() int64 { return time.Now().Add(-time.Hour).UnixNano() }
		r := newIdleRig(t, nil, src)
		defer r.close()
		delayed := submitTo("q", 1)
		delayed.GetSubmit().Tasks[0].Delay = int64(time.Minute)
		stamp := time.Now().UnixNano()
		r.raft.replay = func() {
			b, err := fsm.EncodeEntry(nil, &fsm.Entry{
				Level: 1, Term: 1, Now: stamp, Commands: []*fsmpb.Command{delayed},
			})
			if err != nil {
				t.Error(err)
			}
			r.raft.apply(1, b)
		}
		began := time.Now()
		r.begin(2)
		h := hello("w", "b", 1, "q")
		h.TTL = time.Hour
		s := r.attach(h)
		r.submit("q", 1)
		r.complete(s, r.next(s).Assignments...)
		if b := r.next(s); len(b.Outcomes) != 1 || b.Outcomes[0].Outcome != fsm.Accepted {
			t.Errorf("got %+v", b)
		}
		b, err := s.Next(t.Context())
		if err != nil || len(b.Assignments) != 1 || time.Since(began) > 70*time.Second { // a clock that is ahead runs slower
			t.Errorf("got %+v, %v after %v, want the delayed task after 1m", b, err, time.Since(began))
		}
		r.checkNoIdleSlots()
		entries, _ := r.raft.entriesSince(0)
		if first, second := entries[0], entries[1]; first.Now >= stamp || second.Now <= stamp {
			t.Errorf("stamps %d and %d around the log's %d", first.Now, second.Now, stamp)
		}
	})
}

// A step of the clock becomes due while a schedule's Fire waits for the previous entry. The
// schedule must still catch up on its newest misfires, and not spend its misfire allowance on times
// before the step.
func TestClockStepDuringScheduleFire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const early, step, misfires = 50 * time.Millisecond, 8 * time.Hour, 2
		var ahead atomic.Int64
		ahead.Store(int64(early)) // the schedule is due just before each adjustment of the clock
		src := systemTimeSource()
		src.wall = func() int64 { return time.Now().UnixNano() + ahead.Load() }
		r := newIdleRig(t, nil, src)
		defer r.close()
		r.raft.latency = 6 * early
		r.begin(1)
		set := &fsmpb.SetSchedule{Schedule: "s", Cron: "@every 1s", Misfire: uint32(fsm.MisfireAll), MaxMisfires: misfires}
		if _, _, err := r.e.Propose(t.Context(), setSchedule(set)); err != nil {
			t.Fatal(err)
		}
		stepAt := time.Now().Truncate(clockAdjustInterval).Add(10 * clockAdjustInterval)
		time.Sleep(time.Until(stepAt) - 4*early)
		time.AfterFunc(4*early-early/2, func() { ahead.Add(int64(step)) })
		r.submit("other", 1)
		time.Sleep(10 * time.Second)
		synctest.Wait()
		got := 0
		for _, at := range r.fireTimes("s") {
			if late := stepAt.Add(step + early).Sub(at); time.Duration(fsm.MisfireAfter) < late && late < time.Hour {
				got++
			}
		}
		if got != misfires {
			t.Error(invariant.Violation("S11", "%d of the newest misfires have run, want %d", got, misfires))
		}
	})
}
