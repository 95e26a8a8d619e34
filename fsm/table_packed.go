package fsm

import "io"

// Tasks deep in a long queue wait for minutes. As records they are most of the objects in a
// master's memory, and Go's garbage collector visits each of them again and again. So where a
// queue is long, the tasks of whole pages are packed: stored as bytes without pointers, until one
// of them changes.

const (
	// packAfter is the number of ready tasks in a queue from which on new ones are packed: except
	// for urgent ones, they will not start soon.
	packAfter = 256 * tableTasks
	// spillAfter takes its place in a queue that alone has more bytes of payloads than stay in memory.
	spillAfter = 16 * tableTasks
	// maxPackedBytes limits the payloads of one packedPages. Large payloads need no packing: there
	// are few of them per byte.
	maxPackedBytes = 1 << 20
	// maxSharedPayloads is the size up to which payloads are not copied when their tasks start.
	// They all stay in memory as long as one task uses its own: a task that runs for long may keep
	// this much.
	maxSharedPayloads = 64 << 10
	// quickRun is the longest run after which a succeeded task still leaves its payload there.
	quickRun = 10 * Second
	// minPackedPages is how many pages must be packed together to be worth it: a packedPages takes
	// 5 KiB beside the payloads.
	minPackedPages = 4
)

// packedPages holds the tasks of several pages of one page table. They have the same options, so
// they usually start and end one after the other, and the memory is soon free. It never changes.
type packedPages struct {
	*Options
	first        uint64 // the id of the page table's first task
	*packedTasks        // nil: they are on disk (table_spill.go)
	payloads     []byte
	offset       uint32      // of payloads among those that packedTasks counts
	spilled      io.ReaderAt // nil: they are in memory
	by           *Spill      // that has put them there
	size         uint32      // of the payloads there

	pageSums [tablePages]uint32 // CRC32C of each page's part of the tail there
}

// packedTasks is what each task has of its own. It has no pointers.
type packedTasks struct {
	starts      [tableTasks + 1]uint32 // offsets of the payloads; each ends where the next one starts
	submittedAt [tableTasks]int64      // when each was submitted, and eligible
	hashes      [tableTasks]hash
}

// pack packs those pages of a page table that can be packed. shouldPack says for which options
// that is worth it. Unless spill is nil, the payloads go there.
func (t *taskTable) pack(number uint64, shouldPack func(*Options) bool, spill *Spill) {
	i, ok := t.find(number)
	if !ok {
		return
	}
	most := maxPackedBytes
	if spill != nil {
		most = maxSpilledBytes
	}
	kinds := make(map[*Options][]int) // the pages that can be packed
	sizes := make(map[*Options]int)
	for j, p := range t.tables[i].pages {
		if n, ok := p.packable(shouldPack); ok && sizes[p.tasks[0].Options]+n <= most {
			o := p.tasks[0].Options
			kinds[o] = append(kinds[o], j)
			sizes[o] += n
		}
	}
	for o, pages := range kinds { // order-free: each by itself
		if len(pages) < minPackedPages {
			continue
		}
		c := t.own(i)
		packed := &packedPages{Options: o, first: number << idBits, packedTasks: new(packedTasks)}
		if spill == nil {
			packed.payloads = make([]byte, 0, sizes[o])
		} else {
			packed.payloads = spill.buffer[:0]
		}
		for _, j := range pages {
			packed.add(j*pageTasks, c.pages[j])
		}
		if spill != nil && !spill.keep(packed) {
			continue
		}
		for _, j := range pages {
			c.pages[j], c.packed[j] = nil, packed
		}
	}
}

// packable returns the size of a page's payloads, and whether it can be packed: all its tasks have
// the same options, are ready, and are unchanged since their submit.
func (p *page) packable(shouldPack func(*Options) bool) (size int, ok bool) {
	if p == nil || p.tasks[0] == nil || !shouldPack(p.tasks[0].Options) {
		return 0, false
	}
	for _, t := range p.tasks {
		if t == nil || t.Options != p.tasks[0].Options || !t.asSubmitted() {
			return 0, false
		}
		size += len(t.Payload)
	}
	return size, true
}

// asSubmitted reports whether t is ready and has nothing but its options, its payload and the time
// of its submit.
func (t *Task) asSubmitted() bool {
	return t.State == Ready && t.Generation == 1 && t.Extras == nil && t.RequestID == "" &&
		t.Attempts|t.Failures|t.Crashes|t.SoloCrashes == 0 && len(t.Ended) == 0 && *t.Attempt == noAttempt && t.noResult() &&
		t.EligibleAt == t.SubmittedAt && t.SubmittedAt != 0 && t.ExpiresAt == 0
}

// continues reports whether t has the id after last and differs from it only in payload and time
// of submission.
func (t *Task) continues(last *Task) bool {
	return t.ID == last.ID+1 && last.asSubmitted() && t.asSubmitted() && (t.Options == last.Options || *t.Options == *last.Options)
}

// add adds a page at this index.
func (packed *packedPages) add(at int, p *page) {
	packed.starts[at] = uint32(len(packed.payloads))
	for _, t := range p.tasks {
		packed.payloads = append(packed.payloads, t.Payload...)
		packed.submittedAt[at], packed.hashes[at] = t.SubmittedAt, t.submittedHash
		at++
		packed.starts[at] = uint32(len(packed.payloads))
	}
}

// write sets t to the task at this index. Its payload is a part of the packed payloads, or of
// what the buffer has read of the spilled ones; without a buffer it is the task's own.
func (packed *packedPages) write(t *Task, at int, buffer *spilledPage) {
	switch {
	case packed.spilled == nil:
		packed.describe(t, at, packed.packedTasks)
		if from, to := packed.starts[at]-packed.offset, packed.starts[at+1]-packed.offset; from < to {
			t.Payload, t.sharesPayload = packed.payloads[from:to:to], true
		}
	case buffer == nil:
		packed.by.mustRead(packed.readSpilled(t, at))
	default:
		buffer.open(packed)
		packed.describe(t, at, &buffer.tasks.packedTasks)
		t.Payload = buffer.payload(at)
		t.sharesPayload = t.Payload != nil
	}
}

// describe sets t to the task at this index, without its payload.
func (packed *packedPages) describe(t *Task, at int, of *packedTasks) {
	packed.describeBy(t, at, of.submittedAt[at], of.hashes[at])
}

func (packed *packedPages) describeBy(t *Task, at int, submittedAt int64, submitted hash) {
	*t = Task{
		ID: packed.first + uint64(at), Generation: 1, State: Ready,
		Options: packed.Options, Attempt: &noAttempt, ResultFields: &noResultFields,
		SubmittedAt: submittedAt, EligibleAt: submittedAt, submittedHash: submitted,
	}
}

// keepsPayloadLong reports whether t, which replaces old, may stay for longer than the tasks
// packed with it. That is so unless it runs, or has succeeded quickly.
func (t *Task) keepsPayloadLong(old *Task) bool {
	return t.State != Running && (t.State != Succeeded || t.FinishedAt-old.StartedAt > quickRun)
}
