package fsm

import (
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// checkTurns is in how many snapshots each kept group is read back once.
const checkTurns = 32

// keptGroup is where a finishedGroup is on disk.
type keptGroup struct {
	piece     io.ReaderAt
	size, sum uint32
	mark      *byte  // of the last snapshot that has named it
	number    uint32 // in that snapshot
}

// numberOf returns the number of a group, which is written if it is new to the snapshot. It is called
// for each task.
func (w *localWriter) numberOf(g *finishedGroup) uint32 {
	if k := g.kept; k != nil && k.mark == w.mark {
		return k.number
	}
	if number, known := w.numbers[g]; known {
		return number
	}
	if g.hasSteps() {
		w.numbers[g] = 0
		return 0
	}
	w.writeGroup(g)
	return w.count
}

// writeGroup gives a group the next number and writes its record.
func (w *localWriter) writeGroup(g *finishedGroup) {
	w.count++
	if g.kept != nil && w.foundDamaged(g.kept) {
		g.kept = nil
	}
	if g.kept == nil {
		w.scratch.Buf = w.scratch.Buf[:0]
		w.scratch.group(g)
		b := w.scratch.Buf
		if piece := w.Keep(b); piece != nil {
			g.kept = &keptGroup{piece: piece, size: uint32(len(b)), sum: crc32.Checksum(b, castagnoli)}
		}
	}
	r := new(fsmpb.GroupRecord)
	if k := g.kept; k != nil {
		k.mark, k.number = w.mark, w.count
		r.Piece, r.Size, r.Sum = w.name(k.piece), k.size, k.sum
	} else {
		w.numbers[g], r.Group = w.count, w.scratch.Buf
	}
	w.record(taskKind, &fsmpb.Record{Kind: &fsmpb.Record_Group{Group: r}})
}

// foundDamaged reads a group back if it is its turn. That goes by its checksum, which unlike its number
// is the same in each snapshot.
func (w *localWriter) foundDamaged(k *keptGroup) bool {
	if !w.CheckAll && k.sum%checkTurns != w.Turn%checkTurns {
		return false
	}
	w.scratch.Buf = slices.Grow(w.scratch.Buf[:0], int(k.size))[:k.size]
	err := readChecked(k.piece, w.scratch.Buf, 0, k.sum)
	if err != nil && w.Damaged != nil {
		w.Damaged(err)
	}
	return err != nil
}

// ForgetKept lets go of what Local.Keep has returned for the table's groups, so that their files can go:
// the next local snapshot keeps them anew. It must not be called while one is written.
func (s *Snapshot) ForgetKept() {
	for _, c := range s.tasks.tables {
		for _, f := range c.finished {
			if f == nil {
				continue
			}
			for _, g := range f.groups {
				if g != nil && g.kept != nil {
					g.kept = nil
				}
			}
		}
	}
}

// hasSteps reports whether a task of g has recorded steps. Its record shows that in its options, too.
func (g *finishedGroup) hasSteps() bool {
	for _, x := range g.extras {
		if x != nil && x.Steps != nil {
			return true
		}
	}
	return false
}

// Field numbers of fsmpb.Group.
const (
	groupCommon   = 1
	groupExtras   = 2
	groupExtrasOf = 3
	groupTasks    = 4
	groupAt       = 5
	groupFence    = 6
	groupPacked   = 7
)

// group appends the fields of g as a fsmpb.Group.
func (e *encoder) group(g *finishedGroup) {
	like := func(field protowire.Number, t Task) {
		start := e.Open(field)
		e.task(&t)
		e.Close(start)
	}
	for _, c := range g.common {
		like(groupCommon, Task{Options: c.options, Attempt: &Attempt{Worker: c.worker, Boot: c.boot}, ResultFields: &ResultFields{ResultContentType: c.resultType}})
	}
	extrasOf := make([]byte, 0, 2*maxGroupTasks)
	var last *TaskExtras
	n := uint64(0)
	for _, x := range g.extras {
		if x == nil {
			extrasOf = append(extrasOf, 0)
			continue
		}
		if x != last {
			like(groupExtras, Task{Options: &Options{}, Attempt: &noAttempt, ResultFields: &noResultFields, Extras: x})
			last = x
			n++
		}
		extrasOf = binary.AppendUvarint(extrasOf, n)
	}
	e.Blob(groupExtrasOf, extrasOf)
	e.Number(groupTasks, uint64(g.n))
	e.Number(groupAt, uint64(g.at))
	e.Number(groupFence, g.fence)
	e.Blob(groupPacked, g.tasks)
}
