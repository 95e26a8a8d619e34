package fsm

import (
	"bytes"
	"cmp"
	"slices"
)

// taskTable holds the tasks by id: 16 tasks with neighbouring ids in a page, 16 pages in a page
// table. Ids are dense, so a page table's index can usually be computed from its number. Copies
// share all that neither of them has changed since. Tasks that will wait for long are packed
// (table_packed.go), and so are those that have succeeded (table_finished.go).
//
// It replaced btree.Map, whose nodes still share an array after one is split in two: after a
// snapshot, the left node kept what the right one had replaced, for 300,000 tasks in a million.
type taskTable struct {
	tables []numberedTable // by number; none is empty
	n      int
	owner  *owner
	writer *groupWriter // of packGroup; nil until it is used
}

// numberedTable is a page table with its number: the part of its tasks' ids above idBits.
type numberedTable struct {
	number uint64
	*pageTable
}

const (
	pageTasks  = 1 << 4
	tablePages = 1 << 4
	idBits     = 8 // low bits of an id: its index in a page table
	tableTasks = 1 << idBits
)

// owner identifies the table that may change a page table or page.
type owner struct{ _ byte }

type pageTable struct {
	owner    *owner
	pages    [tablePages]*page         // nil: all tasks are packed, or there are none
	packed   [tablePages]*packedPages  // by page; nil: no task that waits is packed
	finished [tablePages]*finishedPage // by page; nil: no task that has ended is packed
}

type page struct {
	owner  *owner
	packed uint16 // bits of the tasks that are packed
	tasks  [pageTasks]*Task
}

// finishedPage says where the tasks of a page are that have ended and are packed.
type finishedPage struct {
	owner  *owner
	at     [pageTasks]uint8          // their indexes in
	groups [pageTasks]*finishedGroup // nil: not packed
}

// Copy returns a table with the same tasks. Later changes of one do not affect the other.
func (t *taskTable) Copy() *taskTable {
	t.owner = new(owner)
	return &taskTable{tables: slices.Clone(t.tables), n: t.n, owner: new(owner)}
}

func (t *taskTable) Len() int { return t.n }

// find returns the index of the page table with this number, or where to insert it.
func (t *taskTable) find(number uint64) (i int, ok bool) {
	if last := len(t.tables) - 1; last >= 0 {
		if back := t.tables[last].number - number; back <= uint64(last) && t.tables[last-int(back)].number == number {
			return last - int(back), true
		}
	}
	return slices.BinarySearchFunc(t.tables, number, func(c numberedTable, number uint64) int { return cmp.Compare(c.number, number) })
}

// Get returns the task with this id.
func (t *taskTable) Get(id uint64) (task *Task, ok bool) {
	task = t.read(id, nil)
	return task, task != nil
}

// read returns the task with this id, or nil. A packed task is written to into, or to a new Task
// if that is nil.
func (t *taskTable) read(id uint64, into *taskBuffer) *Task {
	i, ok := t.find(id >> idBits)
	if !ok {
		return nil
	}
	return t.tables[i].task(pageOf(id), int(id%pageTasks), into)
}

// options returns the options of a task that has not ended.
func (t *taskTable) options(id uint64) *Options {
	i, _ := t.find(id >> idBits)
	c, at := &t.tables[i], int(id%pageTasks)
	if p := c.pages[pageOf(id)]; p != nil && p.packed>>at&1 == 0 {
		return p.tasks[at].Options
	}
	return c.packed[pageOf(id)].Options
}

// eligibleAt returns since when a task waits that has not ended.
func (t *taskTable) eligibleAt(id uint64) int64 {
	i, _ := t.find(id >> idBits)
	c, at := &t.tables[i], int(id%pageTasks)
	if p := c.pages[pageOf(id)]; p != nil && p.packed>>at&1 == 0 {
		return p.tasks[at].EligibleAt
	}
	packed := c.packed[pageOf(id)]
	at += pageOf(id) * pageTasks
	if packed.spilled != nil {
		return packed.spilledAt(at)
	}
	return packed.submittedAt[at]
}

// pageOf returns the index of an id's page in its page table.
func pageOf(id uint64) int { return int(id / pageTasks % tablePages) }

// task is taskTable.read by page and index in the page.
func (c *numberedTable) task(page, at int, into *taskBuffer) *Task {
	p := c.pages[page]
	if p != nil && p.tasks[at] != nil {
		return p.tasks[at]
	}
	if f := c.finished[page]; f != nil && f.groups[at] != nil {
		return f.groups[at].read(int(f.at[at]), c.id(page, at), into)
	}
	packed := c.packed[page]
	if packed == nil || p != nil && p.packed>>at&1 == 0 {
		return nil
	}
	if into == nil {
		t := new(Task)
		packed.write(t, page*pageTasks+at, nil)
		return t
	}
	packed.write(&into.Task, page*pageTasks+at, &into.spilled)
	return &into.Task
}

// tasks returns how many tasks a page can have: none if it does not exist.
func (c *pageTable) tasks(page int) int {
	if c.pages[page] == nil && c.packed[page] == nil && c.finished[page] == nil {
		return 0
	}
	return pageTasks
}

// own returns the i-th page table for changes by t.
func (t *taskTable) own(i int) *pageTable {
	at := &t.tables[i].pageTable
	if (*at).owner != t.owner {
		c := **at
		c.owner = t.owner
		*at = &c
	}
	return *at
}

// ownPage returns the i-th page table, and its page for this id, for changes by t.
func (t *taskTable) ownPage(i int, id uint64) (*pageTable, *page) {
	c := t.own(i)
	at := &c.pages[pageOf(id)]
	switch {
	case *at == nil:
		*at = &page{owner: t.owner}
		if c.packed[pageOf(id)] != nil {
			(*at).packed = 1<<pageTasks - 1
		}
	case (*at).owner != t.owner:
		*at = &page{t.owner, (*at).packed, (*at).tasks}
	}
	return c, *at
}

// unpack marks the task with this id as no longer packed, and returns where it was packed; nil: it
// was not. With the last task of a page its reference to the packed pages goes.
func (c *pageTable) unpack(p *page, id uint64) *packedPages {
	bit := uint16(1) << (id % pageTasks)
	if p.packed&bit == 0 {
		return nil
	}
	packed := c.packed[pageOf(id)]
	if p.packed &^= bit; p.packed == 0 {
		c.packed[pageOf(id)] = nil
	}
	return packed
}

// Set stores a task under its id, in place of the one that is there.
func (t *taskTable) Set(id uint64, task *Task) {
	i, ok := t.find(id >> idBits)
	if !ok {
		t.insert(i, id>>idBits)
	}
	c, p := t.ownPage(i, id)
	packed, at := c.unpack(p, id), &p.tasks[id%pageTasks]
	finished := *at == nil && t.leaveGroup(c, id)
	if packed == nil && *at == nil && !finished {
		t.n++
	}
	if task.sharesPayload && (finished || packed != nil && (packed.spilled != nil || len(packed.payloads) > maxSharedPayloads) || task.keepsPayloadLong(*at)) {
		task.Payload, task.sharesPayload = bytes.Clone(task.Payload), false
	}
	*at = task
}

// insert inserts an empty page table, which must get a task.
func (t *taskTable) insert(i int, number uint64) {
	t.tables = slices.Insert(t.tables, i, numberedTable{number, &pageTable{owner: t.owner}})
}

// Delete removes a task, which must exist.
func (t *taskTable) Delete(id uint64) {
	i, _ := t.find(id >> idBits)
	t.n--
	if c := t.own(i); !t.leaveGroup(c, id) {
		_, p := t.ownPage(i, id)
		c.unpack(p, id)
		p.tasks[id%pageTasks] = nil
		c.dropEmptyPage(pageOf(id))
	}
	t.dropEmptyTable(i, pageOf(id))
}

// dropEmptyPage removes a page of which all tasks are packed in groups or gone.
func (c *pageTable) dropEmptyPage(page int) {
	if p := c.pages[page]; p.packed == 0 && p.tasks == [pageTasks]*Task{} {
		c.pages[page] = nil
	}
}

// dropEmptyTable removes the i-th page table if it has no tasks. Those of one page have changed.
func (t *taskTable) dropEmptyTable(i, changed int) {
	c := t.tables[i]
	if c.tasks(changed) > 0 || c.pages != [tablePages]*page{} || c.packed != [tablePages]*packedPages{} || c.finished != [tablePages]*finishedPage{} {
		return
	}
	if i < len(t.tables)/2 { // the oldest go first, as a rule
		copy(t.tables[1:], t.tables[:i])
		t.tables[0] = numberedTable{}
		t.tables = t.tables[1:]
	} else {
		t.tables = slices.Delete(t.tables, i, i+1)
	}
}

// Scan calls f with each task, by id, until it returns false. The record of a packed task is valid
// only until f returns. It is for snapshots.
func (t *taskTable) Scan(f func(id uint64, task *Task) bool) { t.ascend(0, frozenBuffer(), f) }

// Ascend calls f with each task from an id on until it returns false.
func (t *taskTable) Ascend(from uint64, f func(id uint64, task *Task) bool) { t.ascend(from, nil, f) }

func (t *taskTable) ascend(from uint64, into *taskBuffer, f func(id uint64, task *Task) bool) {
	i, _ := t.find(from >> idBits)
	for _, c := range t.tables[i:] {
		for j := range c.pages {
			for k := range c.tasks(j) {
				id := c.id(j, k)
				if id < from {
					continue
				}
				if task := c.task(j, k, into); task != nil && !f(id, task) {
					return
				}
			}
		}
	}
}

// Descend is Ascend down from an id.
func (t *taskTable) Descend(from uint64, f func(id uint64, task *Task) bool) {
	i, ok := t.find(from >> idBits)
	if ok {
		i++
	}
	for _, c := range slices.Backward(t.tables[:i]) {
		for j := range slices.Backward(c.pages[:]) {
			for k := c.tasks(j) - 1; k >= 0; k-- {
				id := c.id(j, k)
				if id > from {
					continue
				}
				if task := c.task(j, k, nil); task != nil && !f(id, task) {
					return
				}
			}
		}
	}
}

// id returns the id of a task by page and index in the page.
func (c *numberedTable) id(page, task int) uint64 {
	return c.number<<idBits | uint64(page*pageTasks+task)
}
