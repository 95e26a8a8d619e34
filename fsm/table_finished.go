package fsm

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// Succeeded tasks are most of what a table holds, and hardly anybody asks for them again. A queue
// packs them in groups, in the order in which they have ended: what tasks of a group have in common
// is stored once, and the rest as bytes without pointers. Retention removes them in that order,
// too, so a group's memory is free soon after its first task has gone.

const (
	// groupBytes is the size of a full group. Go's allocator wastes none of it.
	groupBytes = 8 << 10
	// maxGroupTasks is how many tasks a group has at most: the index of one takes a byte.
	maxGroupTasks = 1 << 8
	// minGroupTasks is how many must be packed together to be worth it.
	minGroupTasks = 4
	// maxFinishedBytes is the size up to which a task is packed: a larger one gains little.
	maxFinishedBytes = 2 << 10
	// finishedOverhead is about what a packed task takes beside its payload, result and request id.
	finishedOverhead = 32
	// finishedNumbers is how many numbers of varying length a packed task begins with.
	finishedNumbers = 8
	// finishedHead is the least that a packed task begins with.
	finishedHead = 1 + finishedNumbers + 2*8
	// keptBriefly is how long a record must be kept for packing to be worth it. A queue that ends so
	// many tasks that retention removes them sooner takes little memory and needs its speed.
	keptBriefly = 5 * Second
	// paceTasks is how many tasks a queue must end to know how fast it does so.
	paceTasks = 4096
	// maxUnpackedLists is how many lists of tasks to pack a queue has.
	maxUnpackedLists = 8
)

// finishedGroup holds succeeded tasks of one queue. It never changes, but for kept. Local snapshots have
// the bytes of tasks: another format of them needs another version of local snapshots.
type finishedGroup struct {
	common []finishedCommon
	extras []*TaskExtras // by task; nil: none has any
	tasks  []byte        // behind them, from the end on, 2 bytes for each: where it starts
	n      int
	at     int64  // when the first one was submitted
	fence  uint64 // of the first one

	kept *keptGroup // on disk; only Snapshot.WriteLocal and ForgetKept may look at it, one at a time
}

// finishedCommon is what many tasks of a group have in common.
type finishedCommon struct {
	options      *Options
	worker, boot string
	resultType   string
}

// finishedSize is about what t takes in a group; 0: it is not packed. That is so unless it succeeded
// in its first attempt. The targets of a broadcast share its payload.
func (t *Task) finishedSize() int {
	if t.State != Succeeded || t.target() != nil || t.Generation != 1 || t.Attempts != 1 || t.Failures|t.Crashes|t.SoloCrashes != 0 ||
		len(t.Ended) != 1 || t.Attempt != &noAttempt && *t.Attempt != noAttempt || len(t.Error)+len(t.Reason) > 0 {
		return 0
	}
	if e := &t.Ended[0]; e.Cause != CauseCompleted || e.Verb != VerbComplete || e.At != t.FinishedAt || e.Error != "" {
		return 0
	}
	n := finishedOverhead + len(t.Payload) + len(t.Result) + len(t.RequestID)
	if n > maxFinishedBytes {
		return 0
	}
	return n
}

// groupWriter makes one group after the other in the same memory.
type groupWriter struct {
	finishedGroup
	ids    [maxGroupTasks]uint64
	starts [maxGroupTasks]uint16
}

func (g *groupWriter) reset() {
	clear(g.common)
	if g.tasks == nil {
		g.tasks = make([]byte, 0, groupBytes)
	}
	g.finishedGroup = finishedGroup{common: g.common[:0], tasks: g.tasks[:0]}
}

// add adds a task, unless the group is full.
func (g *groupWriter) add(t *Task) bool {
	least := finishedHead + len(t.RequestID) + len(t.Result) + len(t.Payload)
	if g.n == maxGroupTasks || len(g.tasks)+least+2*(g.n+1) > groupBytes {
		return false
	}
	e, known := &t.Ended[0], len(g.common)
	if g.n == 0 {
		g.at, g.fence = t.SubmittedAt, e.Fence
	}
	b := append(g.tasks, g.indexOf(finishedCommon{t.Options, e.Worker, e.Boot, t.ResultContentType}))
	for _, v := range [finishedNumbers]int64{
		t.SubmittedAt - g.at, t.EligibleAt - t.SubmittedAt, e.StartedAt - t.EligibleAt, t.FinishedAt - e.StartedAt,
		int64(e.Fence - g.fence), t.ExpiresAt, int64(len(t.RequestID)), int64(len(t.Result)),
	} {
		b = binary.AppendVarint(b, v)
	}
	b = binary.LittleEndian.AppendUint64(b, e.Digest)
	b = binary.LittleEndian.AppendUint64(b, uint64(t.submittedHash))
	b = append(append(append(b, t.RequestID...), t.Result...), t.Payload...)
	if len(b)+2*(g.n+1) > groupBytes {
		g.common = g.common[:known]
		return false
	}
	if t.Extras != nil && g.extras == nil {
		g.extras = make([]*TaskExtras, g.n, maxGroupTasks)
	}
	if g.extras != nil {
		g.extras = append(g.extras, t.Extras)
	}
	g.starts[g.n], g.ids[g.n] = uint16(len(g.tasks)), t.ID
	g.tasks = b
	g.n++
	return true
}

// indexOf returns the index of what a task has in common with others.
func (g *groupWriter) indexOf(c finishedCommon) byte {
	for i := range g.common {
		if g.common[i] == c {
			return byte(i)
		}
	}
	g.common = append(g.common, c)
	return byte(len(g.common) - 1)
}

// group returns the finished group.
func (g *groupWriter) group() *finishedGroup {
	for _, start := range slices.Backward(g.starts[:g.n]) {
		g.tasks = binary.LittleEndian.AppendUint16(g.tasks, start)
	}
	group := g.finishedGroup
	group.common, group.extras = slices.Clone(g.common), slices.Clone(g.extras)
	if free := cap(g.tasks) - len(g.tasks); free > groupBytes/16 {
		group.tasks = bytes.Clone(g.tasks)
	} else {
		g.tasks = nil // they are the group's now
	}
	return &group
}

// taskBuffer is where a packed task is read to, if nobody keeps it.
type taskBuffer struct {
	Task
	ended  [1]EndedAttempt
	result ResultFields

	spilled spilledPage // that its payload is a part of
}

// frozenBuffer returns one for a snapshot.
func frozenBuffer() *taskBuffer { return &taskBuffer{spilled: spilledPage{frozen: true}} }

// read returns the task with this index and id. It is written to into, or to new memory if that is
// nil. Its payload and result are a part of the group.
func (g *finishedGroup) read(at int, id uint64, into *taskBuffer) *Task {
	if into != nil {
		into.Task = Task{}
		g.write(at, id, &into.Task, &into.ended, &into.result)
		return &into.Task
	}
	c := &struct {
		Task
		ended [1]EndedAttempt
	}{}
	g.write(at, id, &c.Task, &c.ended, nil)
	return &c.Task
}

// write sets t, which is empty, and what it points to.
func (g *finishedGroup) write(at int, id uint64, t *Task, ended *[1]EndedAttempt, result *ResultFields) {
	b := g.tasks[g.start(at):g.start(at+1)]
	common := &g.common[b[0]]
	b = b[1:]
	var numbers [finishedNumbers]int64
	for i := range numbers {
		v, n := binary.Varint(b)
		numbers[i], b = v, b[n:]
	}
	submitted := g.at + numbers[0]
	eligible := submitted + numbers[1]
	started := eligible + numbers[2]
	finished := started + numbers[3]
	e := &ended[0]
	e.Fence, e.Worker, e.Boot, e.Cause, e.Verb = g.fence+uint64(numbers[4]), common.worker, common.boot, CauseCompleted, VerbComplete
	e.Digest, e.At, e.StartedAt = binary.LittleEndian.Uint64(b), finished, started
	t.ID, t.Generation, t.State, t.Attempts = id, 1, Succeeded, 1
	t.Options, t.Attempt, t.ResultFields = common.options, &noAttempt, &noResultFields
	t.SubmittedAt, t.EligibleAt, t.ExpiresAt, t.FinishedAt = submitted, eligible, numbers[5], finished
	t.Ended, t.submittedHash = ended[:], hash(binary.LittleEndian.Uint64(b[8:]))
	b = b[16:]
	if g.extras != nil {
		t.Extras = g.extras[at]
	}
	if n := numbers[6]; n > 0 {
		t.RequestID, b = string(b[:n]), b[n:]
	}
	if n := numbers[7]; n > 0 || common.resultType != "" {
		if result == nil {
			result = new(ResultFields)
		}
		*result = ResultFields{Result: b[:n:n], ResultContentType: common.resultType}
		t.ResultFields, b = result, b[n:]
	}
	if len(b) > 0 {
		t.Payload, t.sharesPayload = b[:len(b):len(b)], true
	}
}

// start returns where the task with this index begins, and the one before it ends.
func (g *finishedGroup) start(at int) int {
	if at == g.n {
		return len(g.tasks) - 2*g.n
	}
	return int(binary.LittleEndian.Uint16(g.tasks[len(g.tasks)-2*(at+1):]))
}

// unpackedTasks are tasks of a queue that will be packed together: retention keeps them equally
// long.
type unpackedTasks struct {
	retain int64
	ids    []uint64
	bytes  int
}

// packFinished packs a task that has succeeded, once there are enough to fill a group.
func (m *Machine) packFinished(q *queueState, t *Task) {
	if q.keepsBriefly(t.FinishedAt) || t.Retain < keptBriefly {
		return
	}
	size := t.finishedSize()
	if size == 0 {
		return
	}
	l := q.unpackedOf(t.Retain)
	l.ids = append(l.ids, t.ID)
	if l.bytes += size; l.bytes < groupBytes && len(l.ids) < maxGroupTasks {
		return
	}
	l.ids = l.ids[:copy(l.ids, m.tasks.packGroup(l.ids))]
	l.bytes = len(l.ids) * size
}

// keepsBriefly counts a task that has succeeded at a time, and reports whether the queue ends so
// many that its retain_count removes them soon. It does not use the table's clock: that stands still
// while a snapshot is restored.
func (q *queueState) keepsBriefly(at int64) bool {
	if q.pace.tasks++; q.pace.tasks > paceTasks {
		kept := min(max(firstSet(nil, q.rec.settings.RetainCount, DefaultRetainCount), 1), DefaultRetainAll)
		took := at - q.pace.since
		q.pace = pace{since: at, brief: took >= 0 && took < keptBriefly*paceTasks/int64(kept)}
	}
	return q.pace.brief
}

// pace is how fast a queue ends tasks.
type pace struct {
	tasks int   // that have succeeded
	since int64 // since then
	brief bool  // what that meant for the last paceTasks
}

// unpackedOf returns the list of the tasks that are kept so long. There are few lists. Where tasks
// differ more, those of the oldest list are left as they are.
func (q *queueState) unpackedOf(retain int64) *unpackedTasks {
	for i := range q.unpacked {
		if q.unpacked[i].retain == retain {
			return &q.unpacked[i]
		}
	}
	if len(q.unpacked) == maxUnpackedLists {
		q.unpacked = slices.Delete(q.unpacked, 0, 1)
	}
	q.unpacked = append(q.unpacked, unpackedTasks{retain: retain})
	return &q.unpacked[len(q.unpacked)-1]
}

// packGroup packs the first of these tasks as a group, and returns the ids of those that are still
// to be packed.
func (t *taskTable) packGroup(ids []uint64) []uint64 {
	if t.writer == nil {
		t.writer = new(groupWriter)
	}
	g := t.writer
	g.reset()
	next := 0
	for ; next < len(ids); next++ {
		task := t.unpacked(ids[next])
		if task != nil && task.finishedSize() > 0 && !g.add(task) {
			break
		}
	}
	if g.n < minGroupTasks {
		if next < len(ids) { // they fill a group: more tasks will not make it worth it
			return ids[next:]
		}
		return g.ids[:g.n]
	}
	group := g.group()
	for at, id := range g.ids[:g.n] {
		i, _ := t.find(id >> idBits)
		c, p := t.ownPage(i, id)
		p.tasks[id%pageTasks] = nil
		f := t.ownFinished(c, pageOf(id))
		f.groups[id%pageTasks], f.at[id%pageTasks] = group, uint8(at)
		c.dropEmptyPage(pageOf(id))
	}
	return ids[next:]
}

// unpacked returns a task that is not packed, or nil.
func (t *taskTable) unpacked(id uint64) *Task {
	if i, ok := t.find(id >> idBits); ok {
		if p := t.tables[i].pages[pageOf(id)]; p != nil {
			return p.tasks[id%pageTasks]
		}
	}
	return nil
}

// ownFinished returns the finishedPage of a page of c, for changes by t.
func (t *taskTable) ownFinished(c *pageTable, page int) *finishedPage {
	at := &c.finished[page]
	switch {
	case *at == nil:
		*at = &finishedPage{owner: t.owner}
	case (*at).owner != t.owner:
		f := **at
		f.owner = t.owner
		*at = &f
	}
	return *at
}

// leaveGroup makes a task no longer part of a group, and reports whether it was part of one.
func (t *taskTable) leaveGroup(c *pageTable, id uint64) bool {
	f := c.finished[pageOf(id)]
	if f == nil || f.groups[id%pageTasks] == nil {
		return false
	}
	f = t.ownFinished(c, pageOf(id))
	f.groups[id%pageTasks] = nil
	if f.groups == [pageTasks]*finishedGroup{} {
		c.finished[pageOf(id)] = nil
	}
	return true
}
