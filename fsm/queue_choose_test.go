package fsm

import (
	"cmp"
	"fmt"
	"math"
	"math/big"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// naiveDispatcher is a reference implementation of S9. It computes the tasks that a session should
// get, one after the other, by scanning all tasks for each.
type naiveDispatcher struct {
	m         *Machine
	s         *sessionState
	running   map[string]int // keyed by queue, and by queue and concurrency key
	free      map[string]uint64
	rateAt    map[string]int64
	served    []uint64
	servedAll uint64
	ready     []*Task
	weighted  bool
	turns     map[tenantKey]int64 // for queues whose keys take turns
	keyAt     map[tenantKey]int64
}

// tenantKey identifies a concurrency key of a queue among the tasks of one priority.
type tenantKey struct {
	queue, key string
	priority   int32
}

// naiveAssignment returns the ids of the tasks that an Assign of n tasks should give to a session,
// in order. known is false if the result depends on a rule that it does not model: tasks that run
// alone, large tasks that have waited for long, and the effects of a batch that finishes.
func naiveAssignment(m *Machine, id uint64, n int) (want []uint64, known bool) {
	s := m.sessions.statesByID[id]
	if s == nil || s.rec.Draining || s.drainedByOperator || s.rec.Ending != CauseNone {
		return nil, true
	}
	c := naiveDispatcher{
		m: m, s: s, running: map[string]int{}, rateAt: map[string]int64{}, served: slices.Clone(s.rec.queueVirtualTimes), servedAll: s.rec.currentVirtualTime,
		turns: map[tenantKey]int64{}, keyAt: map[tenantKey]int64{},
		weighted: slices.ContainsFunc(s.rec.Queues, func(q QueueWeight) bool { return q.Weight != s.rec.Queues[0].Weight }),
	}
	c.free = make(map[string]uint64)
	for _, has := range s.rec.Has {
		c.free[has.Name] = has.N
	}
	for t := range m.HeldTasks(id) {
		c.takeResources(t)
	}
	for _, k := range s.rec.Keeps {
		if _, held := s.taskIDByFence.Get(k.Fence); !held {
			for _, need := range k.Needs {
				c.free[need.Name] -= need.N
			}
		}
	}
	for t := range m.TasksBefore(0) {
		switch {
		case t.State == Ready && len(t.Needs()) > 0 && t.EligibleAt <= m.now-ClearAfter && c.queueIndex(t) >= 0:
			return nil, false // smaller tasks may be held back for this task
		case t.State == Ready && len(t.Needs()) > 0 && m.atLevel(feature.Reservations) && m.sessions.sessionsReservingResources.Len() > 0:
			return nil, false // a reservation may have passed to this task
		case t.Target() != nil && t.State == Ready && t.Target().Until <= m.now:
			return nil, false // its expiry may finish its broadcast, and so a batch
		case slices.ContainsFunc(t.Steps().Calls, func(w *Wait) bool { return isReadyButExpired(m, w.Task) }):
			return nil, false // the child's expiry makes this task ready
		case t.State == Ready && t.IsPastTimeLimit(m.now):
			return nil, false // its death may submit other tasks
		case t.Target() != nil: // a target has its own slot, and no limit holds it back
		case t.IsHeldBySession() && t.Session == id && t.Solo:
			return nil, true
		case t.IsHeldBySession():
			c.countRunning(t)
		case t.State == Ready && ((t.Extras != nil && t.Extras.Batch != 0) || m.sweeps.pendingCancellation(t.ID) != 0) && (m.batches.isCancelling(t) || m.sweeps.pendingCancellation(t.ID) != 0 || (t.Expiry() != 0 && t.Expiry() <= m.now)):
			return nil, false // it may be the last task of its batch, which then submits follow-ups
		case t.State == Ready && t.Crashes >= SoloAfterCrashes && c.queueIndex(t) >= 0:
			return nil, false
		case t.State == Ready && (t.Attempts > 0 || t.ExpiresAt == 0 || t.ExpiresAt > m.now) && c.queueIndex(t) >= 0:
			c.ready = append(c.ready, t)
		}
	}
	stuck := 0
	for _, fence := range s.rec.Stuck {
		if !slices.ContainsFunc(slices.Collect(m.HeldTasks(id)), func(t *Task) bool { return t.Fence == fence }) {
			stuck++
		}
	}
	for room := min(n, s.rec.Slots-(s.taskIDByFence.Len()-s.broadcastTaskCount)-stuck); room > 0; room-- {
		t := c.startNext()
		if t == nil {
			break
		}
		want = append(want, t.ID)
	}
	return want, true
}

// isReadyButExpired reports whether a task is ready, but would expire instead of starting.
func isReadyButExpired(m *Machine, id uint64) bool {
	t, _ := m.Task(id)
	return t != nil && t.State == Ready && t.Expiry() != 0 && t.Expiry() <= m.now
}

func (c *naiveDispatcher) queueIndex(t *Task) int {
	return slices.IndexFunc(c.s.rec.Queues, func(q QueueWeight) bool { return q.Queue == t.Queue })
}

func (c *naiveDispatcher) countRunning(t *Task) {
	c.running[t.Queue]++
	if key := concurrencyKeyOf(t); key != "" {
		c.running[t.Queue+"/"+key]++
	}
}

// takeResources subtracts a task's resource requests from the session's free resources.
func (c *naiveDispatcher) takeResources(t *Task) {
	for _, need := range t.Needs() {
		c.free[need.Name] -= need.N
	}
}

func concurrencyKeyOf(t *Task) string {
	if t.Extras == nil {
		return ""
	}
	return t.Extras.ConcurrencyKey
}

// mayStart reports whether labels and limits allow a task to start.
func (c *naiveDispatcher) mayStart(t *Task) bool {
	rec := c.m.queueStates[t.Queue].rec
	set := rec.settings
	if t.Extras != nil {
		for _, label := range t.Extras.Require {
			if value, ok := c.s.rec.Labels[label.Key]; !ok || value != label.Value {
				return false
			}
		}
	}
	if !sessionCanRun(c.s.rec, t) || slices.ContainsFunc(t.Needs(), func(a Amount) bool { return c.free[a.Name] < a.N }) {
		return false
	}
	perKey := uint32(1)
	if set.MaxRunningPerKey != nil {
		perKey = *set.MaxRunningPerKey
	}
	switch key := concurrencyKeyOf(t); {
	case rec.isPaused,
		set.MaxRunning != nil && c.running[t.Queue] >= int(*set.MaxRunning),
		key != "" && c.running[t.Queue+"/"+key] >= int(perKey),
		key != "" && set.RatePerKey != nil && c.timeUntilKeyToken(t) > 0,
		set.GetShare() && slices.ContainsFunc(c.ready, func(o *Task) bool { return isBehindInLane(t, o) }):
		return false
	}
	return set.Rate == nil || c.timeUntilToken(t.Queue) <= 0
}

// sessionCanRun reports whether the session's process has declared that it runs the task's class,
// and has not rejected that class since.
func sessionCanRun(s *sessionRecord, t *Task) bool {
	if (len(s.Kinds) > 0 && !slices.Contains(s.Kinds, t.Kind)) || slices.Contains(s.Refused, Class{Kind: t.Kind, Program: t.Program}) || (t.HasSteps && !s.Steps) {
		return false
	}
	return t.Program == "" || len(s.Programs) == 0 || slices.Contains(s.Programs, t.Program)
}

// timeUntilToken returns how long it takes until the queue has a rate token.
func (c *naiveDispatcher) timeUntilToken(queue string) int64 {
	rec := c.m.queueStates[queue].rec
	at, ok := c.rateAt[queue]
	if !ok {
		at = rec.tokenBucketFullAt
	}
	_, burst := queueRateIntervals(rec)
	return at - c.m.now - burst
}

// isBehindInLane reports whether o precedes t in the order of their key, and has the same
// requirements.
func isBehindInLane(t, o *Task) bool {
	pool := func(t *Task) string {
		if t.Extras == nil {
			return ""
		}
		return t.Extras.PoolName()
	}
	return o.Queue == t.Queue && o.Priority == t.Priority && concurrencyKeyOf(o) == concurrencyKeyOf(t) && o.Class() == t.Class() && pool(o) == pool(t) &&
		cmp.Or(cmp.Compare(o.EligibleAt, t.EligibleAt), cmp.Compare(o.ID, t.ID)) < 0
}

// timeUntilKeyToken returns how long it takes until the task's key has a rate token.
func (c *naiveDispatcher) timeUntilKeyToken(t *Task) int64 {
	rec, key := c.m.queueStates[t.Queue].rec, tenantKey{queue: t.Queue, key: concurrencyKeyOf(t)}
	at, ok := c.keyAt[key]
	if !ok {
		at = c.m.queueStates[t.Queue].keyBucket(key.key).fullAt
	}
	_, burst := rateIntervals(rec.settings.RatePerKey)
	return at - c.m.now - burst
}

// keyTurn returns the next turn of the task's key.
func (c *naiveDispatcher) keyTurn(t *Task) int64 {
	key := tenantKey{t.Queue, concurrencyKeyOf(t), t.Priority}
	if at, ok := c.turns[key]; ok {
		return at
	}
	rec := c.m.queueStates[t.Queue].rec
	i, _ := rec.findRoundRobin(t.Priority)
	at, _ := rec.roundRobinByPriority[i].virtualTimeByKey.Get(key.key)
	return at
}

// advanceTurn finds the key's next turn by trying all turns of the current and the next round.
func (c *naiveDispatcher) advanceTurn(t *Task) {
	all := tenantKey{t.Queue, "all keys", t.Priority}
	rec := c.m.queueStates[t.Queue].rec
	if _, ok := c.turns[all]; !ok {
		i, _ := rec.findRoundRobin(t.Priority)
		c.turns[all] = rec.roundRobinByPriority[i].lastServedVirtualTime
	}
	c.turns[all] = max(c.turns[all], c.keyTurn(t))
	weight := int64(max(rec.settings.Weights[concurrencyKeyOf(t)], 1))
	begin := c.turns[all] - c.turns[all]%roundLength
	for n := int64(1); ; n++ {
		if at := begin + (n*roundLength+weight-1)/weight; at > c.turns[all] {
			c.turns[tenantKey{t.Queue, concurrencyKeyOf(t), t.Priority}] = at
			return
		}
	}
}

// queueRateIntervals returns the time that earns one token of a queue's rate limit, and the time
// that earns burst−1 tokens.
func queueRateIntervals(rec *queueRecord) (every, burst int64) {
	return rateIntervals(rec.settings.Rate)
}

func rateIntervals(limit *fsmpb.RateLimit) (every, burst int64) {
	r := proto.CloneOf(limit)
	r.Tokens = max(r.Tokens, 1)
	r.Period = max(r.Period, 1)
	r.Burst = max(r.Burst, 1)
	every = (r.Period + int64(r.Tokens) - 1) / int64(r.Tokens)
	return every, every * int64(r.Burst-1)
}

// startNext simulates the start of the best task that may start, and returns that task, or nil.
func (c *naiveDispatcher) startNext() *Task {
	var best *Task
	for _, t := range c.ready {
		if c.mayStart(t) && (best == nil || c.compare(t, best) < 0) {
			best = t
		}
	}
	if best == nil {
		return nil
	}
	c.ready = slices.DeleteFunc(c.ready, func(t *Task) bool { return t == best })
	c.countRunning(best)
	c.takeResources(best)
	if rec := c.m.queueStates[best.Queue].rec; rec.settings.Rate != nil {
		every, burst := queueRateIntervals(rec)
		c.rateAt[best.Queue] = c.m.now + burst + c.timeUntilToken(best.Queue)
		c.rateAt[best.Queue] = max(c.rateAt[best.Queue], c.m.now) + every
	}
	if set := c.m.queueStates[best.Queue].rec.settings; set.RatePerKey != nil && concurrencyKeyOf(best) != "" {
		every, burst := rateIntervals(set.RatePerKey)
		c.keyAt[tenantKey{queue: best.Queue, key: concurrencyKeyOf(best)}] = max(c.m.now+burst+c.timeUntilKeyToken(best), c.m.now) + every
	}
	if c.m.queueStates[best.Queue].fairShare {
		c.advanceTurn(best)
	}
	if i := c.queueIndex(best); c.weighted {
		c.servedAll = max(c.served[i], c.servedAll)
		c.served[i] = c.servedAll + queueStride/uint64(c.s.rec.Queues[i].Weight)
	}
	return best
}

// compare is negative when a starts before b.
func (c *naiveDispatcher) compare(a, b *Task) int {
	place := func() int { return cmp.Or(cmp.Compare(a.EligibleAt, b.EligibleAt), cmp.Compare(a.ID, b.ID)) }
	ageing := func(t *Task) int64 { return c.m.queueStates[t.Queue].rec.settings.GetAgeing() }
	if a.Queue != b.Queue {
		if i, j := c.queueIndex(a), c.queueIndex(b); c.weighted {
			return cmp.Or(cmp.Compare(max(c.served[i], c.servedAll), max(c.served[j], c.servedAll)), cmp.Compare(i, j))
		}
		grown := func(t *Task) int64 {
			if ageing(t) == 0 {
				return int64(t.Priority)
			}
			return int64(t.Priority) + (c.m.now-t.EligibleAt)/ageing(t)
		}
		return cmp.Or(cmp.Compare(grown(b), grown(a)), place())
	}
	if c.m.queueStates[a.Queue].rec.settings.GetShare() {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(c.keyTurn(a), c.keyTurn(b)), cmp.Compare(a.ID, b.ID))
	}
	if ageing(a) == 0 || a.Priority == b.Priority {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), place())
	}
	virtual := func(t *Task) *big.Int {
		return new(big.Int).Sub(big.NewInt(t.EligibleAt), new(big.Int).Mul(big.NewInt(int64(t.Priority)), big.NewInt(ageing(t))))
	}
	return cmp.Or(virtual(a).Cmp(virtual(b)), place())
}

// checkLimits checks that no task that was started has taken its queue or its key over their
// concurrency limits (S9).
func checkLimits(tb reporter, m *Machine, events []Event) {
	for _, e := range events {
		if e.Kind != TaskAssigned || e.Task.Target() != nil { // targets have their own slot, and are exempt from the limits
			continue
		}
		queue, key := 0, 0
		for t := range m.TasksBefore(0) {
			if t.IsHeldBySession() && t.Target() == nil && t.Queue == e.Task.Queue {
				queue++
				if concurrencyKeyOf(t) == concurrencyKeyOf(e.Task) {
					key++
				}
			}
		}
		set := m.Queue(e.Task.Queue).Settings
		if set.MaxRunning != nil && queue > int(*set.MaxRunning) {
			tb.Fatalf("S9: queue %s runs %d of at most %d", e.Task.Queue, queue, *set.MaxRunning)
		}
		perKey := uint32(1)
		if set.MaxRunningPerKey != nil {
			perKey = *set.MaxRunningPerKey
		}
		if concurrencyKeyOf(e.Task) != "" && key > int(perKey) {
			tb.Fatalf("S9: key %s of queue %s runs %d of at most %d", concurrencyKeyOf(e.Task), e.Task.Queue, key, perKey)
		}
	}
}

// rateChecker holds the start times of each queue's tasks since the queue was last changed.
type rateChecker map[string][]int64

// checkEvents records the starts among the events, and checks the rate limit over every window that
// ends with the newest start (S9).
func (w rateChecker) checkEvents(tb reporter, m *Machine, events []Event) {
	for _, e := range events {
		switch {
		case e.Kind == QueueChanged:
			delete(w, e.Name)
		case e.Kind == TaskAssigned && e.Cause == CauseNone && e.Task.Target() == nil && m.queueStates[e.Task.Queue].rec.settings.Rate != nil:
			queue := e.Task.Queue
			w[queue] = append(w[queue], m.now)
			every, burst := queueRateIntervals(m.queueStates[queue].rec)
			for i, from := range w[queue] {
				if n := int64(len(w[queue]) - i); n > (m.now-from+burst)/every+1 && n < math.MaxInt32 {
					tb.Fatalf("S9: queue %s started %d tasks in %d ns, one every %d, burst %d", queue, n, m.now-from, every, burst)
				}
			}
		}
	}
}

// checkLength checks that a submit or a retry has not taken a queue over its length limits.
// Follow-ups may exceed the limits, for example those of a batch that finishes immediately.
func checkLength(tb reporter, m *Machine, c *fsmpb.Command, events []Event) {
	if c.GetSubmit() == nil && c.GetRetry() == nil {
		return
	}
	for _, e := range events {
		x := e.Task
		if (e.Kind != TaskSubmitted && e.Kind != TaskReady) || x.Target() != nil || (x.Extras != nil && x.Extras.Follows|x.Extras.FollowsBatch != 0) {
			continue
		}
		tasks, bytes := uint64(0), uint64(0)
		for t := range m.TasksBefore(0) {
			if t.Queue == e.Task.Queue && !t.State.Terminal() && t.Target() == nil { // no client submits targets
				tasks++
				bytes += uint64(len(t.Payload))
			}
		}
		set := m.Queue(e.Task.Queue).Settings
		if (set.MaxTasks != nil && tasks > *set.MaxTasks) || (set.MaxBytes != nil && bytes > *set.MaxBytes) {
			tb.Fatalf("queue %s holds %d tasks of %d bytes, may hold %v", e.Task.Queue, tasks, bytes, set)
		}
	}
}

// TestChoiceAmongManyKinds checks that tasks start in the same order, whether or not the merged
// list has a runnable task near its front.
func TestChoiceAmongManyKinds(t *testing.T) {
	const kinds = 100
	w := newTestMachine(t)
	var specs []*fsmpb.TaskSpec
	var runs []string
	for i := range 3 * kinds {
		specs = append(specs, &fsmpb.TaskSpec{Queue: DefaultQueue, Kind: fmt.Sprint("kind", i%kinds), Priority: new(int32(i % 2))})
		if i < kinds && i%40 != 0 && (i < 50 || i > 80) {
			runs = append(runs, specs[i].Kind)
		}
	}
	ids := w.do(submitCmd(specs...)).IDs
	var want []uint64
	for _, priority := range []int32{1, 0} {
		for i, spec := range specs {
			if spec.GetPriority() == priority && slices.Contains(runs, spec.Kind) {
				want = append(want, ids[i])
			}
		}
	}
	session := w.do(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "b", Slots: 1000, Kinds: runs, Steps: true})).Session.ID
	var got []uint64
	for _, started := range w.do(assignCmd(session, 1000)).Tasks {
		got = append(got, started.ID)
	}
	if !slices.Equal(got, want) {
		t.Errorf("started %v, want %v", got, want)
	}
}
