package leader

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// checkNoIdleSlots checks that no active stream has a free slot while a task is eligible for it
// (L6), and that the dispatcher's counts match the state.
func (r *rig) checkNoIdleSlots() {
	r.t.Helper()
	r.state.mu.Lock()
	defer r.state.mu.Unlock()
	l := r.e.leadership.Load()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.sessionsByID {
		if s.stream == nil || s.stream.draining {
			continue
		}
		if n := r.state.machine.Assignable(s.id, fsm.MaxSlots); n > 0 {
			r.t.Errorf("worker %s could have %d tasks more", s.worker, n)
			c := &s.stream.consumer
			r.t.Logf("consumer: free %d slots %d held %d reported %d reserved %d blocked %v", c.freeSlots(), c.slots, c.slotsInUse, c.reportsInFlight, c.reserved, c.assignmentsPaused)
			for i := range c.subscriptions {
				q := c.subscriptions[i].queue
				r.t.Logf("  queue %s demand %+v search %v reserved %d incoming %d subscribed %v consumers %d known %v; table %+v", q.name, q.stateCounts, q.mayHaveMatchingConsumer, q.reserved, q.incomingTasks, c.subscriptions[i].next != nil, q.streams.n, slices.Contains(l.queues[q.name], q), r.state.machine.Queue(q.name))
			}
		}
		if s.stream.consumer.reserved != 0 || s.stream.consumer.reportsInFlight != 0 {
			r.t.Errorf("worker %s: %d reserved and %d freeing at rest", s.worker, s.stream.consumer.reserved, s.stream.consumer.reportsInFlight)
		}
		if rec := r.state.machine.Session(s.id); rec.Held != s.stream.attempts.len() || rec.Held != s.stream.consumer.slotsInUse {
			r.t.Errorf("worker %s holds %d, the stream thinks %d", s.worker, rec.Held, s.stream.attempts.len())
		}
	}
	for _, q := range slices.Concat(slices.Collect(maps.Values(l.queues))...) {
		if q.reserved != 0 || q.incomingTasks != 0 {
			r.t.Errorf("queue %s: %d reserved and %d incoming at rest", q.name, q.reserved, q.incomingTasks)
		}
		if d := r.state.machine.Demand(q.name, q.capabilities); d != q.stateCounts {
			r.t.Errorf("queue %s demands %+v, the line thinks %+v", q.name, d, q.stateCounts)
		}
	}
}

// After any random workload has settled, no slot is free while a task is eligible for it, and the
// leader proposes no further entries (L6).
func TestNoSlotIdlesWhileTasksAreEligible(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	for seed := range uint64(30) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runRandomWorkload(t, rand.New(rand.NewPCG(seed, 6))) })
		})
	}
}

// awaitQuiet waits until the entries in flight are settled, and until the tasks that a rate limit
// releases one by one have started. There is at most one such task for each slot.
func (r *rig) awaitQuiet() {
	r.t.Helper()
	for range 20 {
		n := r.raft.entryCount()
		time.Sleep(20 * time.Millisecond)
		synctest.Wait()
		if r.raft.entryCount() == n {
			return
		}
	}
	r.t.Fatal("entries do not end")
}

// loseLeadership makes some entries fail, whether or not they are applied, and starts a new term.
func (r *rig) loseLeadership(rnd *rand.Rand) {
	r.raft.fail(ErrUncertain, rnd.IntN(2) == 0)
	time.Sleep(time.Duration(rnd.IntN(3000)) * time.Microsecond)
	r.e.End(Leader{Name: "n2"})
	synctest.Wait()
	time.Sleep(20 * time.Millisecond) // lets the entries in flight fail
	r.raft.fail(nil, false)
	r.begin(r.e.leadership.Load().term + 1)
}

// addRandomConstraints gives some of the tasks a concurrency key or a required label.
func addRandomConstraints(rnd *rand.Rand, specs []*fsmpb.TaskSpec) {
	for _, spec := range specs {
		if rnd.IntN(4) == 0 {
			spec.ConcurrencyKey = string(rune('k' + rnd.IntN(3)))
		}
		if rnd.IntN(4) == 0 {
			spec.Require = []*fsmpb.Label{{Key: "zone", Value: string(rune('a' + rnd.IntN(4)))}} // no worker is in zone d
		}
	}
}

func setQueueCommand(queue string, s *fsmpb.QueueSettings) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: queue, Settings: s}}}
}

type simWorker struct {
	h    Hello
	s    *Stream
	held map[uint64]*fsm.Task // by fence
}

func runRandomWorkload(t *testing.T, rnd *rand.Rand) {
	r := newRig(t, nil)
	defer r.close()
	r.raft.latency = time.Duration(rnd.IntN(3)) * time.Millisecond
	kinds := rnd.IntN(2) == 0
	if kinds {
		r.raiseFeatureLevel()
	}
	queues := []string{"a", "b", "c"}
	var workers []*simWorker
	for i := range 5 {
		qs := slices.Clone(queues[:1+rnd.IntN(3)])
		rnd.Shuffle(len(qs), func(i, j int) { qs[i], qs[j] = qs[j], qs[i] })
		w := &simWorker{h: hello(fmt.Sprint("w", i), "b", 1+rnd.IntN(8), qs...), held: map[uint64]*fsm.Task{}}
		w.h.TTL = time.Hour
		w.h.Labels = map[string]string{"zone": string(rune('a' + rnd.IntN(3)))}
		if rnd.IntN(2) == 0 {
			w.h.Queues[0].Weight = 3
		}
		if kinds {
			w.h.Kinds = randomKinds(rnd)
		}
		workers = append(workers, w)
	}
	paused := false
	for step := range 400 {
		w := workers[rnd.IntN(len(workers))]
		switch k := rnd.IntN(20); {
		case w.s == nil:
			w.attach(r)
		case k < 8:
			cmd := submitTo(queues[rnd.IntN(3)], 1+rnd.IntN(6))
			addRandomConstraints(rnd, cmd.GetSubmit().GetTasks())
			for _, spec := range cmd.GetSubmit().GetTasks() {
				if kinds && rnd.IntN(2) == 0 {
					spec.Kind = string(rune('x' + rnd.IntN(3))) // no worker lists the kind z
				}
			}
			go r.e.Propose(t.Context(), cmd)
		case k < 15:
			w.receiveAndReport(t, rnd)
		case k == 15:
			w.s.Close()
			w.s = nil
		case k == 16 && rnd.IntN(3) == 0:
			go r.e.Propose(t.Context(), setQueueCommand(queues[rnd.IntN(3)], &fsmpb.QueueSettings{
				Share: new(rnd.IntN(3) > 0), MaxRunningPerKey: new(uint32(1 + rnd.IntN(4))), Ageing: new(int64(0)),
				RatePerKey: &fsmpb.RateLimit{Tokens: 1, Period: int64(1+rnd.IntN(5)) * int64(time.Millisecond), Burst: uint32(1 + rnd.IntN(3))},
			}))
		case k == 16 && rnd.IntN(2) == 0:
			go r.e.Propose(t.Context(), setQueueCommand(queues[rnd.IntN(3)], &fsmpb.QueueSettings{
				MaxRunning: new(uint32(1 + rnd.IntN(8))), MaxRunningPerKey: new(uint32(1 + rnd.IntN(2))), Ageing: new(int64(rnd.IntN(2)) * int64(time.Millisecond)),
			}))
		case k == 16:
			paused = !paused
			on := paused
			go r.e.Propose(t.Context(), &fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "b", Paused: &on}}})
		case k == 17:
			w.attach(r) // replaces the stream
		case k == 18 && rnd.IntN(4) == 0:
			r.loseLeadership(rnd)
		case k == 19 && rnd.IntN(2) == 0:
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(rnd.IntN(5))*time.Millisecond)
			p := Poll{Hello: hello("puller", "b", 100, "c"), Seq: uint64(step), Max: 2, Wait: time.Minute}
			r.e.Poll(ctx, p)
			cancel()
		default:
			time.Sleep(time.Duration(rnd.IntN(3000)) * time.Microsecond)
		}
		if step%50 == 49 {
			r.awaitQuiet()
			r.checkNoIdleSlots()
			n := r.raft.entryCount()
			time.Sleep(400 * time.Millisecond)
			if now := r.raft.entryCount(); now != n {
				t.Errorf("%d entries although all was quiet", now-n)
			}
		}
	}
	r.checkFollowerMatches()
}

func (w *simWorker) attach(r *rig) {
	w.h.Held = w.h.Held[:0]
	for f := range w.held {
		w.h.Held = append(w.h.Held, f)
	}
	w.s = r.attach(w.h)
}

// receiveAndReport reads the pending deliveries, and reports on a random subset of the held
// attempts.
func (w *simWorker) receiveAndReport(t *testing.T, rnd *rand.Rand) {
	for {
		b, err := w.s.takeDelivery()
		if err != nil {
			w.s = nil
			return
		}
		if b == nil {
			break
		}
		for _, x := range b.Assignments {
			w.held[x.Fence] = x
		}
		for _, o := range b.Outcomes {
			delete(w.held, o.Fence)
		}
	}
	var done []*fsmpb.Completion
	var failed []*fsmpb.Failure
	var back []*fsmpb.Handback
	for f, x := range w.held {
		k := 0
		if rnd != nil {
			k = rnd.IntN(6)
		}
		switch k {
		case 0, 1, 2:
			done = append(done, &fsmpb.Completion{Task: x.ID, Fence: f})
		case 3:
			failed = append(failed, &fsmpb.Failure{Task: x.ID, Fence: f, RetryAfter: int64(5 * time.Millisecond)})
		case 4:
			h := &fsmpb.Handback{Task: x.ID, Fence: f}
			if x.Kind != "" && rnd.IntN(3) == 0 { // in this test, tasks have kinds only at the newest feature level
				h.Reason = uint32(fsm.HandbackCannotRun)
			}
			back = append(back, h)
		}
	}
	if err := w.s.Report(t.Context(), done, failed, back); err != nil {
		w.s = nil
	}
}
