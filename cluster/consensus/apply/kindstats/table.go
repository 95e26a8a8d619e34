package kindstats

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

const (
	// maxPairs limits the pairs of queue and kind that have a row of their own, and
	// maxOverflowRows the queues that have an overflow row. A row takes up to 22 KB.
	maxPairs        = 1000
	maxOverflowRows = 250
	// pairsAfterEviction is how many pairs an eviction keeps. Freeing many rows together spreads
	// the cost of sorting them.
	pairsAfterEviction = maxPairs * 3 / 4

	// evictionInterval limits the work that a flood of new kinds causes. Until the next eviction,
	// new pairs are counted in overflow rows.
	evictionInterval = int64(time.Second)
	// longAttempt is the duration from which an attempt always gets a row for its pair. A flood of
	// new kinds would otherwise take each free row before a rare but slow kind could.
	longAttempt = int64(time.Second)

	// maxCachedOptions limits the size of table.pairsByOptions.
	maxCachedOptions = 4 * maxPairs
)

// table holds a bounded number of series.
type table struct {
	pairs        map[Key]*series
	overflow     map[Key]*series
	nextEviction int64

	// Tasks of one pair usually share their options, and consecutive events often concern the same
	// pair. These caches of pairs avoid hashing its names.
	pairsByOptions map[*fsm.Options]*series
	lastOptions    *fsm.Options
	lastSeries     *series
}

// seriesFor returns the series that counts the tasks with the options o. duration is that of the
// attempt to count, or 0.
func (t *table) seriesFor(o *fsm.Options, now, duration int64) *series {
	if o == t.lastOptions {
		return t.lastSeries
	}
	s := t.pairsByOptions[o]
	if s == nil {
		s = t.pairSeries(Key{Queue: o.Queue, Kind: o.Kind}, now, duration)
		if s == nil {
			return t.overflowSeries(o.Queue)
		}
		if len(t.pairsByOptions) >= maxCachedOptions {
			clear(t.pairsByOptions)
		}
		t.pairsByOptions[o] = s
	}
	t.lastOptions = o
	t.lastSeries = s
	return s
}

// pairSeries returns the series of a pair, which it creates if necessary. It returns nil if there
// is no room for the pair.
func (t *table) pairSeries(key Key, now, duration int64) *series {
	if s := t.pairs[key]; s != nil {
		return s
	}
	if t.pairs == nil {
		t.pairs = make(map[Key]*series)
		t.overflow = make(map[Key]*series)
		t.pairsByOptions = make(map[*fsm.Options]*series)
	}
	if len(t.pairs) >= maxPairs {
		if now < t.nextEviction && duration < longAttempt {
			return nil
		}
		t.evict(now)
	}
	s := new(series)
	t.pairs[key] = s
	return s
}

// overflowSeries returns the series that counts the kinds of a queue that have no series.
func (t *table) overflowSeries(queue string) *series {
	key := Key{Queue: queue, Overflow: true}
	s := t.overflow[key]
	if s == nil && len(t.overflow) >= maxOverflowRows {
		key = sharedOverflow
		s = t.overflow[key]
	}
	if s == nil {
		s = new(series)
		t.overflow[key] = s
	}
	return s
}

// evict makes room for new pairs. It removes the rows that have been idle for the longest window.
// If there are none among the pairs, it merges the pairs with the least run time into overflow rows.
func (t *table) evict(now int64) {
	t.nextEviction = now + evictionInterval
	clear(t.pairsByOptions)
	t.lastOptions = nil

	oldest := oldestMinute(now)
	isIdle := func(_ Key, s *series) bool { return s.isIdleSince(oldest) }
	maps.DeleteFunc(t.pairs, isIdle)
	maps.DeleteFunc(t.overflow, isIdle)
	if len(t.pairs) < maxPairs {
		return
	}
	for _, key := range t.pairsByRunTime(oldest)[pairsAfterEviction:] {
		overflow := t.overflowSeries(key.Queue)
		for m := range t.pairs[key].minutesSince(oldest) {
			overflow.countsAt(m.start).merge(&m.Counts)
		}
		delete(t.pairs, key)
	}
}

// pairsByRunTime returns the keys of all pairs, sorted by their run time since the time from, the
// largest first.
func (t *table) pairsByRunTime(from int64) []Key {
	type rankedPair struct {
		key        Key
		runSeconds float64
	}
	ranked := make([]rankedPair, 0, len(t.pairs))
	for key, s := range t.pairs {
		pair := rankedPair{key: key}
		for m := range s.minutesSince(from) {
			pair.runSeconds += m.RunSeconds
		}
		ranked = append(ranked, pair)
	}
	slices.SortFunc(ranked, func(a, b rankedPair) int {
		if order := cmp.Compare(b.runSeconds, a.runSeconds); order != 0 {
			return order
		}
		return compareKeys(a.key, b.key)
	})
	keys := make([]Key, len(ranked))
	for i := range ranked {
		keys[i] = ranked[i].key
	}
	return keys
}

func compareKeys(a, b Key) int {
	return cmp.Or(cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Kind, b.Kind))
}
