package fsm

import (
	"math"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// The ready tasks of a queue are indexed so that choosing a task costs O(log n), whatever else is
// waiting:
//
//	queueState
//	 └ readyPool               one for each set of required labels and resources
//	    └ capabilityGroup      one for each set of required worker capabilities
//	       └ readyList         one for the tasks that must run alone, one for the others
//	          ├ keylessTasks     the tasks without a concurrency key
//	          └ nextTasksOfKeys  each concurrency key's next task at each priority
//	             └ keyTaskList   all tasks of one key that belong to this readyList
//
// To find its next task, a session examines the pools whose labels and resources it has. Within
// those, it examines the groups that it has the capabilities for (queue_class.go), and compares the
// first tasks of their ready lists. While a concurrency key is at its limit, none of its tasks is
// in nextTasksOfKeys.

// readyPool holds the ready tasks that require the same labels and request the same resources.
type readyPool struct {
	name             string
	requiredLabels   []Label
	resourceRequests []Amount
	avoidedSessions  sessionAvoidance
	label            string // the pool's key in queueState.poolsByLabel; empty if it requires no label
	taskCount        int
	capabilityIndex
}

// readyList holds ready tasks that have the same requirements, in the order in which they start.
type readyList struct {
	keylessTasks    index.Sorted
	nextTasksOfKeys index.Sorted
	tasksRunAlone   bool // the tasks must run alone
	startableCount  int  // tasks that the limits per key allow to start
	// mergedList points to the list in which the capabilityIndex combines the next tasks of all its
	// groups. This readyList keeps its own next task at each priority there. The pointer is nil if
	// the index has only one group.
	mergedList *index.Sorted
}

// concurrencyKey is the state of one concurrency key in a queue. It exists while the key has a
// ready or running task, or any task that has a place in the key's order in an ordered queue.
type concurrencyKey struct {
	name                     string
	queue                    *queueState // nil once the key is dropped
	runningCount             int         // the number of RUNNING and STOPPING tasks
	atConcurrencyOrRateLimit bool
	// when the key's waiting tasks get a rate token; 0 if the key is not in Machine.throttledKeys
	throttledUntil       int64
	startableCountExcess int // the part of queueState.startableCountExcess that this key causes
	// taskLists holds the key's ready tasks, in one non-empty keyTaskList for each ready list.
	taskLists []*keyTaskList
	// inlineTaskList provides the memory for one element of taskLists, because most keys have only
	// one. It is unused while its readyList field is nil.
	inlineTaskList keyTaskList

	// orderedTasks holds the key's tasks in the order in which they must run, if the queue is
	// ordered (see queue_order.go).
	orderedTasks index.Sorted
}

// keyTaskList holds the ready tasks of one ready list that have the same concurrency key.
type keyTaskList struct {
	pool       *readyPool
	readyList  *readyList
	readyTasks index.Sorted
	// startableCount is how many of readyTasks the concurrency key's limits allow to start. It is
	// included in readyList.startableCount.
	startableCount int
}

// readyKey returns a task's sort key among the ready tasks.
func readyKey(t *Task) index.Key {
	key := index.Key{Priority: t.Priority, At: t.EligibleAt, ID: t.ID}
	if base.Mutated("M26") && key.Priority < 0 {
		key.Priority = -key.Priority
	}
	return key
}

// listFor returns the ready list of a pool that t belongs to.
func (q *queueState) listFor(p *readyPool, t *Task) *readyList {
	c := p.ensureGroup(q.m.capabilityGroupKeyOf(t))
	if runsAlone(t) {
		return &c.soloTasks
	}
	return &c.concurrentTasks
}

// indexReady updates the ready lists, and the number of running tasks per concurrency key.
func (q *queueState) indexReady(old, t *Task) {
	switch {
	case t.Extras.IsPlain() && t.ConcurrencyKey() == "" && !q.fairShare:
		q.indexReadyKeylessTask(&q.unrestrictedPool, old, t)
	case q.ordering != Unordered && followsKeyOrder(t):
		q.indexOrderedTask(old, t)
	default:
		q.indexReadyGeneralCase(old, t, old.State == Ready, t.State == Ready)
	}
}

// unindexReady is like indexReady for a task that leaves the queue.
func (q *queueState) unindexReady(t *Task) {
	removed := *t
	removed.State = 0
	q.indexReady(t, &removed)
}

// indexReadyKeylessTask updates the ready list of a pool for a task without a concurrency key.
func (q *queueState) indexReadyKeylessTask(p *readyPool, old, t *Task) {
	wasReady, isReady := old.State == Ready, t.State == Ready
	if wasReady && isReady && old.EligibleAt == t.EligibleAt && runsAlone(old) == runsAlone(t) && !changesRequiredCapabilities(old, t) {
		return
	}
	if wasReady {
		q.removeReady(p, old)
		if changesRequiredCapabilities(old, t) {
			p.dropEmptyGroup()
		}
	}
	if isReady {
		q.addReady(p, t)
	}
	p.dropEmptyGroup()
}

func (q *queueState) addReady(p *readyPool, t *Task) {
	f := q.listFor(p, t)
	f.addTask(&f.keylessTasks, readyKey(t))
	p.countTask(1)
	q.addStartableCount(p, f, 1)
}

func (q *queueState) removeReady(p *readyPool, t *Task) {
	f := q.listFor(p, t)
	f.removeTask(&f.keylessTasks, readyKey(t))
	p.countTask(-1)
	q.addStartableCount(p, f, -1)
}

// addStartableCount adds n to the number of tasks that the limits per concurrency key allow to
// start. It updates that count in the ready list f, in the pool p that contains f, and in the
// queue.
func (q *queueState) addStartableCount(p *readyPool, f *readyList, n int) {
	f.startableCount += n
	q.startableCount += n
	if !f.tasksRunAlone {
		p.startableConcurrentCount += n
	}
	if n > 0 {
		q.startableIncreaseCount++
	}
	if p != &q.unrestrictedPool {
		q.startableWithRequirementsCount += n
	}
}

// indexReadyGeneralCase implements indexReady for tasks with optional fields such as required
// labels or a concurrency key, and for all tasks of a fair-share queue. wasInReadyList specifies
// whether old is in a ready list, and isInReadyList whether t belongs in one.
func (q *queueState) indexReadyGeneralCase(old, t *Task, wasInReadyList, isInReadyList bool) {
	heldDelta := 0
	if old.IsHeldBySession() != t.IsHeldBySession() {
		heldDelta = 1
		if old.IsHeldBySession() {
			heldDelta = -1
		}
	}
	if !wasInReadyList && !isInReadyList && heldDelta == 0 {
		return
	}
	p := q.ensurePool(t)
	if key := t.ConcurrencyKey(); key == "" && !q.fairShare {
		q.indexReadyKeylessTask(p, old, t)
	} else {
		k := q.ensureKeyForTask(t)
		if wasInReadyList {
			k.ensureTaskList(p, q.listFor(p, old)).remove(q, k, readyKey(old))
			p.countTask(-1)
			if changesRequiredCapabilities(old, t) {
				p.dropEmptyGroup()
			}
		}
		if isInReadyList {
			k.ensureTaskList(p, q.listFor(p, t)).add(q, k, readyKey(t))
			p.countTask(1)
		}
		if key != "" {
			k.runningCount += heldDelta
		}
		q.enforceKeyLimits(k)
		p.dropEmptyGroup()
	}
	if p.taskCount == 0 {
		q.dropPool(p)
	}
}

// ensurePool returns the pool for a task's required labels and resources, and creates it if
// necessary. A new pool is indexed under whichever of its labels has the fewest pools. A session
// searches under each of its own labels, and so encounters few pools that it does not match.
func (q *queueState) ensurePool(t *Task) *readyPool {
	x, name := t.Extras, poolKey(t)
	if name == "" {
		return &q.unrestrictedPool
	}
	if p := q.pools[name]; p != nil {
		return p
	}
	p := &readyPool{name: name, requiredLabels: x.Require, resourceRequests: x.Needs, avoidedSessions: sessionAvoidanceOf(t)}
	q.poolsAvoidingSessionsCount += min(len(x.Avoids), 1)
	fewest := math.MaxInt
	for _, label := range x.Require {
		pair := string(label.Append(nil))
		if n := len(q.poolsByLabel[pair]); n < fewest {
			p.label, fewest = pair, n
		}
	}
	if q.pools == nil {
		q.pools = make(map[string]*readyPool)
		q.poolsByLabel = make(map[string][]*readyPool)
	}
	q.pools[p.name] = p
	q.poolsByLabel[p.label] = append(q.poolsByLabel[p.label], p)
	return p
}

// dropPool removes an empty pool, unless it is the unrestricted pool.
func (q *queueState) dropPool(p *readyPool) {
	if p == &q.unrestrictedPool {
		return
	}
	delete(q.pools, p.name)
	q.poolsAvoidingSessionsCount -= min(len(p.avoidedSessions.avoidedSessionIDs), 1)
	others := q.poolsByLabel[p.label]
	if i := slices.Index(others, p); len(others) > 1 {
		q.poolsByLabel[p.label] = slices.Delete(others, i, i+1)
	} else {
		delete(q.poolsByLabel, p.label)
	}
}

// forEachMatchingPool calls f for every pool whose tasks the session could run if it had no other
// tasks. It omits the pool of the tasks that require no labels and no resources.
func (q *queueState) forEachMatchingPool(s *sessionState, f func(*readyPool)) {
	if len(q.pools) == 0 {
		return
	}
	visit := func(pools []*readyPool) {
		for _, p := range pools {
			if s.hasLabels(p.requiredLabels) && s.canEverFit(p.resourceRequests) && !q.shouldSkipSession(s, p.avoidedSessions, p.requiredLabels, p.resourceRequests) {
				f(p)
			}
		}
	}
	for _, pair := range s.labelKeys {
		visit(q.poolsByLabel[pair])
	}
	if len(s.rec.Has) > 0 || q.poolsAvoidingSessionsCount > 0 {
		visit(q.poolsByLabel[""])
	}
}

// firstReady returns the first task of a ready list. The ID is 0 if the list is empty.
func (q *queueState) firstReady(f *readyList) index.Key {
	if f.nextTasksOfKeys.Len() == 0 && q.ageingInterval == 0 {
		it, _ := f.keylessTasks.First()
		return it
	}
	return q.pickEarlierTask(q.nextTaskToStartIn(&f.keylessTasks), q.nextTaskToStartIn(&f.nextTasksOfKeys))
}

// pickEarlierTask returns whichever of two tasks starts first.
func (q *queueState) pickEarlierTask(a, b index.Key) index.Key {
	if q.startsBefore(a, b) {
		return a
	}
	return b
}

// nextTaskToStartIn returns the task in s that should start next. Without ageing, that is the first
// element of s. With ageing, a task of lower priority can win by having waited longer, so it
// compares the oldest task of each priority.
func (q *queueState) nextTaskToStartIn(s *index.Sorted) index.Key {
	best, ok := s.First()
	if q.ageingInterval == 0 || !ok {
		return best
	}
	for it, ok := s.NextPriority(best); ok; it, ok = s.NextPriority(it) {
		if q.startsBefore(it, best) {
			best = it
		}
	}
	return best
}

// startsBefore reports whether a starts before b, where both are tasks of this queue. With ageing,
// each step of priority is worth a fixed waiting time, so the order of two tasks does not change
// while they wait. If priority and waiting time cancel out exactly, the older task comes first.
func (q *queueState) startsBefore(a, b index.Key) bool {
	if a.ID == 0 || b.ID == 0 {
		return a.ID != 0
	}
	if q.ageingInterval != 0 && a.Priority != b.Priority {
		x, y := a.At-q.ageingCredit(a.Priority), b.At-q.ageingCredit(b.Priority)
		if x != y {
			return x < y
		}
		if a.At != b.At {
			return a.At < b.At
		}
	}
	return a.Before(b)
}

// ageingCredit converts a priority into the equivalent waiting time. With ageing, a task is ordered
// as if it had waited that much longer.
func (q *queueState) ageingCredit(priority int32) int64 {
	return int64(min(max(priority, -maxAgeingSteps), maxAgeingSteps)) * q.ageingInterval
}

// agedPriority returns a task's priority, raised by the time that it has waited.
func (q *queueState) agedPriority(it index.Key, now int64) int64 {
	if q.ageingInterval == 0 || base.Mutated("W4") {
		return int64(it.Priority)
	}
	return int64(it.Priority) + (now-it.At)/q.ageingInterval
}

// runsAlone reports whether so many sessions were lost while running t that it must run alone.
// Targets of broadcasts are exempt, because no other worker can run them.
func runsAlone(t *Task) bool { return t.Crashes >= SoloAfterCrashes && t.Target() == nil }
