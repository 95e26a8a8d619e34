package fsm

import (
	"encoding/binary"
	"strings"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// A blob goes to the archive when it leaves the table, together with all archived tasks that have owned it. It is
// therefore stored once, and the archive erases it with the last of these owners. Until then it is read from the table.

const (
	// ValuePartBytes is the size of the parts in which the archive stores a blob. The last part has the rest.
	ValuePartBytes = 4 * BlobChunk
	// maxValueOwners bounds valueOwners. Beyond it a blob goes to the archive early, and again for its later owners.
	maxValueOwners = 1 << 14
)

// ValuePart is a record of SeriesValues. It is immutable, and does not depend on the Machine.
type ValuePart struct {
	Number       uint64
	Offset, Size int                 // in its blob
	Owners       []*fsmpb.ValueOwner // at least one; all have the same Blob

	chunks []packed.Held[blobChunk]
}

// Read returns the part's bytes, which it may have to read from disk.
func (p *ValuePart) Read() ([]byte, error) {
	data := make([]byte, 0, p.Size)
	var reader packed.HeldReader[blobChunk]
	decoder := chunkFormat{}.NewDecoder()
	for _, held := range p.chunks {
		chunk, _, err := reader.Read(held, decoder)
		if err != nil {
			return nil, err
		}
		data = append(data, chunk.data...)
	}
	return data, nil
}

// valueOwners lists the archived tasks whose blobs are still in the table.
type valueOwners struct {
	byBlob ordered.Map[string, *fsmpb.ValueOwner] // by reference, then by task; immutable
	byTask ordered.Map[string, *fsmpb.ValueOwner] // an index

	parts []ValuePart // of the command being applied, without numbers
}

func newValueOwners() valueOwners {
	return valueOwners{byBlob: ordered.NewMap[string, *fsmpb.ValueOwner](), byTask: ordered.NewMap[string, *fsmpb.ValueOwner]()}
}

func sortableID(id uint64) string { return string(binary.BigEndian.AppendUint64(nil, id)) }

func (x *valueOwners) add(o *fsmpb.ValueOwner) {
	x.byBlob.Set(o.Blob+" "+sortableID(o.Task), o)
	x.byTask.Set(sortableID(o.Task)+o.Blob, o)
}

func (x *valueOwners) remove(o *fsmpb.ValueOwner) {
	x.byBlob.Delete(o.Blob + " " + sortableID(o.Task))
	x.byTask.Delete(sortableID(o.Task) + o.Blob)
}

// take removes and returns the owners whose keys in byBlob or byTask have a prefix.
func (x *valueOwners) take(from ordered.Map[string, *fsmpb.ValueOwner], prefix string) (owners []*fsmpb.ValueOwner) {
	from.Ascend(prefix, func(key string, o *fsmpb.ValueOwner) bool {
		matches := strings.HasPrefix(key, prefix)
		if matches {
			owners = append(owners, o)
		}
		return matches
	})
	for _, o := range owners {
		x.remove(o)
	}
	return owners
}

// erase removes the owners that an erasure is about.
func (x *valueOwners) erase(e *fsmpb.Erasure) {
	if e.Task != 0 {
		x.take(x.byTask, sortableID(e.Task))
		return
	}
	for _, o := range x.byBlob.Values() {
		if e.Queue == o.Queue || e.Queue == EveryQueue {
			x.remove(o)
		}
	}
}

// noteValueOwner follows the archiving of a record with its payload.
func (m *Machine) noteValueOwner(t *Task, archiveLimit int64) {
	if t.Extras.IsPlain() || !m.atLevel(feature.ArchivedValues) {
		return
	}
	for _, ref := range t.OwnedBlobs() {
		m.blobs.archived.add(&fsmpb.ValueOwner{Blob: ref, Task: t.ID, Queue: t.Queue, FinishedAt: t.FinishedAt, ArchiveLimit: archiveLimit})
	}
}

// archive hands a blob to the archive, if archived tasks have owned it. It reads no chunk.
func (x *blobTable) archive(ref string) {
	owners := x.archived.take(x.archived.byBlob, ref+" ")
	if len(owners) == 0 {
		return
	}
	upload, size := x.byRef[ref].GetUpload(), int(x.byRef[ref].GetSize())
	for offset := 0; offset < size; offset += ValuePartBytes {
		part := ValuePart{Offset: offset, Size: min(size-offset, ValuePartBytes), Owners: owners}
		for at := offset; at < offset+part.Size; at += BlobChunk {
			part.chunks = append(part.chunks, x.chunks.Hold(chunkID(upload, uint32(at))))
		}
		x.archived.parts = append(x.archived.parts, part)
	}
}

// numberValues follows each command, so that the erasure of a queue by the next one covers the command's parts.
func (m *Machine) numberValues(a *Applied) {
	x := &m.blobs.archived
	for x.byTask.Len() > maxValueOwners {
		_, oldest, _ := x.byTask.Min()
		m.blobs.archive(oldest.Blob)
	}
	for _, part := range x.parts {
		m.archive.Counts[SeriesValues]++
		part.Number = m.archive.Counts[SeriesValues]
		a.Values = append(a.Values, part)
	}
	x.parts = nil
}
