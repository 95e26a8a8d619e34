package fsm

import (
	"encoding/binary"
	"fmt"
	"io"
	"math/bits"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// localLoader loads the records that only local snapshots have. Payloads that they name are not read.
type localLoader struct {
	groups []storedGroup
	cached []int // indexes of the groups that are loaded, if the table is not wanted
	buffer taskBuffer
	zeros  []byte // stand for payloads that are not read: indexes need their length
}

// cachedGroups is how many groups are in memory while a snapshot is made whole: as many as the tasks of
// one page table can be in.
const cachedGroups = tableTasks

// storedGroup is a group that the next records may name.
type storedGroup struct {
	kept   *keptGroup // nil: it was not kept, and has these bytes
	bytes  []byte
	loaded loadedGroup // empty: it has to be read
}

// loadedGroup is a group with the queue of its tasks.
type loadedGroup struct {
	*finishedGroup
	queue *queueState
}

// open opens a piece, and reads b at an offset.
func (l *loader) open(name, b []byte, at int64) (io.ReaderAt, error) {
	piece, err := l.m.spill.Open(name)
	if err == nil {
		err = readAll(piece, b, at)
	}
	if err != nil {
		return nil, fmt.Errorf("a file of the snapshot: %w: %w", ErrCorrupt, err)
	}
	return piece, nil
}

// spilled loads tasks that wait on disk.
func (l *localLoader) spilled(of *loader, r *fsmpb.SpilledRecord) error {
	if l == nil || r.Like == nil || r.First%tableTasks != 0 || len(r.Tasks) != tableTasks/8 {
		return errInconsistent
	}
	q := of.m.queueStates[r.Like.Queue]
	if q == nil {
		return errInconsistent
	}
	packed := &packedPages{Options: taskOf(r.Like, q).Options, first: r.First, by: of.m.spill, size: r.Payloads}
	tail := make([]byte, spilledTail)
	var err error
	if packed.spilled, err = of.open(r.Piece, tail, int64(r.Payloads)); err != nil {
		return err
	}
	var tasks spilledTasks
	if err := tasks.decode(tail, packed.size); err != nil {
		return fmt.Errorf("tasks that wait: %w: %w", ErrCorrupt, err)
	}
	packed.sumPages(tail)
	of.whole.turn(of.m.tasks, r.First>>idBits)
	var there [tablePages]uint16
	for page := range there {
		there[page] = binary.LittleEndian.Uint16(r.Tasks[2*page:])
		for rest := there[page]; rest != 0; rest &= rest - 1 {
			at := page*pageTasks + bits.TrailingZeros16(rest)
			t := &l.buffer.Task
			packed.describe(t, at, &tasks.packedTasks)
			t.Payload = l.blank(int(tasks.starts[at+1] - tasks.starts[at]))
			if err := l.add(of, t, q); err != nil {
				return err
			}
		}
	}
	of.m.tasks.addSpilled(packed, &there)
	return nil
}

// blank returns so many bytes, whatever they are. What nobody touches takes no memory.
func (l *localLoader) blank(n int) []byte {
	if n > len(l.zeros) {
		l.zeros = make([]byte, max(n, 1<<20))
	}
	return l.zeros[:n]
}

// add adds a task to all but the tasks themselves.
func (l *localLoader) add(of *loader, t *Task, q *queueState) error {
	if of.whole != nil {
		return nil
	}
	if t.ID == 0 || t.ID > of.m.lastTask || !of.consistent(t) || !of.inBatch(t) || t.Extras != nil && !of.consistentExtras(t) {
		return errInconsistent
	}
	of.m.sum += t.submittedHash + t.hashChanging()
	return of.index(t, q)
}

// addSpilled adds the tasks of packed that are there; none of them may be in the table.
func (t *taskTable) addSpilled(packed *packedPages, there *[tablePages]uint16) {
	c := t.ownTable(packed.first >> idBits)
	for i, tasks := range there {
		if tasks == 0 {
			continue
		}
		c.packed[i] = packed
		if tasks != 1<<pageTasks-1 {
			c.pages[i] = &page{owner: t.owner, packed: tasks}
		}
		t.n += bits.OnesCount16(tasks)
	}
}

// ownTable returns the page table with this number for changes by t. There is one then.
func (t *taskTable) ownTable(number uint64) *pageTable {
	i, ok := t.find(number)
	if !ok {
		t.insert(i, number)
	}
	return t.own(i)
}

// group takes up a group, of which the next records name the tasks.
func (l *localLoader) group(of *loader, r *fsmpb.GroupRecord) error {
	if l == nil || r.Size > maxBlock {
		return errInconsistent
	}
	s := storedGroup{bytes: r.Group}
	if len(r.Group) == 0 {
		piece, err := of.open(r.Piece, nil, 0)
		if err != nil {
			return err
		}
		s.kept = &keptGroup{piece: piece, size: r.Size, sum: r.Sum}
	}
	l.groups = append(l.groups, s)
	if of.whole != nil {
		return nil
	}
	_, err := l.load(of, len(l.groups)-1)
	return err
}

// load returns a group. If the table is not wanted, few others stay in memory.
func (l *localLoader) load(of *loader, i int) (loadedGroup, error) {
	s := &l.groups[i]
	if s.loaded.finishedGroup != nil {
		return s.loaded, nil
	}
	b := s.bytes
	if s.kept != nil {
		b = make([]byte, s.kept.size)
		if err := readChecked(s.kept.piece, b, 0, s.kept.sum); err != nil {
			return loadedGroup{}, fmt.Errorf("ended tasks: %w: %w", ErrCorrupt, err)
		}
	}
	g, err := l.decode(of, b)
	if err != nil {
		return g, err
	}
	g.kept = s.kept
	if of.whole != nil {
		if len(l.cached) == cachedGroups {
			for _, old := range l.cached {
				l.groups[old].loaded = loadedGroup{}
			}
			l.cached = l.cached[:0]
		}
		l.cached = append(l.cached, i)
	}
	s.loaded = g
	return g, nil
}

// decode is the inverse of encoder.group.
func (l *localLoader) decode(of *loader, b []byte) (g loadedGroup, err error) {
	var r fsmpb.Group
	if err := proto.Unmarshal(b, &r); err != nil {
		return g, fmt.Errorf("ended tasks: %w: %w", ErrCorrupt, err)
	}
	if hasUnknownFields(&r) || anyHasUnknownFields(r.Common) || anyHasUnknownFields(r.Extras) || slices.ContainsFunc(r.Extras, unknownInExtras) {
		return g, fmt.Errorf("ended tasks: unknown field: %w", ErrNewer)
	}
	if len(r.Common) == 0 || r.Tasks == 0 || r.Tasks > maxGroupTasks || len(r.Packed) < 2*int(r.Tasks) || len(r.ExtrasOf) != 0 && len(r.ExtrasOf) != int(r.Tasks) {
		return g, errInconsistent
	}
	g.finishedGroup = &finishedGroup{n: int(r.Tasks), at: r.At, fence: r.Fence, tasks: r.Packed}
	g.queue = of.m.queueStates[r.Common[0].Queue]
	if g.queue == nil {
		return g, errInconsistent
	}
	for _, c := range r.Common {
		if c.Queue != g.queue.rec.name {
			return g, errInconsistent
		}
		g.common = append(g.common, finishedCommon{taskOf(c, g.queue).Options, c.Worker, c.Boot, c.ResultContentType})
	}
	extras := make([]*TaskExtras, 1, len(r.Extras)+1)
	for _, x := range r.Extras {
		extras = append(extras, g.queue.extrasOf(x))
	}
	for _, n := range r.ExtrasOf {
		if int(n) >= len(extras) {
			return g, errInconsistent
		}
		g.extras = append(g.extras, extras[n])
	}
	return g, nil
}

// grouped loads the tasks of one page table that are in groups.
func (l *localLoader) grouped(of *loader, r *fsmpb.GroupedRecord) error {
	if l == nil || r.First%tableTasks != 0 || len(r.Groups) > tableTasks {
		return errInconsistent
	}
	of.whole.turn(of.m.tasks, r.First>>idBits)
	c := of.m.tasks.ownTable(r.First >> idBits)
	next := 0
	for i, number := range r.Groups {
		if number == 0 {
			continue
		}
		if int(number) > len(l.groups) || next == len(r.At) {
			return errInconsistent
		}
		g, err := l.load(of, int(number)-1)
		if err != nil {
			return err
		}
		at := r.At[next]
		next++
		if int(at) >= g.n {
			return errInconsistent
		}
		if err := l.add(of, g.read(int(at), r.First+uint64(i), &l.buffer), g.queue); err != nil {
			return err
		}
		f := of.m.tasks.ownFinished(c, i/pageTasks)
		f.groups[i%pageTasks], f.at[i%pageTasks] = g.finishedGroup, at
		of.m.tasks.n++
	}
	return nil
}
