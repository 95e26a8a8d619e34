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

// next returns the first turn after a for a key with the given weight.
func (a virtualTime) next(weight int64) virtualTime {
	for part := int64(1); part < weight; part++ {
		if turn := (virtualTime{a.round, part, weight}); turn.compare(a) > 0 {
			return turn
		}
	}
	return virtualTime{a.round + 1, 0, 1}
}

// fairShareState tracks the turns of the keys within one priority of a queue.
type fairShareState struct {
	latest virtualTime            // the latest turn taken
	next   map[string]virtualTime // the next turn of each key
	served map[string]bool        // the keys that have started a task, and have been able to start one ever since
	drifts pairDrifts
}

// ensureTurns returns the turns of a priority, and creates them on first use.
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

// keyTurn returns the next turn of a task's key.
func (m *Machine) keyTurn(t *Task) virtualTime {
	q := m.queues[t.Queue]
	k := q.ensureTurns(t.Priority)
	if at, ok := k.next[t.Key]; ok {
		return at
	}
	return k.latest.next(q.weight(t.Key))
}

// refreshFairShares assigns turns to the keys that have appeared since the last start, and removes the
// turns of keys that have no more waiting tasks.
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

// reconfigureTurns runs before a queue's settings change. Only the turns that are already assigned
// keep following the old weights.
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

// takeTurn advances the turn of a task's key just before the task starts, if its queue has fair
// sharing.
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

// checkKeyFairness checks the weights independently of the turns. While two keys both have tasks that
// could start, neither may get ahead of its share by more than one start of each (S24). A key that
// was held back may start one task immediately, and its share counts from that start.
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
	if m.level < 4 && t.Crashes >= crashesBeforeSolo { // the task may start out of turn, so the shares count from here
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
	return lane{t.Queue, t.Key, needs, t.Priority}
}
