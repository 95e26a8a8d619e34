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

// valueOwnerIndex lists the archived tasks whose blobs are still in the table.
type valueOwnerIndex struct {
	byBlob ordered.Map[string, *fsmpb.ValueOwner] // by reference, then by task; immutable
	byTask ordered.Map[string, *fsmpb.ValueOwner] // an index

	pendingParts []ValuePart // of the command being applied, without numbers
}

func newValueOwnerIndex() valueOwnerIndex {
	return valueOwnerIndex{byBlob: ordered.NewMap[string, *fsmpb.ValueOwner](), byTask: ordered.NewMap[string, *fsmpb.ValueOwner]()}
}

func sortableID(id uint64) string { return string(binary.BigEndian.AppendUint64(nil, id)) }

func (x *valueOwnerIndex) add(o *fsmpb.ValueOwner) {
	x.byBlob.Set(o.Blob+" "+sortableID(o.Task), o)
	x.byTask.Set(sortableID(o.Task)+o.Blob, o)
}

func (x *valueOwnerIndex) remove(o *fsmpb.ValueOwner) {
	x.byBlob.Delete(o.Blob + " " + sortableID(o.Task))
	x.byTask.Delete(sortableID(o.Task) + o.Blob)
}

// removePrefix removes and returns the owners whose keys in byBlob or byTask have a prefix.
func (x *valueOwnerIndex) removePrefix(from ordered.Map[string, *fsmpb.ValueOwner], prefix string) (owners []*fsmpb.ValueOwner) {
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

// applyErasure removes the owners that an erasure is about.
func (x *valueOwnerIndex) applyErasure(e *fsmpb.Erasure) {
	if e.Task != 0 {
		x.removePrefix(x.byTask, sortableID(e.Task))
		return
	}
	for _, o := range x.byBlob.Values() {
		if e.Queue == o.Queue || e.Queue == EveryQueue {
			x.remove(o)
		}
	}
}

// addValueOwner follows the archiving of a record with its payload.
func (m *Machine) addValueOwner(t *Task, archiveLimit int64) {
	if t.Extras.IsPlain() || !m.atLevel(feature.ArchivedValues) {
		return
	}
	for _, ref := range t.OwnedBlobs() {
		m.blobs.archivedOwners.add(&fsmpb.ValueOwner{Blob: ref, Task: t.ID, Queue: t.Queue, FinishedAt: t.FinishedAt, ArchiveLimit: archiveLimit})
	}
}

// archiveBlob hands a blob to the archive, if archived tasks have owned it. It reads no chunk.
func (x *blobTable) archiveBlob(ref string) {
	owners := x.archivedOwners.removePrefix(x.archivedOwners.byBlob, ref+" ")
	if len(owners) == 0 {
		return
	}
	upload, size := x.byRef[ref].GetUpload(), int(x.byRef[ref].GetSize())
	for offset := 0; offset < size; offset += ValuePartBytes {
		part := ValuePart{Offset: offset, Size: min(size-offset, ValuePartBytes), Owners: owners}
		for chunkOffset := offset; chunkOffset < offset+part.Size; chunkOffset += BlobChunk {
			part.chunks = append(part.chunks, x.chunks.Hold(chunkID(upload, uint32(chunkOffset))))
		}
		x.archivedOwners.pendingParts = append(x.archivedOwners.pendingParts, part)
	}
}

// emitValueParts follows each command, so that the erasure of a queue by the next one covers the command's parts.
func (m *Machine) emitValueParts(a *Applied) {
	x := &m.blobs.archivedOwners
	for x.byTask.Len() > maxValueOwners {
		_, oldest, _ := x.byTask.Min()
		m.blobs.archiveBlob(oldest.Blob)
	}
	for _, part := range x.pendingParts {
		m.archive.Counts[SeriesValues]++
		part.Number = m.archive.Counts[SeriesValues]
		a.Values = append(a.Values, part)
	}
	x.pendingParts = nil
}
