package fsm

import (
	"iter"
	"math"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/index"
)

// changesClass reports whether a transition from old to t does.
func changesClass(old, t *Task) bool { return old.HasSteps != t.HasSteps || old.HasBlobs != t.HasBlobs }

// classes are the ready tasks of a pool, by class. Most queues have one class. With more, the first
// task of each priority of each class is also in a merged list, so that a session that runs
// everything finds its next task in O(log n), however many classes there are.
type classes struct {
	inUse             []*classPool              // in no particular order
	byClass           map[readyClass]*classPool // the same; nil while there are few
	recent            *classPool                // the one that was used last; the only one if there is one
	emptied           []*classPool              // some that were dropped, to be used again
	shared, exclusive index.Sorted
	eligible          int // shared tasks that may start by the limits per key
}

// fewClasses is how many classes are searched without a map. In a short queue with several kinds, classes come and go
// with nearly every task.
const fewClasses = 8

// readyClass separates the ready tasks that not every session can run, or that a held queue starts while others wait.
type readyClass struct {
	Class
	child bool
}

// readyClassOf returns the class of a ready task. Classes affect the order within a key, so children from before level 6 stay in
// the class of other tasks.
func (m *Machine) readyClassOf(t *Task) readyClass {
	return readyClass{t.Class(), t.IsChild() && m.sinceLevel6(t.SubmittedAt)}
}

// continuesWork reports whether the tasks of the class belong to workflows that have begun.
func (c readyClass) continuesWork() bool { return c.Steps || c.child }

// classPool holds the ready tasks of one class. It is empty only while it is the only one.
type classPool struct {
	class             readyClass
	place             int // in classes.inUse
	tasks             int
	shared, exclusive readyList
}

// of returns the tasks of a class, and creates it if needed.
func (s *classes) of(class readyClass) *classPool {
	if c := s.recent; c != nil && c.class == class {
		return c
	}
	c := s.find(class)
	if c == nil {
		c = s.addClass(class)
	}
	s.recent = c
	return c
}

// find returns the tasks of a class, or nil.
func (s *classes) find(class readyClass) *classPool {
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

// addClass adds a class, in place of the only one if that is empty.
func (s *classes) addClass(class readyClass) *classPool {
	if len(s.inUse) == 1 {
		only := s.inUse[0]
		if only.tasks == 0 {
			only.class = class
			return only
		}
		only.merge(s)
	}
	var c *classPool
	if last := len(s.emptied) - 1; last >= 0 {
		c = s.emptied[last]
		s.emptied = s.emptied[:last]
	} else {
		c = &classPool{exclusive: readyList{alone: true}}
	}
	c.class = class
	c.place = len(s.inUse)
	s.inUse = append(s.inUse, c)
	if len(s.inUse) > 1 {
		c.merge(s)
	}
	switch {
	case s.byClass != nil:
		s.byClass[class] = c
	case len(s.inUse) > fewClasses:
		s.byClass = make(map[readyClass]*classPool)
		for _, c := range s.inUse {
			s.byClass[c.class] = c
		}
	}
	return c
}

// countTask notes that a task was added to the class that was used last, or removed from it.
func (p *pool) countTask(n int) {
	p.tasks += n
	p.recent.tasks += n
}

// merge makes the first tasks of a class part of the merged lists.
func (c *classPool) merge(s *classes) {
	c.shared.merge(&s.shared)
	c.exclusive.merge(&s.exclusive)
}

// dropEmptyClass drops the class that was used last if it is empty, unless it is the only one.
func (s *classes) dropEmptyClass() {
	c := s.recent
	if c == nil || c.tasks > 0 || len(s.inUse) == 1 {
		return
	}
	last := s.inUse[len(s.inUse)-1]
	last.place = c.place
	s.inUse[c.place] = last
	s.inUse = slices.Delete(s.inUse, len(s.inUse)-1, len(s.inUse))
	delete(s.byClass, c.class)
	c.shared.merged, c.exclusive.merged = nil, nil
	if len(s.emptied) < fewClasses/2 {
		s.emptied = append(s.emptied, c)
	}
	s.recent = s.inUse[0]
	if len(s.inUse) == 1 {
		s.byClass = nil
		s.recent.shared.unmerge()
		s.recent.exclusive.unmerge()
	}
}

// mergeAll makes the first tasks of all classes part of the merged lists, if there are several.
func (s *classes) mergeAll() {
	if len(s.inUse) > 1 {
		for _, c := range s.inUse { // order-free: the lists are sorted
			c.merge(s)
		}
	}
}

// unmergeAll is the inverse of mergeAll.
func (s *classes) unmergeAll() {
	if len(s.inUse) > 1 {
		for _, c := range s.inUse { // order-free: the lists are sorted
			c.shared.unmerge()
			c.exclusive.unmerge()
		}
	}
}

// merge adds the first task of each priority to a merged list, and keeps it up to date.
func (f *readyList) merge(into *index.Sorted) {
	f.merged = into
	for it := range f.firsts {
		into.Add(it)
	}
}

func (f *readyList) unmerge() {
	for it := range f.firsts {
		f.merged.Remove(it)
	}
	f.merged = nil
}

// firsts yields the first task of each priority.
func (f *readyList) firsts(yield func(index.Key) bool) {
	if f.plain.Len()+f.firstPerLane.Len() == 0 {
		return
	}
	next := index.Key{Priority: math.MaxInt32, At: math.MinInt64}
	for {
		a, some := f.plain.Next(next)
		b, more := f.firstPerLane.Next(next)
		if more && (!some || b.Before(a)) {
			a, some = b, true
		}
		if !some || !yield(a) || a.Priority == math.MinInt32 {
			return
		}
		next.Priority = a.Priority - 1
	}
}

// firstOf returns the first task with that priority.
func (f *readyList) firstOf(priority int32) (index.Key, bool) {
	a, some := f.plain.FirstWithPriority(priority)
	b, more := f.firstPerLane.FirstWithPriority(priority)
	if more && (!some || b.Before(a)) {
		return b, true
	}
	return a, some
}

// add adds a task to one of the two lists of f.
func (f *readyList) add(to *index.Sorted, it index.Key) {
	if f.merged == nil {
		to.Add(it)
		return
	}
	first, some := f.firstOf(it.Priority)
	to.Add(it)
	switch {
	case !some:
		f.merged.Add(it)
	case it.Before(first):
		f.merged.Remove(first)
		f.merged.Add(it)
	}
}

// remove removes a task from one of the two lists of f.
func (f *readyList) remove(from *index.Sorted, it index.Key) {
	if f.merged == nil {
		from.Remove(it)
		return
	}
	first, _ := f.firstOf(it.Priority)
	from.Remove(it)
	if first != it {
		return
	}
	f.merged.Remove(it)
	if next, ok := f.firstOf(it.Priority); ok {
		f.merged.Add(next)
	}
}

// firstOfAll returns the first shared and the first exclusive task of the pool.
func (p *pool) firstOfAll(q *queueState) [2]index.Key {
	switch len(p.inUse) {
	case 0:
		return [2]index.Key{}
	case 1:
		return [2]index.Key{q.first(&p.recent.shared), q.first(&p.recent.exclusive)}
	default:
		return [2]index.Key{q.firstIn(&p.shared), q.firstIn(&p.exclusive)}
	}
}

// runnable yields the classes that a runs, in no particular order. With held, it leaves out those of new tasks.
func (s *classes) runnable(a *Capabilities, held bool) iter.Seq[*classPool] {
	return func(yield func(*classPool) bool) {
		visit := func(c *classPool) bool {
			return c == nil || !a.Runs(c.class.Class) || (held && !c.class.continuesWork()) || yield(c)
		}
		if a != nil && a.fewerThan(s) {
			for _, class := range a.classes {
				if !visit(s.find(readyClass{class, false})) || !visit(s.find(readyClass{class, true})) {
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

// eligibleFor returns how many tasks can be run that may run beside others. held is as for runnable.
func (s *classes) eligibleFor(a *Capabilities, held bool) (n int) {
	if a == nil && !held {
		return s.eligible
	}
	for c := range s.runnable(a, held) {
		n += c.shared.n
	}
	return n
}

// heldTasks returns how many of the queue's eligible tasks wait because it lacks room.
func (m *Machine) heldTasks(q *queueState) int {
	if m.admission.starts.holdsNew(q) == NotHeld {
		return 0
	}
	n := q.unrestricted.newTasks()
	for _, p := range q.pools { // order-free: the sum
		n += p.newTasks()
	}
	return n
}

// newTasks returns how many eligible tasks do not continue a workflow.
func (s *classes) newTasks() (n int) {
	for _, c := range s.inUse {
		if !c.class.continuesWork() {
			n += c.shared.n + c.exclusive.n
		}
	}
	return n
}

// notRunnable returns how many ready tasks are of classes that a does not run.
func (s *classes) notRunnable(a *Capabilities) (n int) {
	for _, c := range s.inUse {
		if !a.Runs(c.class.Class) {
			n += c.tasks
		}
	}
	return n
}

// fewerThan reports whether it is quicker to look up the classes of a than to look at all of s.
func (a *Capabilities) fewerThan(s *classes) bool {
	return len(a.classes) > 0 && len(a.classes) < len(s.inUse)
}
