package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
)

// Spill has packed tasks kept outside of memory while a long queue waits. Only this master sees it:
// neither hashes nor whole snapshots differ.
type Spill struct {
	// Above is how many bytes of payloads of unfinished tasks there are before more are spilled.
	Above int64
	// Keep returns where b can be read for as long as the reader is referenced, or nil if b has to
	// stay in memory. Without it all stays there.
	Keep func(b []byte) io.ReaderAt
	// Open returns the piece that Local.Name has named; nil: local snapshots cannot be read.
	Open func(name []byte) (io.ReaderAt, error)
	// Lost is called when the table cannot read back what it needs, maybe in the middle of an entry. It
	// should not return: the table panics then. Snapshots return the error instead. nil: the table panics.
	Lost func(*SpillError)

	buffer []byte // the next piece
}

const (
	// maxSpilledBytes limits the payloads of one packedPages that are spilled. All of them are read
	// when its first task starts.
	maxSpilledBytes = 16 << 20
	// spilledTail is the size of what is behind the payloads of a piece on disk: spilledTasks and its
	// checksum. Local snapshots name pieces, so their format is that of snapshots.
	spilledTail = spilledStarts + spilledTask*tableTasks + 4
	// spilledStarts is the size of the offsets that it begins with, and spilledTask that of what follows for
	// each task.
	spilledStarts = 4 * (tableTasks + 1)
	spilledTask   = 8 + 8 + 4
	// spilledPageBytes is the same for the tasks of a page.
	spilledPageBytes = pageTasks * spilledTask
)

// spilledTasks is what a piece on disk knows of its tasks.
type spilledTasks struct {
	packedTasks
	sums [tableTasks]uint32 // of the payloads
}

// Spill has the table spill from now on.
func (m *Machine) Spill(s *Spill) { m.spill = s }

// spilling returns where tasks go now; nil: they stay in memory.
func (m *Machine) spilling() *Spill {
	if m.spill == nil || m.spill.Keep == nil || m.liveBytes < m.spill.Above {
		return nil
	}
	return m.spill
}

// keep moves packed, whose payloads are in the buffer, out of memory. Without room there it stays
// in memory, unless the payloads are too large to be packed.
func (s *Spill) keep(packed *packedPages) bool {
	for at := 1; at <= tableTasks; at++ { // pages that are not packed here have no bytes
		packed.starts[at] = max(packed.starts[at], packed.starts[at-1])
	}
	s.buffer = packed.appendTail(packed.payloads)
	if packed.spilled = s.Keep(s.buffer); packed.spilled == nil {
		packed.payloads = bytes.Clone(packed.payloads)
		return len(packed.payloads) <= maxPackedBytes
	}
	packed.size, packed.by = uint32(len(packed.payloads)), s
	packed.sumPages(s.buffer[packed.size:])
	packed.payloads, packed.packedTasks = nil, nil
	return true
}

// appendTail appends what is behind the payloads on disk.
func (packed *packedPages) appendTail(b []byte) []byte {
	tail := len(b)
	for _, start := range packed.starts {
		b = binary.LittleEndian.AppendUint32(b, start)
	}
	for at := range tableTasks {
		b = binary.LittleEndian.AppendUint64(b, uint64(packed.submittedAt[at]))
		b = binary.LittleEndian.AppendUint64(b, uint64(packed.hashes[at]))
		b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(packed.payloads[packed.starts[at]:packed.starts[at+1]], castagnoli))
	}
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b[tail:], castagnoli))
}

// decode is the inverse, for a piece with so many bytes of payloads.
func (s *spilledTasks) decode(b []byte, size uint32) error {
	sum := binary.LittleEndian.Uint32(b[spilledTail-4:])
	if got := crc32.Checksum(b[:spilledTail-4], castagnoli); got != sum {
		return fmt.Errorf("checksum %x, want %x", got, sum)
	}
	for at := range s.starts {
		s.starts[at], b = binary.LittleEndian.Uint32(b), b[4:]
	}
	for at := range tableTasks {
		s.submittedAt[at] = int64(binary.LittleEndian.Uint64(b))
		s.hashes[at] = hash(binary.LittleEndian.Uint64(b[8:]))
		s.sums[at], b = binary.LittleEndian.Uint32(b[16:]), b[20:]
	}
	if s.starts[0] != 0 || s.starts[tableTasks] != size || !slices.IsSorted(s.starts[:]) {
		return fmt.Errorf("it has not %d bytes of payloads", size)
	}
	return nil
}

// sumPages sets pageSums from a tail that is known to be intact.
func (packed *packedPages) sumPages(tail []byte) {
	for page := range packed.pageSums {
		packed.pageSums[page] = crc32.Checksum(tail[spilledStarts+page*spilledPageBytes:][:spilledPageBytes], castagnoli)
	}
}

// tailOf returns what the tail has of one task. Lists and comparisons of queues ask again and again,
// also several at once: so it reads only the part of the task's page, and keeps nothing.
func (packed *packedPages) tailOf(at int) ([]byte, error) {
	page, b := at/pageTasks, make([]byte, spilledPageBytes)
	err := readChecked(packed.spilled, b, int64(packed.size)+spilledStarts+int64(page)*spilledPageBytes, packed.pageSums[page])
	return b[at%pageTasks*spilledTask:][:spilledTask], err
}

// spilledAt returns since when a task waits that is on disk.
func (packed *packedPages) spilledAt(at int) int64 {
	b, err := packed.tailOf(at)
	packed.by.mustRead(err)
	return int64(binary.LittleEndian.Uint64(b))
}

// readSpilled sets t to one task that is on disk. The checksum of its payload vouches for its offsets.
func (packed *packedPages) readSpilled(t *Task, at int) error {
	b, err := packed.tailOf(at)
	if err != nil {
		return err
	}
	packed.describeBy(t, at, int64(binary.LittleEndian.Uint64(b)), hash(binary.LittleEndian.Uint64(b[8:])))
	sum := binary.LittleEndian.Uint32(b[16:])
	if err := readAll(packed.spilled, b[:8], int64(packed.size)+4*int64(at)); err != nil {
		return err
	}
	from, to := binary.LittleEndian.Uint32(b), binary.LittleEndian.Uint32(b[4:])
	if from > to || to > packed.size {
		return fmt.Errorf("a payload from %d to %d of %d bytes", from, to, packed.size)
	}
	if from < to {
		t.Payload = make([]byte, to-from)
	}
	return readChecked(packed.spilled, t.Payload, int64(from), sum)
}

// check returns an error if b is not the payloads of these tasks.
func (s *spilledTasks) check(first, tasks int, b []byte) error {
	for at := first; at < first+tasks; at++ {
		n := int(s.starts[at+1] - s.starts[at])
		if sum := crc32.Checksum(b[:n], castagnoli); sum != s.sums[at] {
			return fmt.Errorf("checksum %x, want %x", sum, s.sums[at])
		}
		b = b[n:]
	}
	return nil
}

// SpillError is what the table panics with when it cannot read back what was spilled, since it cannot
// go on without that. What no snapshot names the next process has from the log.
type SpillError struct{ Err error }

func (e *SpillError) Error() string {
	return fmt.Sprintf("waiting tasks cannot be read back from disk: %v: start this master again, and if it ends so once more, empty its data directory and start it with --rejoin", e.Err)
}

func (e *SpillError) Unwrap() error { return e.Err }

// mustRead ends the table if there is an error.
func (s *Spill) mustRead(err error) {
	if err == nil {
		return
	}
	lost := &SpillError{err}
	if s != nil && s.Lost != nil {
		s.Lost(lost)
	}
	panic(lost)
}

// readAll reads b at an offset.
func readAll(r io.ReaderAt, b []byte, at int64) error {
	if n, err := r.ReadAt(b, at); n < len(b) {
		return fmt.Errorf("%d of %d bytes: %w", n, len(b), err)
	}
	return nil
}

// readChecked is readAll for bytes that must have this CRC32C.
func readChecked(r io.ReaderAt, b []byte, at int64, sum uint32) error {
	if err := readAll(r, b, at); err != nil {
		return err
	}
	if got := crc32.Checksum(b, castagnoli); got != sum {
		return fmt.Errorf("checksum %x, want %x", got, sum)
	}
	return nil
}

// spilledPage is the last page whose spilled payloads were read.
type spilledPage struct {
	of       *packedPages
	tasks    *spilledTasks // of it
	page     int           // -1: none yet
	payloads []byte
	frozen   bool // for a snapshot, which is no reason to end the table
}

func (p *spilledPage) mustRead(packed *packedPages, err error) {
	by := packed.by
	if p.frozen {
		by = nil
	}
	by.mustRead(err)
}

// open reads what the piece of packed knows of its tasks.
func (p *spilledPage) open(packed *packedPages) {
	if p.of != packed {
		p.mustRead(packed, p.tryOpen(packed))
	}
}

func (p *spilledPage) tryOpen(packed *packedPages) error {
	if p.tasks == nil {
		p.tasks = new(spilledTasks)
	}
	p.of = nil
	p.payloads = slices.Grow(p.payloads[:0], spilledTail)[:spilledTail]
	if err := readAll(packed.spilled, p.payloads, int64(packed.size)); err != nil {
		return err
	}
	if err := p.tasks.decode(p.payloads, packed.size); err != nil {
		return err
	}
	p.of, p.page = packed, -1
	return nil
}

// payload returns the payload of a task. It is valid until the next call for another page.
func (p *spilledPage) payload(at int) []byte {
	if page := at / pageTasks; p.page != page {
		p.payloads = p.read(page*pageTasks, pageTasks)
		p.page = page
	}
	from, to, begin := p.tasks.starts[at], p.tasks.starts[at+1], p.tasks.starts[p.page*pageTasks]
	if from == to {
		return nil
	}
	return p.payloads[from-begin : to-begin : to-begin]
}

// read returns the payloads of tasks. They are in the buffer if that is large enough.
func (p *spilledPage) read(first, tasks int) []byte {
	from, to := p.tasks.starts[first], p.tasks.starts[first+tasks]
	b := slices.Grow(p.payloads[:0], int(to-from))[:to-from]
	p.mustRead(p.of, readAll(p.of.spilled, b, int64(from)))
	p.mustRead(p.of, p.tasks.check(first, tasks, b))
	return b
}

// unspill reads the tasks back that were spilled together with one that starts: in parts so small
// that their payloads need not be copied once more.
func (t *taskTable) unspill(id uint64) {
	i, ok := t.find(id >> idBits)
	if !ok {
		return
	}
	spilled := t.tables[i].packed[pageOf(id)]
	if spilled == nil || spilled.spilled == nil {
		return
	}
	var r spilledPage
	r.open(spilled)
	c, starts := t.own(i), &r.tasks.starts
	for first, end := 0, 0; first < tablePages; first = end {
		if end++; c.packed[first] != spilled {
			continue
		}
		from := starts[first*pageTasks]
		for end < tablePages && c.packed[end] == spilled && starts[(end+1)*pageTasks]-from <= maxSharedPayloads {
			end++
		}
		r.payloads = nil
		packed := &packedPages{
			Options: spilled.Options, first: spilled.first, packedTasks: &r.tasks.packedTasks,
			payloads: r.read(first*pageTasks, (end-first)*pageTasks), offset: from,
		}
		for page := first; page < end; page++ {
			c.packed[page] = packed
		}
	}
}
