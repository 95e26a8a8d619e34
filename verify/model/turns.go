package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// In a queue with fair sharing, concurrency keys take turns within each priority, and all tasks
// without a key count as one key. Virtual time is counted in rounds. In each round, a key has as
// many evenly spaced turns as its weight, and the key with the earliest turn starts its first task.
// A new key has its first turn after the latest turn that was taken.

// virtualTime is a point within a round, at which the fraction part/of of the round has passed.
type virtualTime struct{ round, part, of int64 }

func (a virtualTime) compare(b virtualTime) int {
	return cmp.Or(cmp.Compare(a.round, b.round), cmp.Compare(a.part*b.of, b.part*a.of))
}

// next returns the first virtual time after a at which a concurrency key with the given weight may
// start a task. Such a key has weight evenly spaced turns in each round.
func (a virtualTime) next(weight int64) virtualTime {
	for part := int64(1); part < weight; part++ {
		if turn := (virtualTime{a.round, part, weight}); turn.compare(a) > 0 {
			return turn
		}
	}
	return virtualTime{a.round + 1, 0, 1}
}

// fairShareState is the state of weighted round-robin among the concurrency keys within one
// priority of a queue. A key's turn is the virtual time at which it starts its next task.
type fairShareState struct {
	latest virtualTime            // the latest virtual time at which a key has started a task
	next   map[string]virtualTime // the next turn of each key
	served map[string]bool        // the keys that have started a task, and have been able to start one ever since
	drifts pairDrifts
}

// ensureTurns returns the queue's state of fair sharing for one priority, and creates it on first
// use.
func (q *queue) ensureTurns(priority int32) *fairShareState {
	if q.turns == nil {
		q.turns = make(map[int32]*fairShareState)
	}
	k := q.turns[priority]
	if k == nil {
		k = &fairShareState{latest: virtualTime{0, 0, 1}, next: make(map[string]virtualTime), served: make(map[string]bool), drifts: make(pairDrifts)}
		q.turns[priority] = k
	}
	return k
}

func (q *queue) weight(key string) int64 { return int64(max(q.settings.GetWeights()[key], 1)) }

// keyTurn returns the virtual time at which a task's concurrency key may start its next task, in a
// queue with fair sharing.
func (m *Machine) keyTurn(t *Task) virtualTime {
	q := m.queues[t.Queue]
	k := q.ensureTurns(t.Priority)
	if at, ok := k.next[t.Key]; ok {
		return at
	}
	return k.latest.next(q.weight(t.Key))
}

// refreshFairShares updates the set of concurrency keys that take part in a queue's fair sharing.
// It assigns a virtual start time to each key that has appeared since the last start, and removes
// the keys that have no more waiting tasks.
func (m *Machine) refreshFairShares(q *queue) {
	waiting := make(map[int32]map[string]bool)
	heads := m.firstTaskPerKey()
	for _, t := range m.live {
		if t.Queue == q.name && t.State == Ready && t.Of == 0 && !m.waitsForEarlierTaskOfKey(t, heads) {
			if waiting[t.Priority] == nil {
				waiting[t.Priority] = make(map[string]bool)
			}
			waiting[t.Priority][t.Key] = true
			q.ensureTurns(t.Priority).next[t.Key] = m.keyTurn(t)
		}
	}
	for priority, k := range q.turns {
		maps.DeleteFunc(k.next, func(key string, _ virtualTime) bool { return !waiting[priority][key] })
		if len(k.next) == 0 {
			delete(q.turns, priority)
		}
	}
}

// reconfigureTurns updates the state of fair sharing just before a queue's settings change. Keys
// that are waiting keep the virtual start times that the old weights gave them. All later times
// follow the new weights.
func (m *Machine) reconfigureTurns(q *queue, share bool) {
	if !share || !q.settings.GetShare() {
		q.turns = nil
		return
	}
	m.refreshFairShares(q)
	for _, k := range q.turns {
		k.drifts, k.served = make(pairDrifts), make(map[string]bool)
	}
}

// takeTurn runs just before a task starts. If the task's queue has fair sharing, it advances the
// virtual time of the task's concurrency key.
func (m *Machine) takeTurn(s *session, t *Task, mayStart func(*Task) bool) {
	q := m.queues[t.Queue]
	if !q.settings.GetShare() {
		return
	}
	m.refreshFairShares(q)
	k := q.ensureTurns(t.Priority)
	m.checkKeyFairness(s, k, t, mayStart)
	if k.next[t.Key].compare(k.latest) > 0 {
		k.latest = k.next[t.Key]
	}
	k.next[t.Key] = k.latest.next(q.weight(t.Key))
}

// checkKeyFairness checks that a queue respects the weights of its concurrency keys (S24). It
// counts starts, and does not rely on the scheduler's virtual times.
//
// While two keys both have tasks that could start, neither may get ahead of its weighted share by
// more than one start of each key. A key that could not start tasks for a while may start one
// immediately, and its share counts from that start.
func (m *Machine) checkKeyFairness(s *session, k *fairShareState, t *Task, mayStart func(*Task) bool) {
	q := m.queues[t.Queue]
	running := m.countRunning()
	heads := m.firstTaskPerKey()
	couldStart := map[string]bool{t.Key: true}
	for _, o := range m.live {
		if o.Queue == t.Queue && o.Priority == t.Priority && o.State == Ready && o.Of == 0 && mayStart(o) && !couldStart[o.Key] && !m.waitsForEarlierTaskOfKey(o, heads) {
			couldStart[o.Key] = m.canStart(s, o, running)
		}
	}
	maps.DeleteFunc(k.served, func(key string, _ bool) bool { return !couldStart[key] })
	// Below feature level 4, a task that must run alone may start ahead of other keys, so the
	// measurement of fairness restarts.
	if m.level < 4 && t.Crashes >= crashesBeforeSolo {
		clear(k.served)
	}
	for _, a := range slices.Sorted(maps.Keys(k.next)) {
		for _, b := range slices.Sorted(maps.Keys(k.next)) {
			if !k.drifts.recordStart([2]string{a, b}, q.weight(a), q.weight(b), t.Key, k.served[a] && k.served[b]) {
				violatef("S24", "keys %q and %q of queue %s have weights %d and %d, and %q starts task after task", a, b, q.name, q.weight(a), q.weight(b), t.Key)
			}
		}
	}
	k.served[t.Key] = true
}

// lane identifies a group of tasks that start in order. It is a whole queue or, with fair sharing,
// the tasks of one key that have the same priority and requirements.
type lane struct {
	queue, key, needs string
	priority          int32
}

func (m *Machine) startOrderLane(t *Task) lane {
	if !m.queues[t.Queue].settings.GetShare() {
		return lane{queue: t.Queue}
	}
	var labels []string
	for _, l := range t.Require {
		labels = append(labels, fmt.Sprintf("%q", l.GetKey()+"="+l.GetValue()))
	}
	slices.Sort(labels)
	needs := fmt.Sprintf("%q %q %t %t %v %v %s", t.Kind, t.Program, t.hasSteps(), t.needsBlobs(), t.needs, t.avoidedSessions, strings.Join(slices.Compact(labels), " "))
	if t.isChild && m.isSinceLevel6(t.Submitted) {
		needs += " child"
	}
	if t.onlyCompensates() {
		needs += " compensation"
	}
	return lane{t.Queue, t.Key, needs, t.Priority}
}
