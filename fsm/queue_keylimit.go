package fsm

import (
	"math"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/fsm/feature"
)

// keyLimitPrefix begins a concurrency key of the form "limit=8:name". From feature level 4 on, such
// a key sets its own concurrency limit, which replaces the default of 1. Because the limit is part
// of the key, all of the key's tasks agree on it, and it needs no record that could outlive them.
// The queue's max_running_per_key, if set, still caps the limit. From feature level 5 on, the
// queue's key_limits take precedence over both.

const keyLimitPrefix = "limit="

// KeyWithLimit returns a concurrency key that allows up to limit tasks to run concurrently.
func KeyWithLimit(name string, limit int) string {
	return keyLimitPrefix + strconv.Itoa(limit) + ":" + name
}

// keyLimit returns how many tasks with the given key may run concurrently.
func (q *queueState) keyLimit(key string) int {
	if s := q.rec.settings; len(s.KeyLimits) > 0 && s.KeyLimits[key] > 0 && Ordering(s.GetOrdered()) == Unordered {
		return int(s.KeyLimits[key])
	}
	if !strings.HasPrefix(key, keyLimitPrefix) || !q.m.atLevel(feature.KeyLimits) {
		return q.defaultKeyLimit
	}
	number, _, named := strings.Cut(key[len(keyLimitPrefix):], ":")
	limit, err := strconv.ParseUint(number, 10, 31)
	if !named || err != nil || limit == 0 {
		return q.defaultKeyLimit
	}
	return min(int(limit), q.maxKeyLimit)
}

// deriveKeyLimitsFromSettings derives the limits per key from the queue's settings.
func (q *queueState) deriveKeyLimitsFromSettings() {
	s := q.rec.settings
	switch {
	case s.MaxRunningPerKey != nil:
		q.defaultKeyLimit = int(*s.MaxRunningPerKey)
		q.maxKeyLimit = q.defaultKeyLimit
	case Ordering(s.GetOrdered()) != Unordered:
		q.defaultKeyLimit = DefaultRunningPerKey
		q.maxKeyLimit = DefaultRunningPerKey
	default:
		q.defaultKeyLimit, q.maxKeyLimit = DefaultRunningPerKey, math.MaxInt
	}
}

// enforceLimitsOfListedKeys calls enforceKeyLimits for each key in limits that is in use.
func (q *queueState) enforceLimitsOfListedKeys(limits map[string]uint32) {
	for name := range limits { // order-free: each key has its own tasks, and the counts are sums
		if k := q.keys[name]; k != nil {
			q.enforceKeyLimits(k)
		}
	}
}

// upgradeKeysToOwnLimits makes the existing concurrency keys of the form "limit=8:name" follow their own
// limits, at the upgrade to feature level 4.
func (m *Machine) upgradeKeysToOwnLimits() {
	for _, q := range m.queueStates { // order-free: each queue has its own keys
		q.enforceLimitsOfAllKeys()
	}
}

// HeldBy returns the limit that keeps a ready task from starting now, if there is one.
func (m *Machine) HeldBy(t *Task) HoldReason {
	q := m.queueStates[t.Queue]
	if t.State != Ready || q == nil || t.Target() != nil {
		return NotHeld
	}
	if reason := m.queueHoldReason(q); reason != NotHeld {
		return reason
	}
	if reason := m.admission.queueThrottles.reasonToDelayNewTask(q); reason != NotHeld && !m.isPartOfStartedWorkflow(t) {
		return reason
	}
	if reason := q.limiterByKind[t.Kind].holdReason(m.now); reason != NotHeld {
		return reason
	}
	switch k := q.keys[t.ConcurrencyKey()]; {
	case k == nil || k.name == "":
		return NotHeld
	case m.isKeyHeldByHandler(q, k.name):
		return HeldByKeyHandler
	case k.runningCount >= q.keyLimit(k.name):
		return HeldByKeyConcurrency
	case q.keyRateTokenAvailableAt(k.name) > m.now:
		return HeldByKeyRate
	}
	return NotHeld
}
