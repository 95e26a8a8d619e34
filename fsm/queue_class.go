package fsm

import (
	"iter"
	"math"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/index"
)

// changesClass reports whether the change from old to t alters the capabilities that a worker needs
// to run the task (its Class).
func changesClass(old, t *Task) bool { return old.HasSteps != t.HasSteps || old.HasBlobs != t.HasBlobs }

// classIndex groups the ready tasks of a readyPool by class, which means by the worker capabilities
// that they need. Most queues have one class.
//
// If there are several classes, the index also maintains two merged lists: shared for the tasks
// that may run concurrently with others, and exclusive for those that must run alone. They hold the
// next task to start from each class, at each priority. A session that can run every class
// therefore finds its next task in O(log n), however many classes there are.
type classIndex struct {
	inUse             []*classPool              // in no particular order
	byClass           map[readyClass]*classPool // indexes inUse; nil while there are few classes
	recent            *classPool                // the class that was used last, which is the only class if there is just one
	freeList          []*classPool              // a few dropped classes, for reuse
	shared, exclusive index.Sorted
	eligible          int // shared tasks that the limits per key allow to start
}

// maxClassesWithoutMap is the number of classes up to which a linear search replaces the map. In a
// short queue with several kinds, classes are added and dropped with nearly every task.
const maxClassesWithoutMap = 8

// readyClass is the key by which ready tasks are grouped. It separates tasks by the worker
// capabilities that they need. It also separates child tasks from the others, because a queue that
// is throttled for lack of space still starts its child tasks.
type readyClass struct {
	Class
	child bool
}

// readyClassOf returns the key under which a ready task is grouped in a classIndex. The grouping
// affects the order of the tasks of a concurrency key. Child tasks that were submitted below
// feature level 6 are therefore not separated from other tasks.
func (m *Machine) readyClassOf(t *Task) readyClass {
	return readyClass{t.Class(), t.IsChild() && m.isSinceLevel6(t.SubmittedAt)}
}

// continuesWork reports whether the tasks of the class belong to workflows that have already
// started.
func (c readyClass) continuesWork() bool { return c.Steps || c.child }

// classPool holds the ready tasks that have the same readyClass, and so need the same worker
// capabilities. It may be empty only if its classIndex has no other classPool.
type classPool struct {
	class             readyClass
	position          int // the index in classIndex.inUse
	tasks             int
	shared, exclusive readyList
}

// ensureClass returns the classPool of a class, and creates it if necessary. The result becomes
// s.recent.
func (s *classIndex) ensureClass(class readyClass) *classPool {
	if c := s.recent; c != nil && c.class == class {
		return c
	}
	c := s.findClass(class)
	if c == nil {
		c = s.addClass(class)
	}
	s.recent = c
	return c
}

// findClass returns the classPool of a class, or nil.
func (s *classIndex) findClass(class readyClass) *classPool {
	if s.byClass != nil {
		return s.byClass[class]
	}
	for _, c := range s.inUse {
		if c.class.Kind == class.Kind && c.class == class {
			return c
		}
	}
	return nil
}

// addClass adds a classPool. If the only existing class is empty, it is reused for the new class.
func (s *classIndex) addClass(class readyClass) *classPool {
	if len(s.inUse) == 1 {
		only := s.inUse[0]
		if only.tasks == 0 {
			only.class = class
			return only
		}
		only.merge(s)
	}
	var c *classPool
	if last := len(s.freeList) - 1; last >= 0 {
		c = s.freeList[last]
		s.freeList = s.freeList[:last]
	} else {
		c = &classPool{exclusive: readyList{exclusive: true}}
	}
	c.class = class
	c.position = len(s.inUse)
	s.inUse = append(s.inUse, c)
	if len(s.inUse) > 1 {
		c.merge(s)
	}
	switch {
	case s.byClass != nil:
		s.byClass[class] = c
	case len(s.inUse) > maxClassesWithoutMap:
		s.byClass = make(map[readyClass]*classPool)
		for _, c := range s.inUse {
			s.byClass[c.class] = c
		}
	}
	return c
}

// countTask adds n to the number of tasks in p and in p.recent. p.recent is the classPool that the
// caller has just changed, because ensureClass sets it.
func (p *readyPool) countTask(n int) {
	p.tasks += n
	p.recent.tasks += n
}

// merge adds the next task to start in c, at each priority, to the lists in which s combines all
// its classes (s.shared and s.exclusive).
func (c *classPool) merge(s *classIndex) {
	c.shared.merge(&s.shared)
	c.exclusive.merge(&s.exclusive)
}

// dropEmptyClass removes the most recently used classPool (s.recent) if it has no tasks, unless it
// is the only one.
func (s *classIndex) dropEmptyClass() {
	c := s.recent
	if c == nil || c.tasks > 0 || len(s.inUse) == 1 {
		return
	}
	last := s.inUse[len(s.inUse)-1]
	last.position = c.position
	s.inUse[c.position] = last
	s.inUse = slices.Delete(s.inUse, len(s.inUse)-1, len(s.inUse))
	delete(s.byClass, c.class)
	c.shared.merged, c.exclusive.merged = nil, nil
	if len(s.freeList) < maxClassesWithoutMap/2 {
		s.freeList = append(s.freeList, c)
	}
	s.recent = s.inUse[0]
	if len(s.inUse) == 1 {
		s.byClass = nil
		s.recent.shared.unmerge()
		s.recent.exclusive.unmerge()
	}
}

// mergeAll fills s.shared and s.exclusive with the next task to start from each classPool, at each
// priority. It does nothing unless there are several classPools.
func (s *classIndex) mergeAll() {
	if len(s.inUse) > 1 {
		for _, c := range s.inUse { // order-free: the lists are sorted
			c.merge(s)
		}
	}
}

// unmergeAll empties s.shared and s.exclusive, and stops their updates until mergeAll is called.
func (s *classIndex) unmergeAll() {
	if len(s.inUse) > 1 {
		for _, c := range s.inUse { // order-free: the lists are sorted
			c.shared.unmerge()
			c.exclusive.unmerge()
		}
	}
}

// merge adds f's next task at each priority to into, a list that combines several ready lists. From
// then on, f keeps its entries in that list up to date.
func (f *readyList) merge(into *index.Sorted) {
	f.merged = into
	for it := range f.firstPerPriority {
		into.Add(it)
	}
}

func (f *readyList) unmerge() {
	for it := range f.firstPerPriority {
		f.merged.Remove(it)
	}
	f.merged = nil
}

// firstPerPriority yields the first task of each priority, highest priority first.
func (f *readyList) firstPerPriority(yield func(index.Key) bool) {
	if f.withoutKey.Len()+f.firstPerLane.Len() == 0 {
		return
	}
	next := index.Key{Priority: math.MaxInt32, At: math.MinInt64}
	for {
		a, hasA := f.withoutKey.Next(next)
		b, hasB := f.firstPerLane.Next(next)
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
	a, hasA := f.withoutKey.FirstWithPriority(priority)
	b, hasB := f.firstPerLane.FirstWithPriority(priority)
	if hasB && (!hasA || b.Before(a)) {
		return b, true
	}
	return a, hasA
}

// add inserts a task into to, which is f.withoutKey or f.firstPerLane. If the task becomes f's next
// task at its priority, it replaces the previous one in f.merged.
func (f *readyList) add(to *index.Sorted, it index.Key) {
	if f.merged == nil {
		to.Add(it)
		return
	}
	first, found := f.firstWithPriority(it.Priority)
	to.Add(it)
	switch {
	case !found:
		f.merged.Add(it)
	case it.Before(first):
		f.merged.Remove(first)
		f.merged.Add(it)
	}
}

// remove deletes a task from f.withoutKey or f.firstPerLane, whichever from points to. If the task
// was f's next task at its priority, its successor replaces it in f.merged.
func (f *readyList) remove(from *index.Sorted, it index.Key) {
	if f.merged == nil {
		from.Remove(it)
		return
	}
	first, _ := f.firstWithPriority(it.Priority)
	from.Remove(it)
	if first != it {
		return
	}
	f.merged.Remove(it)
	if next, ok := f.firstWithPriority(it.Priority); ok {
		f.merged.Add(next)
	}
}

// firstTasks returns the next two tasks to start in p, whatever capabilities they need: one that
// may run concurrently with others, and one that must run alone.
func (p *readyPool) firstTasks(q *queueState) [2]index.Key {
	switch len(p.inUse) {
	case 0:
		return [2]index.Key{}
	case 1:
		return [2]index.Key{q.firstReady(&p.recent.shared), q.firstReady(&p.recent.exclusive)}
	default:
		return [2]index.Key{q.firstIn(&p.shared), q.firstIn(&p.exclusive)}
	}
}

// runnableClasses yields the groups of ready tasks that a session with the given capabilities can
// run, in no particular order. held specifies that the queue may start no new tasks. In that case
// it yields only the groups whose tasks belong to workflows that have already started.
func (s *classIndex) runnableClasses(a *Capabilities, held bool) iter.Seq[*classPool] {
	return func(yield func(*classPool) bool) {
		visit := func(c *classPool) bool {
			return c == nil || !a.Runs(c.class.Class) || (held && !c.class.continuesWork()) || yield(c)
		}
		if a != nil && a.hasFewerClassesThan(s) {
			for _, class := range a.classes {
				if !visit(s.findClass(readyClass{class, false})) || !visit(s.findClass(readyClass{class, true})) {
					return
				}
			}
			return
		}
		for _, c := range s.inUse { // order-free: callers take a sum or a minimum
			if !visit(c) {
				return
			}
		}
	}
}

// countEligible returns how many tasks a session with the given capabilities could start, as far as
// the limits per key allow. It omits tasks that must run alone. If held is set, it counts only the
// tasks of workflows that have already started.
func (s *classIndex) countEligible(a *Capabilities, held bool) (n int) {
	if a == nil && !held {
		return s.eligible
	}
	for c := range s.runnableClasses(a, held) {
		n += c.shared.eligible
	}
	return n
}

// countHeldTasks returns how many of the queue's tasks could start, but must wait because the queue
// is throttled for lack of space (see queue_starts.go).
func (m *Machine) countHeldTasks(q *queueState) int {
	if m.admission.startLimits.newTaskHoldReason(q) == NotHeld {
		return 0
	}
	n := q.unrestricted.countNewTasks()
	for _, p := range q.pools { // order-free: the sum
		n += p.countNewTasks()
	}
	return n
}

// countNewTasks returns how many ready tasks the limits per key allow to start, without the tasks
// of workflows that have already started.
func (s *classIndex) countNewTasks() (n int) {
	for _, c := range s.inUse {
		if !c.class.continuesWork() {
			n += c.shared.eligible + c.exclusive.eligible
		}
	}
	return n
}

// countNotRunnable returns how many ready tasks cannot run in a session with the given
// capabilities.
func (s *classIndex) countNotRunnable(a *Capabilities) (n int) {
	for _, c := range s.inUse {
		if !a.Runs(c.class.Class) {
			n += c.tasks
		}
	}
	return n
}

// hasFewerClassesThan reports whether the capabilities list some classes of tasks, but fewer than s
// has. Looking up each listed class is then faster than scanning s.
func (a *Capabilities) hasFewerClassesThan(s *classIndex) bool {
	return len(a.classes) > 0 && len(a.classes) < len(s.inUse)
}
