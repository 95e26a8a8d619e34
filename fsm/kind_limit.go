package fsm

import (
	"iter"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A session can announce a concurrency limit and a rate limit for each of its kinds. They apply to
// all sessions, for as long as the announcing session is open, so a deployment changes them without
// a command (S60).
//
// An announcement counts the kind's tasks in all queues of its session together. Announcements are
// merged into one kindLimiter, with all their queues and the strictest of each limit, if they share a
// queue or a definition: the same limits from the same token. So a definition is counted once even if
// each queue has its own workers, but its limit reaches neither another tenant, nor an application that
// merely uses the same kind in its own queues.
//
// Ready tasks are already grouped by kind (queue_class.go), so dispatch skips a kind that is at its
// limit without looking at its backlog.

// updateKindLimits applies a change of a session's limits or queues, or its end.
func (m *Machine) updateKindLimits(s *sessionState) {
	counts, before := m.kindLimits.sessionCounts, s.announcements
	s.announcements = announcementsOf(s)
	var changed []limitAnnouncement
	for _, a := range s.announcements {
		counts[a]++
		if counts[a] == 1 {
			changed = append(changed, a)
		}
	}
	for _, a := range before {
		counts[a]--
		if counts[a] == 0 {
			delete(counts, a)
			changed = append(changed, a)
		}
	}
	var announcements []limitAnnouncement
	var releasedQueues []string
	release := func(l *kindLimiter) {
		if l != nil {
			m.removeLimiter(l)
			announcements = append(announcements, l.announcements...)
			releasedQueues = append(releasedQueues, l.queues...)
		}
	}
	for _, a := range changed {
		if counts[a] > 0 {
			announcements = append(announcements, a)
		}
		release(m.kindLimits.limiterByDefinition[a.limitDefinition])
		for _, queue := range a.queues() {
			release(m.kindLimits.limitersByQueue[queue][a.Kind])
		}
	}
	m.addLimiters(slices.DeleteFunc(announcements, func(a limitAnnouncement) bool { return counts[a] == 0 }))
	m.announceStarts(sortedNames(releasedQueues), nil)
}

// loadKindLimits builds the limiters at the end of a restore, when the tasks are indexed.
func (m *Machine) loadKindLimits() {
	var announcements []limitAnnouncement
	for _, s := range m.sessions.all() {
		s.announcements = announcementsOf(s)
		for _, a := range s.announcements {
			m.kindLimits.sessionCounts[a]++
			if m.kindLimits.sessionCounts[a] == 1 {
				announcements = append(announcements, a)
			}
		}
	}
	m.addLimiters(announcements)
}

// addLimiters creates the limiters for announcements whose queues have none for those kinds.
func (m *Machine) addLimiters(announcements []limitAnnouncement) {
	x := &m.kindLimits
	for _, l := range groupIntoLimiters(announcements) {
		for _, queue := range l.queues {
			m.setLimiter(queue, l.Kind, l)
			l.runningCount += m.countRunningOfKind(queue, l.Kind)
			fullAt, _ := x.fullAtByScope.Get(scopeKey(queue, l.Kind))
			// The starts under a rate that no session announces any more leave the bucket at worst empty.
			if empty := base.AddTime(m.now, l.maxDebt); l.Tokens != 0 && fullAt > empty {
				fullAt = empty
				x.setBucket(queue, l.Kind, fullAt)
			}
			l.fullAt = max(l.fullAt, fullAt)
		}
		for _, a := range l.announcements {
			x.limiterByDefinition[a.limitDefinition] = l
		}
		x.awaitNextToken(l, m.now)
	}
}

func (m *Machine) removeLimiter(l *kindLimiter) {
	for _, a := range l.announcements {
		delete(m.kindLimits.limiterByDefinition, a.limitDefinition)
	}
	m.kindLimits.setNextTokenAt(l, 0)
	for _, queue := range l.queues {
		m.setLimiter(queue, l.Kind, nil)
	}
}

// setLimiter sets the limiter of a queue and kind, or removes it if l is nil.
func (m *Machine) setLimiter(queue, kind string, l *kindLimiter) {
	byQueue := m.kindLimits.limitersByQueue
	if byQueue[queue] == nil {
		byQueue[queue] = make(map[string]*kindLimiter)
	}
	byQueue[queue][kind] = l
	if l == nil {
		delete(byQueue[queue], kind)
	}
	if len(byQueue[queue]) == 0 {
		delete(byQueue, queue)
	}
	if q := m.queueStates[queue]; q != nil {
		q.limiterByKind = byQueue[queue]
	}
}

// countRunningOfKind returns how many of a queue's tasks count against the concurrency limit of a kind.
func (m *Machine) countRunningOfKind(queue, kind string) (n int) {
	q := m.queueStates[queue]
	if q == nil || q.runningCount() == 0 {
		return 0
	}
	running := m.buildQuery(&fsmpb.TaskFilter{Queue: queue, Kind: kind, States: []uint32{uint32(Running), uint32(Stopping)}})
	if q.runningBroadcasts == 0 {
		return running.Count()
	}
	for id := range running.Descending {
		if t := m.tasks.Head(id); t.IsHeldBySession() && t.Target() == nil {
			n++
		}
	}
	return n
}

// countAttemptOfKind updates the limiter of t's kind when t replaces old.
func (m *Machine) countAttemptOfKind(q *queueState, old, t *Task) {
	l := q.limiterByKind[t.Kind]
	switch {
	case l == nil || old.IsHeldBySession() == t.IsHeldBySession():
	case t.IsHeldBySession():
		l.runningCount++
	default:
		wasAtLimit := l.isAtConcurrencyLimit()
		l.runningCount--
		if wasAtLimit {
			m.announceStarts(l.queues, q)
		}
	}
}

// announceStarts tells the dispatcher that a limiter may let the tasks of these queues start again.
// The queue changed, which may be nil, needs no event, because one of its tasks has one.
func (m *Machine) announceStarts(queues []string, changed *queueState) {
	for _, name := range queues {
		q := m.queueStates[name]
		if q == nil || q.taskCountByState[Ready] == 0 {
			continue
		}
		q.startableIncreaseCount++
		if q != changed {
			m.emit(Event{Kind: QueueOpened, Name: name})
		}
	}
}

// takeKindRateToken takes a token from the bucket of the task's kind, for a start.
func (m *Machine) takeKindRateToken(q *queueState, t *Task) {
	l := q.limiterByKind[t.Kind]
	if l == nil || l.Tokens == 0 {
		return
	}
	l.fullAt = base.AddTime(max(l.fullAt, m.now), l.rate.timePerToken)
	m.kindLimits.setBucket(q.rec.name, t.Kind, l.fullAt)
	m.kindLimits.awaitNextToken(l, m.now)
}

// refillKindBuckets announces the kinds that have a rate token again, and drops the buckets that are
// full.
func (m *Machine) refillKindBuckets() {
	x := &m.kindLimits
	for {
		it, found := x.emptyLimiters.Min()
		if !found || it.at > m.now {
			break
		}
		l := x.limitersByQueue[it.queue][it.key]
		x.setNextTokenAt(l, 0)
		m.announceStarts(l.queues, nil)
	}
	for range maxDroppedBucketsPerEntry {
		it, found := x.refillingBuckets.Min()
		if !found || it.at > m.now {
			break
		}
		x.setBucket(it.queue, it.key, 0)
	}
}

// allowedStartsOfKind returns how many tasks of a kind its limits allow to start now.
func (q *queueState) allowedStartsOfKind(kind string) int {
	return q.limiterByKind[kind].allowedStarts(q.m.now)
}

// startableGroups yields the queue's groups of ready tasks, each with the number of its tasks that the
// limits per key allow to start. Like Demand.Ready, it uses the capabilities a only for the tasks
// without requirements that may run concurrently.
func (q *queueState) startableGroups(a *Capabilities) iter.Seq2[*capabilityGroup, int] {
	return func(yield func(*capabilityGroup, int) bool) {
		for _, c := range q.unrestrictedPool.groups {
			n := c.soloTasks.startableCount
			if a.Runs(c.key.Class) {
				n += c.concurrentTasks.startableCount
			}
			if !yield(c, n) {
				return
			}
		}
		q.startableGroupsWithRequirements(yield)
	}
}

// startableGroupsWithRequirements is the part of startableGroups that requires labels or resources.
func (q *queueState) startableGroupsWithRequirements(yield func(*capabilityGroup, int) bool) {
	for _, p := range q.pools { // order-free: callers compute sums
		for _, c := range p.groups {
			if !yield(c, c.concurrentTasks.startableCount+c.soloTasks.startableCount) {
				return
			}
		}
	}
}

// countBeyondKindLimits returns how many of the counted tasks cannot start now, because of the limits
// of their kinds. The reason is that of a kind which can start no task, or NotHeld.
func (q *queueState) countBeyondKindLimits(groups iter.Seq2[*capabilityGroup, int]) (n int, reason HoldReason) {
	if q.limiterByKind == nil {
		return 0, NotHeld
	}
	counts := make(map[*kindLimiter]int)
	for c, count := range groups {
		if l := q.limiterByKind[c.key.Kind]; l != nil && count > 0 {
			counts[l] += count
		}
	}
	for l, count := range counts { // order-free: a sum and a maximum
		n += max(count-l.allowedStarts(q.m.now), 0)
		reason = max(reason, l.holdReason(q.m.now))
	}
	return n, reason
}

// KindLimit returns the limit that is in force for a kind in a queue. Without one, only Kind is set.
func (m *Machine) KindLimit(queue, kind string) KindLimit {
	if l := m.kindLimits.limitersByQueue[queue][kind]; l != nil {
		return l.KindLimit
	}
	return KindLimit{Kind: kind}
}

// KindBacklog describes the ready tasks of one kind in one queue.
type KindBacklog struct {
	Kind   string
	Ready  int
	HeldBy HoldReason // why the kind's limits keep these tasks from starting, or NotHeld
}

// ReadyKinds returns the kinds that have ready tasks in a queue, in no particular order. In an ordered
// queue it omits a kind whose tasks all wait behind those of other kinds. The cost does not depend on
// the number of tasks.
func (m *Machine) ReadyKinds(queue string) (kinds []KindBacklog) {
	q := m.queueStates[queue]
	if q == nil || q.taskCountByState[Ready] == 0 {
		return nil
	}
	counts := make(map[string]int)
	for c := range q.startableGroups(nil) {
		counts[c.key.Kind] += c.taskCount
	}
	for kind, n := range counts { // order-free: the result has no order
		if q.ordering != Unordered && kind != "" {
			n = m.Count(&fsmpb.TaskFilter{Queue: queue, Kind: kind, States: []uint32{uint32(Ready)}})
		}
		if n > 0 {
			kinds = append(kinds, KindBacklog{Kind: kind, Ready: n, HeldBy: q.limiterByKind[kind].holdReason(m.now)})
		}
	}
	return kinds
}

// QueuesWithReadyTasks returns the names of the queues that have ready tasks, sorted.
func (m *Machine) QueuesWithReadyTasks() []string {
	return slices.DeleteFunc(m.queues.Keys(), func(name string) bool { return m.queueStates[name].taskCountByState[Ready] == 0 })
}
