package model

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 8 on, sessions announce limits for their kinds, and for their own slots in a
// queue (docs/reference/holds.md).

// queueKind is a queue and a kind.
type queueKind struct{ queue, kind string }

// kindRule is what the announced limits require of one kind in some queues.
type kindRule struct {
	queues map[string]bool
	limits []*fsmpb.KindLimit
}

// limitOf returns a session's limit for a kind, or nil.
func (s *session) limitOf(kind string) *fsmpb.KindLimit {
	if i := slices.IndexFunc(s.limits, func(l *fsmpb.KindLimit) bool { return l.GetKind() == kind }); i >= 0 {
		return s.limits[i]
	}
	return nil
}

// ruleFor collects the limits that apply to a kind in a queue. A limit reaches all queues of its
// session, and through those the limits of further sessions. It also reaches the sessions of its token that
// announce an equal limit.
func (m *Machine) ruleFor(queue, kind string) (rule kindRule) {
	var others []*session
	for _, s := range m.limitingSessions {
		if s.limitOf(kind) != nil {
			others = append(others, s)
		}
	}
	if len(others) == 0 {
		return rule
	}
	rule.queues = map[string]bool{queue: true}
	var reached []*session
	isReached := func(s *session) bool {
		hasEqualLimit := func(o *session) bool {
			return m.workers[o.worker].Token == m.workers[s.worker].Token && proto.Equal(o.limitOf(kind), s.limitOf(kind))
		}
		return slices.ContainsFunc(reached, hasEqualLimit) ||
			slices.ContainsFunc(s.queues, func(q *fsmpb.QueueWeight) bool { return rule.queues[q.GetQueue()] })
	}
	for i := slices.IndexFunc(others, isReached); i >= 0; i = slices.IndexFunc(others, isReached) {
		reached = append(reached, others[i])
		rule.limits = append(rule.limits, others[i].limitOf(kind))
		for _, q := range others[i].queues {
			rule.queues[q.GetQueue()] = true
		}
		others = slices.Delete(others, i, i+1)
	}
	return rule
}

func (m *Machine) countHeld(match func(*Task) bool) (n int) {
	for _, t := range m.live {
		if t.isHeld() && t.Of == 0 && match(t) {
			n++
		}
	}
	return n
}

// kindHasCapacity reports whether the concurrency limits of its kind allow one more task like t to run.
func (m *Machine) kindHasCapacity(t *Task) bool {
	rule := m.ruleFor(t.Queue, t.Kind)
	return !slices.ContainsFunc(rule.limits, func(l *fsmpb.KindLimit) bool {
		return l.GetMaxRunning() != 0 && m.countHeld(func(o *Task) bool { return o.Kind == t.Kind && rule.queues[o.Queue] }) >= int(l.GetMaxRunning())
	})
}

// kindBucketFullAt returns when the token bucket that a rule's queues share is full, or now.
func (m *Machine) kindBucketFullAt(rule kindRule, kind string) int64 {
	at := m.now
	for queue := range rule.queues {
		at = max(at, m.kindBuckets[queueKind{queue, kind}])
	}
	return at
}

// kindAllowsStart reports whether the limits of its kind allow t to start now.
func (m *Machine) kindAllowsStart(t *Task) bool {
	rule := m.ruleFor(t.Queue, t.Kind)
	debt := m.kindBucketFullAt(rule, t.Kind) - m.now
	lacksToken := func(l *fsmpb.KindLimit) bool {
		return l.Rate != nil && debt > refillTime(l.Rate)-tokenInterval(l.Rate)
	}
	return !slices.ContainsFunc(rule.limits, lacksToken) && m.kindHasCapacity(t)
}

// takeKindToken charges the start of t to the slowest rate of its kind.
func (m *Machine) takeKindToken(t *Task) {
	rule, slowest := m.ruleFor(t.Queue, t.Kind), int64(0)
	for _, l := range rule.limits {
		if l.Rate != nil {
			slowest = max(slowest, tokenInterval(l.Rate))
		}
	}
	if slowest != 0 {
		m.kindBuckets[queueKind{t.Queue, t.Kind}] = m.kindBucketFullAt(rule, t.Kind) + slowest
	}
}

// noteLimits runs after a session has opened, changed or closed. The starts under a rate that nobody
// announces any more leave the remaining buckets at worst empty.
func (m *Machine) noteLimits() {
	m.limitingSessions = slices.DeleteFunc(slices.Collect(maps.Values(m.sessions)), func(s *session) bool { return len(s.limits) == 0 })
	for scope, fullAt := range m.kindBuckets {
		slowest, longestBurst := int64(0), int64(0)
		for _, l := range m.ruleFor(scope.queue, scope.kind).limits {
			if l.Rate != nil {
				slowest = max(slowest, tokenInterval(l.Rate))
				longestBurst = max(longestBurst, refillTime(l.Rate)-tokenInterval(l.Rate))
			}
		}
		if slowest != 0 {
			m.kindBuckets[scope] = min(fullAt, m.now+slowest+longestBurst)
		}
	}
}

// hasSlotFor reports whether a session's limit for a queue leaves it a slot for another task.
func (m *Machine) hasSlotFor(s *session, queue string) bool {
	return !slices.ContainsFunc(s.queues, func(q *fsmpb.QueueWeight) bool {
		return q.GetQueue() == queue && q.GetSlots() != 0 &&
			m.countHeld(func(t *Task) bool { return t.Session == s.id && t.Queue == queue }) >= int(q.GetSlots())
	})
}

// checkAnnouncedLimits checks that the start of t respects the limit of each single session (S60). It
// uses none of the rules above: each session has a token bucket of its own, which is full whenever the
// session registers or changes.
func (m *Machine) checkAnnouncedLimits(t *Task) {
	for _, s := range m.limitingSessions {
		l := s.limitOf(t.Kind)
		if l == nil || !s.serves(t.Queue) {
			continue
		}
		running := m.countHeld(func(o *Task) bool { return o.Kind == t.Kind && s.serves(o.Queue) })
		if l.GetMaxRunning() != 0 && running >= int(l.GetMaxRunning()) {
			violatef("S60", "task %d starts beside %d others of its kind, and session %d allows %d", t.ID, running, s.id, l.GetMaxRunning())
		}
		next, hasToken := m.nextRateTime(l.GetRate(), s.rateTimes[t.Kind])
		if !hasToken {
			violatef("S60", "task %d starts faster than session %d allows", t.ID, s.id)
		}
		s.rateTimes[t.Kind] = next
	}
}
