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
	return old.HasSteps != t.HasSteps || old.HasBlobs != t.HasBlobs || old.MustCompensate() != t.MustCompensate()
}

// capabilityIndex groups the ready tasks of a readyPool by the worker capabilities that they need.
// Most queues have one group.
//
// If there are several groups, the index also maintains two merged lists. They hold each group's
// next task to start, at each priority. One list is for the tasks that may run concurrently with
// others, and the other is for the tasks that must run alone. A session that can run the tasks of
// every group therefore finds its next task in O(log n), however many groups there are.
type capabilityIndex struct {
	groups                                 []*capabilityGroup                      // in no particular order
	groupByKey                             map[capabilityGroupKey]*capabilityGroup // nil while there are few enough groups for a linear search
	lastUsedGroup                          *capabilityGroup                        // the most recently used group; if there is only one group, it is this one
	freeList                               []*capabilityGroup                      // a few dropped groups, for reuse
	mergedConcurrentTasks, mergedSoloTasks index.Sorted
	// startableConcurrentCount counts the tasks that the limits per concurrency key allow to start.
	// It omits the tasks that must run alone.
	startableConcurrentCount int
}

// maxGroupsWithoutMap is the largest number of groups that a capabilityIndex searches linearly,
// without keeping a map. A short queue with several kinds of task adds or drops a group with nearly
// every task.
const maxGroupsWithoutMap = 8

// capabilityGroupKey is the key by which ready tasks are grouped. It separates tasks by the worker
// capabilities that they need. It also separates child tasks from the others, because a queue that
// is throttled for lack of space still starts its child tasks.
type capabilityGroupKey struct {
	Class
	isChildTask bool
}

// capabilityGroupKeyOf returns the key of the capabilityGroup that a ready task belongs to. Child
// tasks get groups of their own only if they were submitted at feature level 6 or later. Older
// child tasks stay with the other tasks, because the grouping affects the order in which the tasks
// of a concurrency key start.
func (m *Machine) capabilityGroupKeyOf(t *Task) capabilityGroupKey {
	return capabilityGroupKey{t.Class(), t.IsChild() && m.isSinceLevel6(t.SubmittedAt)}
}

// belongsToStartedWorkflow reports whether the tasks with this key are part of workflows that have
// already started: they either have recorded steps, or are child tasks.
func (c capabilityGroupKey) belongsToStartedWorkflow() bool {
	return c.Steps || c.Compensation || c.isChildTask
}

// capabilityGroup holds the ready tasks that need the same worker capabilities. It may be empty
// only if it is the only group of its capabilityIndex.
type capabilityGroup struct {
	key                        capabilityGroupKey
	indexInGroups              int // the group's position in capabilityIndex.groups
	taskCount                  int
	concurrentTasks, soloTasks readyList
}

// ensureGroup returns the group with the given key, and creates it if necessary. It also stores the
// result in s.lastUsedGroup.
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

// findGroup returns the group with the given key, or nil.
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

// addGroup adds a group for the given key. If the only existing group is empty, it reuses that
// group.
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

// countTask adds n to the task counts of the pool and of its most recently used capabilityGroup.
// That is the group that the caller has just changed, because the caller has obtained it from
// ensureGroup.
func (p *readyPool) countTask(n int) {
	p.taskCount += n
	p.lastUsedGroup.taskCount += n
}

// addToMergedLists adds the group's next task at each priority to the lists in which s combines the
// next tasks of all its groups.
func (c *capabilityGroup) addToMergedLists(s *capabilityIndex) {
	c.concurrentTasks.joinMergedList(&s.mergedConcurrentTasks)
	c.soloTasks.joinMergedList(&s.mergedSoloTasks)
}

// dropEmptyGroup removes the most recently used group if it has no tasks, unless it is the only
// group.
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

// buildMergedLists fills the index's two merged lists with each group's next task at each priority.
// It does nothing unless there are several groups.
func (s *capabilityIndex) buildMergedLists() {
	if len(s.groups) > 1 {
		for _, c := range s.groups { // order-free: the merged lists are sorted, whatever the order of insertion
			c.addToMergedLists(s)
		}
	}
}

// clearMergedLists empties the lists that combine the next tasks of all groups. They are not
// updated again until buildMergedLists is called.
func (s *capabilityIndex) clearMergedLists() {
	if len(s.groups) > 1 {
		for _, c := range s.groups { // order-free: each group removes only its own tasks
			c.concurrentTasks.leaveMergedList()
			c.soloTasks.leaveMergedList()
		}
	}
}

// joinMergedList adds f's next task at each priority to mergedList, which combines the next tasks
// of several ready lists. From then on, f keeps its entries in mergedList up to date.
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

// addTask inserts a task into sublist, which must be f.keylessTasks or f.nextTasksOfKeys. If the
// task becomes f's next task at its priority, it also replaces the previous next task in
// f.mergedList.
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

// removeTask deletes a task from sublist, which must be f.keylessTasks or f.nextTasksOfKeys. If the
// task was f's next task at its priority, its successor replaces it in f.mergedList.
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

// runnableGroups yields the groups whose tasks a session with the given capabilities can run, in no
// particular order. If throttled is set, the queue may start no new work, so it yields only the
// groups whose tasks belong to workflows that have already started.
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
		for _, c := range s.groups { // order-free: callers compute a sum or a minimum, which does not depend on the order
			if !visit(c) {
				return
			}
		}
	}
}

// countStartable returns how many tasks a session with the given capabilities could start, as far
// as the limits per concurrency key allow. It omits tasks that must run alone. If throttled is set,
// the queue may start no new work, so it counts only the tasks of workflows that have already
// started.
func (s *capabilityIndex) countStartable(a *Capabilities, throttled bool) (n int) {
	if a == nil && !throttled {
		return s.startableConcurrentCount
	}
	for c := range s.runnableGroups(a, throttled) {
		n += c.concurrentTasks.startableCount
	}
	return n
}

// countThrottledTasks returns how many of the queue's tasks wait only because the queue is
// throttled for lack of space (see queue_starts.go).
func (m *Machine) countThrottledTasks(q *queueState) int {
	if m.admission.queueThrottles.reasonToDelayNewTask(q) == NotHeld {
		return 0
	}
	n := q.unrestrictedPool.countStartableNewTasks()
	for _, p := range q.pools { // order-free: a sum does not depend on the map's order
		n += p.countStartableNewTasks()
	}
	return n
}

// countStartableNewTasks returns how many ready tasks the limits per concurrency key allow to
// start. It does not count the tasks of workflows that have already started.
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

// isLookupFasterThanScan reports whether the capabilities list the types of task that they can run,
// and that list is shorter than the list of groups in s. Looking up each listed type in s is then
// faster than scanning all groups.
func (a *Capabilities) isLookupFasterThanScan(s *capabilityIndex) bool {
	return len(a.declaredTaskClasses) > 0 && len(a.declaredTaskClasses) < len(s.groups)
}
