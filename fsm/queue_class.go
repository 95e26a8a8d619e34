package fsm

import (
	"iter"
	"math"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/index"
)

// changesRequiredCapabilities reports whether the change from old to t alters the capabilities that a worker needs
// to run the task (its Class).
func changesRequiredCapabilities(old, t *Task) bool {
	return old.HasSteps != t.HasSteps || old.HasBlobs != t.HasBlobs
}

// capabilityIndex groups the ready tasks of a readyPool by class, which means by the worker capabilities
// that they need. Most queues have one class.
//
// If there are several classes, the index also maintains two merged lists: shared for the tasks
// that may run concurrently with others, and exclusive for those that must run alone. They hold the
// next task to start from each class, at each priority. A session that can run every class
// therefore finds its next task in O(log n), however many classes there are.
type capabilityIndex struct {
	groups                                 []*capabilityGroup                      // in no particular order
	groupByKey                             map[capabilityGroupKey]*capabilityGroup // indexes groups; nil while there are few classes
	lastUsedGroup                          *capabilityGroup                        // the class that was used last, which is the only class if there is just one
	freeList                               []*capabilityGroup                      // a few dropped classes, for reuse
	mergedConcurrentTasks, mergedSoloTasks index.Sorted
	startableConcurrentCount               int // shared tasks that the limits per key allow to start
}

// maxGroupsWithoutMap is the number of classes up to which a linear search replaces the map. In a
// short queue with several kinds, classes are added and dropped with nearly every task.
const maxGroupsWithoutMap = 8

// capabilityGroupKey is the key by which ready tasks are grouped. It separates tasks by the worker
// capabilities that they need. It also separates child tasks from the others, because a queue that
// is throttled for lack of space still starts its child tasks.
type capabilityGroupKey struct {
	Class
	isChildTask bool
}

// capabilityGroupKeyOf returns the key under which a ready task is grouped in a capabilityIndex. The grouping
// affects the order of the tasks of a concurrency key. Child tasks that were submitted below
// feature level 6 are therefore not separated from other tasks.
func (m *Machine) capabilityGroupKeyOf(t *Task) capabilityGroupKey {
	return capabilityGroupKey{t.Class(), t.IsChild() && m.isSinceLevel6(t.SubmittedAt)}
}

// belongsToStartedWorkflow reports whether the tasks of the class belong to workflows that have already
// started.
func (c capabilityGroupKey) belongsToStartedWorkflow() bool { return c.Steps || c.isChildTask }

// capabilityGroup holds the ready tasks that have the same capabilityGroupKey, and so need the same worker
// capabilities. It may be empty only if its capabilityIndex has no other capabilityGroup.
type capabilityGroup struct {
	key                        capabilityGroupKey
	indexInGroups              int // the index in capabilityIndex.groups
	taskCount                  int
	concurrentTasks, soloTasks readyList
}

// ensureGroup returns the capabilityGroup of a class, and creates it if necessary. The result becomes
// s.recent.
func (s *capabilityIndex) ensureGroup(key capabilityGroupKey) *capabilityGroup {
	if c := s.lastUsedGroup; c != nil && c.key == key {
		return c
	}
	c := s.findGroup(key)
	if c == nil {
		c = s.addGroup(key)
	}
	s.lastUsedGroup = c
	return c
}

// findGroup returns the capabilityGroup of a class, or nil.
func (s *capabilityIndex) findGroup(key capabilityGroupKey) *capabilityGroup {
	if s.groupByKey != nil {
		return s.groupByKey[key]
	}
	for _, c := range s.groups {
		if c.key.Kind == key.Kind && c.key == key {
			return c
		}
	}
	return nil
}

// addGroup adds a capabilityGroup. If the only existing class is empty, it is reused for the new class.
func (s *capabilityIndex) addGroup(key capabilityGroupKey) *capabilityGroup {
	if len(s.groups) == 1 {
		only := s.groups[0]
		if only.taskCount == 0 {
			only.key = key
			return only
		}
		only.addToMergedLists(s)
	}
	var c *capabilityGroup
	if last := len(s.freeList) - 1; last >= 0 {
		c = s.freeList[last]
		s.freeList = s.freeList[:last]
	} else {
		c = &capabilityGroup{soloTasks: readyList{tasksRunAlone: true}}
	}
	c.key = key
	c.indexInGroups = len(s.groups)
	s.groups = append(s.groups, c)
	if len(s.groups) > 1 {
		c.addToMergedLists(s)
	}
	switch {
	case s.groupByKey != nil:
		s.groupByKey[key] = c
	case len(s.groups) > maxGroupsWithoutMap:
		s.groupByKey = make(map[capabilityGroupKey]*capabilityGroup)
		for _, c := range s.groups {
			s.groupByKey[c.key] = c
		}
	}
	return c
}

// countTask adds n to the number of tasks in p and in p.recent. p.recent is the capabilityGroup that the
// caller has just changed, because ensureGroup sets it.
func (p *readyPool) countTask(n int) {
	p.taskCount += n
	p.lastUsedGroup.taskCount += n
}

// addToMergedLists adds the next task to start in c, at each priority, to the lists in which s combines all
// its classes (s.shared and s.exclusive).
func (c *capabilityGroup) addToMergedLists(s *capabilityIndex) {
	c.concurrentTasks.joinMergedList(&s.mergedConcurrentTasks)
	c.soloTasks.joinMergedList(&s.mergedSoloTasks)
}

// dropEmptyGroup removes the most recently used capabilityGroup (s.recent) if it has no tasks, unless it
// is the only one.
func (s *capabilityIndex) dropEmptyGroup() {
	c := s.lastUsedGroup
	if c == nil || c.taskCount > 0 || len(s.groups) == 1 {
		return
	}
	last := s.groups[len(s.groups)-1]
	last.indexInGroups = c.indexInGroups
	s.groups[c.indexInGroups] = last
	s.groups = slices.Delete(s.groups, len(s.groups)-1, len(s.groups))
	delete(s.groupByKey, c.key)
	c.concurrentTasks.mergedList, c.soloTasks.mergedList = nil, nil
	if len(s.freeList) < maxGroupsWithoutMap/2 {
		s.freeList = append(s.freeList, c)
	}
	s.lastUsedGroup = s.groups[0]
	if len(s.groups) == 1 {
		s.groupByKey = nil
		s.lastUsedGroup.concurrentTasks.leaveMergedList()
		s.lastUsedGroup.soloTasks.leaveMergedList()
	}
}

// buildMergedLists fills s.shared and s.exclusive with the next task to start from each capabilityGroup, at each
// priority. It does nothing unless there are several classPools.
func (s *capabilityIndex) buildMergedLists() {
	if len(s.groups) > 1 {
		for _, c := range s.groups { // order-free: the lists are sorted
			c.addToMergedLists(s)
		}
	}
}

// clearMergedLists empties s.shared and s.exclusive, and stops their updates until buildMergedLists is called.
func (s *capabilityIndex) clearMergedLists() {
	if len(s.groups) > 1 {
		for _, c := range s.groups { // order-free: the lists are sorted
			c.concurrentTasks.leaveMergedList()
			c.soloTasks.leaveMergedList()
		}
	}
}

// joinMergedList adds f's next task at each priority to into, a list that combines several ready lists. From
// then on, f keeps its entries in that list up to date.
func (f *readyList) joinMergedList(mergedList *index.Sorted) {
	f.mergedList = mergedList
	for it := range f.firstPerPriority {
		mergedList.Add(it)
	}
}

func (f *readyList) leaveMergedList() {
	for it := range f.firstPerPriority {
		f.mergedList.Remove(it)
	}
	f.mergedList = nil
}

// firstPerPriority yields the first task of each priority, highest priority first.
func (f *readyList) firstPerPriority(yield func(index.Key) bool) {
	if f.keylessTasks.Len()+f.nextTasksOfKeys.Len() == 0 {
		return
	}
	next := index.Key{Priority: math.MaxInt32, At: math.MinInt64}
	for {
		a, hasA := f.keylessTasks.Next(next)
		b, hasB := f.nextTasksOfKeys.Next(next)
		if hasB && (!hasA || b.Before(a)) {
			a, hasA = b, true
		}
		if !hasA || !yield(a) || a.Priority == math.MinInt32 {
			return
		}
		next.Priority = a.Priority - 1
	}
}

// firstWithPriority returns the first task with the given priority.
func (f *readyList) firstWithPriority(priority int32) (index.Key, bool) {
	a, hasA := f.keylessTasks.FirstWithPriority(priority)
	b, hasB := f.nextTasksOfKeys.FirstWithPriority(priority)
	if hasB && (!hasA || b.Before(a)) {
		return b, true
	}
	return a, hasA
}

// addTask inserts a task into to, which is f.withoutKey or f.firstPerLane. If the task becomes f's next
// task at its priority, it replaces the previous one in f.merged.
func (f *readyList) addTask(sublist *index.Sorted, it index.Key) {
	if f.mergedList == nil {
		sublist.Add(it)
		return
	}
	first, found := f.firstWithPriority(it.Priority)
	sublist.Add(it)
	switch {
	case !found:
		f.mergedList.Add(it)
	case it.Before(first):
		f.mergedList.Remove(first)
		f.mergedList.Add(it)
	}
}

// removeTask deletes a task from f.withoutKey or f.firstPerLane, whichever from points to. If the task
// was f's next task at its priority, its successor replaces it in f.merged.
func (f *readyList) removeTask(sublist *index.Sorted, it index.Key) {
	if f.mergedList == nil {
		sublist.Remove(it)
		return
	}
	first, _ := f.firstWithPriority(it.Priority)
	sublist.Remove(it)
	if first != it {
		return
	}
	f.mergedList.Remove(it)
	if next, ok := f.firstWithPriority(it.Priority); ok {
		f.mergedList.Add(next)
	}
}

// nextConcurrentAndSoloTasks returns the next two tasks to start in p, whatever capabilities they need: one that
// may run concurrently with others, and one that must run alone.
func (p *readyPool) nextConcurrentAndSoloTasks(q *queueState) [2]index.Key {
	switch len(p.groups) {
	case 0:
		return [2]index.Key{}
	case 1:
		return [2]index.Key{q.firstReady(&p.lastUsedGroup.concurrentTasks), q.firstReady(&p.lastUsedGroup.soloTasks)}
	default:
		return [2]index.Key{q.nextTaskToStartIn(&p.mergedConcurrentTasks), q.nextTaskToStartIn(&p.mergedSoloTasks)}
	}
}

// runnableGroups yields the groups of ready tasks that a session with the given capabilities can
// run, in no particular order. held specifies that the queue may start no new tasks. In that case
// it yields only the groups whose tasks belong to workflows that have already started.
func (s *capabilityIndex) runnableGroups(a *Capabilities, throttled bool) iter.Seq[*capabilityGroup] {
	return func(yield func(*capabilityGroup) bool) {
		visit := func(c *capabilityGroup) bool {
			return c == nil || !a.Runs(c.key.Class) || (throttled && !c.key.belongsToStartedWorkflow()) || yield(c)
		}
		if a != nil && a.isLookupFasterThanScan(s) {
			for _, class := range a.declaredTaskClasses {
				if !visit(s.findGroup(capabilityGroupKey{class, false})) || !visit(s.findGroup(capabilityGroupKey{class, true})) {
					return
				}
			}
			return
		}
		for _, c := range s.groups { // order-free: callers take a sum or a minimum
			if !visit(c) {
				return
			}
		}
	}
}

// countStartable returns how many tasks a session with the given capabilities could start, as far as
// the limits per key allow. It omits tasks that must run alone. If held is set, it counts only the
// tasks of workflows that have already started.
func (s *capabilityIndex) countStartable(a *Capabilities, throttled bool) (n int) {
	if a == nil && !throttled {
		return s.startableConcurrentCount
	}
	for c := range s.runnableGroups(a, throttled) {
		n += c.concurrentTasks.startableCount
	}
	return n
}

// countThrottledTasks returns how many of the queue's tasks could start, but must wait because the queue
// is throttled for lack of space (see queue_starts.go).
func (m *Machine) countThrottledTasks(q *queueState) int {
	if m.admission.queueThrottles.reasonToDelayNewTask(q) == NotHeld {
		return 0
	}
	n := q.unrestrictedPool.countStartableNewTasks()
	for _, p := range q.pools { // order-free: the sum
		n += p.countStartableNewTasks()
	}
	return n
}

// countStartableNewTasks returns how many ready tasks the limits per key allow to start, without the tasks
// of workflows that have already started.
func (s *capabilityIndex) countStartableNewTasks() (n int) {
	for _, c := range s.groups {
		if !c.key.belongsToStartedWorkflow() {
			n += c.concurrentTasks.startableCount + c.soloTasks.startableCount
		}
	}
	return n
}

// countNotRunnable returns how many ready tasks cannot run in a session with the given
// capabilities.
func (s *capabilityIndex) countNotRunnable(a *Capabilities) (n int) {
	for _, c := range s.groups {
		if !a.Runs(c.key.Class) {
			n += c.taskCount
		}
	}
	return n
}

// isLookupFasterThanScan reports whether the capabilities list some classes of tasks, but fewer than s
// has. Looking up each listed class is then faster than scanning s.
func (a *Capabilities) isLookupFasterThanScan(s *capabilityIndex) bool {
	return len(a.declaredTaskClasses) > 0 && len(a.declaredTaskClasses) < len(s.groups)
}
