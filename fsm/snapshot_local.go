package fsm

import (
	"io"
	"math/bits"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A local snapshot is for the master that has written it. It has the format of snapshots with another
// version, but names what files of this master have already: tasks that were spilled, and groups of
// succeeded ones, which are written to a file once. Who restores it and writes it again gets the bytes
// of a whole one.

// localVersion is the version of local snapshots; no whole one has it.
const localVersion = 2

// LocalHeader is what a local snapshot begins with. It is written by itself.
const LocalHeader = snapshotMagic + "\x00\x02"

// Field numbers of Record.spilled and of the fields of SpilledRecord.
const (
	recordSpilled   = 1001
	spilledLike     = 1
	spilledFirst    = 2
	spilledMask     = 3
	spilledPayloads = 4
	spilledPiece    = 5
)

// Local is where a local snapshot keeps what it only names.
type Local struct {
	// Keep is like Spill.Keep, for groups of succeeded tasks. It is never called together with that.
	Keep func(b []byte) io.ReaderAt
	// Name returns the name by which Spill.Open finds a piece that one of the two has returned. It sees
	// to it that the piece lasts as long as the snapshot.
	Name func(piece io.ReaderAt) ([]byte, error)
	// Turn counts the snapshots. It says which share of the groups that were kept before is read back;
	// with CheckAll all are. A damaged one is kept anew.
	Turn     uint32
	CheckAll bool
	// Damaged, unless it is nil, is told of each such group.
	Damaged func(error)
}

// WriteLocal writes the local snapshot. Only one may be written at a time. The first error of w or
// Local.Name ends it.
func (s *Snapshot) WriteLocal(w io.Writer, l Local) (int64, error) {
	b := &localWriter{blockWriter: blockWriter{w: w}, Local: l, mark: new(byte), numbers: make(map[*finishedGroup]uint32), buffer: frozenBuffer()}
	s.write(&b.blockWriter, localVersion, func() {
		for i := range s.tasks.tables {
			if b.table(&s.tasks.tables[i]); b.Err != nil {
				return
			}
		}
	})
	return b.n, b.Err
}

// LocalTasks returns how many tasks a local snapshot would only name.
func (s *Snapshot) LocalTasks() (n int) {
	for _, c := range s.tasks.tables {
		for page := range tablePages {
			n += bits.OnesCount16(c.spilled(page))
			if f := c.finished[page]; f != nil {
				for _, g := range f.groups {
					if g != nil {
						n++
					}
				}
			}
		}
	}
	return n
}

// Level returns the feature level of the table.
func (s *Snapshot) Level() uint32 { return s.meta.Level }

// spilled returns the bits of a page's tasks that are on disk.
func (c *pageTable) spilled(page int) uint16 {
	switch p := c.pages[page]; {
	case c.packed[page] == nil || c.packed[page].spilled == nil:
		return 0
	case p != nil:
		return p.packed
	default:
		return 1<<pageTasks - 1
	}
}

// localWriter writes the tasks of a local snapshot.
type localWriter struct {
	blockWriter
	Local
	numbers map[*finishedGroup]uint32 // of the groups that are not kept; 0: its tasks are written as records
	mark    *byte                     // stands for this snapshot in those that are, without keeping its memory
	count   uint32
	buffer  *taskBuffer
	scratch encoder // has one group after the other
	grouped fsmpb.GroupedRecord
}

// name returns the name of a piece.
func (w *localWriter) name(piece io.ReaderAt) []byte {
	name, err := w.Name(piece)
	if w.Err == nil {
		w.Err = err
	}
	return name
}

// table writes the tasks of one page table.
func (w *localWriter) table(c *numberedTable) {
	w.allSpilled(c)
	grouped := w.allGrouped(c)
	for page := range tablePages {
		named := c.spilled(page) | grouped[page]
		for at := range c.tasks(page) {
			if named>>at&1 != 0 {
				continue
			}
			if t := c.task(page, at, w.buffer); t != nil {
				w.task(t)
			}
		}
	}
}

// allSpilled names the pieces with tasks that wait.
func (w *localWriter) allSpilled(c *numberedTable) {
	for page, packed := range c.packed {
		if packed == nil || packed.spilled == nil || page > 0 && c.sharedBefore(page) {
			continue
		}
		mask := make([]byte, 0, tableTasks/8)
		for i := range tablePages {
			var there uint16
			if c.packed[i] == packed {
				there = c.spilled(i)
			}
			mask = append(mask, byte(there), byte(there>>8))
		}
		start := w.Begin()
		kind := w.Open(recordSpilled)
		like := w.Open(spilledLike)
		w.encoder.task(&Task{Options: packed.Options, Attempt: &noAttempt, ResultFields: &noResultFields})
		w.Close(like)
		w.Number(spilledFirst, packed.first)
		w.Blob(spilledMask, mask)
		w.Number(spilledPayloads, uint64(packed.size))
		w.Blob(spilledPiece, w.name(packed.spilled))
		w.Close(kind)
		w.end(taskKind, start)
	}
}

// sharedBefore reports whether a lower page is packed together with this one.
func (c *pageTable) sharedBefore(page int) bool {
	return slices.Contains(c.packed[:page], c.packed[page])
}

// allGrouped writes which tasks are in groups, behind the groups that are new to the snapshot. It
// returns the bits of these tasks by page.
func (w *localWriter) allGrouped(c *numberedTable) (grouped [tablePages]uint16) {
	r := &w.grouped
	r.First, r.Groups, r.At = c.id(0, 0), r.Groups[:0], r.At[:0]
	for page, f := range c.finished {
		if f == nil {
			continue
		}
		for at, g := range f.groups {
			if g == nil {
				continue
			}
			number := w.numberOf(g)
			if number == 0 {
				continue
			}
			for len(r.Groups) < page*pageTasks+at {
				r.Groups = append(r.Groups, 0)
			}
			r.Groups, r.At = append(r.Groups, number), append(r.At, f.at[at])
			grouped[page] |= 1 << at
		}
	}
	if len(r.At) > 0 {
		w.record(taskKind, &fsmpb.Record{Kind: &fsmpb.Record_Grouped{Grouped: r}})
	}
	return grouped
}
