package fsm

import (
	"encoding/binary"
	"strings"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// A blob is archived when it leaves the replicated state, together with the list of all archived
// tasks that have owned it. It is therefore stored only once, and the archive erases it with the
// last of those owners. Until the blob is archived, readers get it from the state.

const (
	// ValuePartBytes is the size of the parts in which the archive stores a blob. The last part may
	// be shorter.
	ValuePartBytes = 4 * BlobChunk
	// maxArchivedBlobRefs limits the number of entries in archivedBlobRefIndex. Above the limit, blobs are
	// copied to the archive while they are still in the replicated state, which frees their
	// entries. Such a blob is copied again if another task that owns it is archived later.
	maxArchivedBlobRefs = 1 << 14
)

// ValuePart is a byte range of a blob, which the archive stores as one record. It is immutable, and
// stays usable independently of the Machine.
type ValuePart struct {
	Number       uint64
	Offset, Size int                 // the part's byte range within its blob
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

// archivedBlobRefIndex lists the references from archived tasks to blobs that are still in the
// replicated state.
type archivedBlobRefIndex struct {
	byBlob ordered.Map[string, *fsmpb.ValueOwner] // keyed by blob reference and then task id; the values are immutable
	byTask ordered.Map[string, *fsmpb.ValueOwner] // the same owners, keyed by task id and then blob reference

	// pendingParts holds the byte ranges of blobs that the current command has passed to the
	// archive. Each range gets its archive record number when the command ends.
	pendingParts []ValuePart
}

func newArchivedBlobRefIndex() archivedBlobRefIndex {
	return archivedBlobRefIndex{byBlob: ordered.NewMap[string, *fsmpb.ValueOwner](), byTask: ordered.NewMap[string, *fsmpb.ValueOwner]()}
}

func sortableID(id uint64) string { return string(binary.BigEndian.AppendUint64(nil, id)) }

func (x *archivedBlobRefIndex) add(o *fsmpb.ValueOwner) {
	x.byBlob.Set(o.Blob+" "+sortableID(o.Task), o)
	x.byTask.Set(sortableID(o.Task)+o.Blob, o)
}

func (x *archivedBlobRefIndex) remove(o *fsmpb.ValueOwner) {
	x.byBlob.Delete(o.Blob + " " + sortableID(o.Task))
	x.byTask.Delete(sortableID(o.Task) + o.Blob)
}

// removePrefix removes and returns the owners whose keys start with prefix. from is x.byBlob or
// x.byTask.
func (x *archivedBlobRefIndex) removePrefix(from ordered.Map[string, *fsmpb.ValueOwner], prefix string) (owners []*fsmpb.ValueOwner) {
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

// applyErasure removes the index entries of the archived tasks that e deletes.
func (x *archivedBlobRefIndex) applyErasure(e *fsmpb.Erasure) {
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

// addArchivedBlobRefs records that the archived task t refers to its blobs. Those blobs are then
// archived too, when they leave the replicated state. Call it when t is archived with its payload.
func (m *Machine) addArchivedBlobRefs(t *Task, archiveLimit int64) {
	if t.Extras.IsPlain() || !m.atLevel(feature.ArchivedValues) {
		return
	}
	for _, ref := range t.OwnedBlobs() {
		m.blobs.refsFromArchivedTasks.add(&fsmpb.ValueOwner{Blob: ref, Task: t.ID, Queue: t.Queue, FinishedAt: t.FinishedAt, ArchiveLimit: archiveLimit})
	}
}

// archiveBlob queues a blob for the archive, split into fixed-size parts. It does nothing unless an
// archived task refers to the blob. It reads no data, because each part only points to the blob's
// chunks.
func (x *blobTable) archiveBlob(ref string) {
	owners := x.refsFromArchivedTasks.removePrefix(x.refsFromArchivedTasks.byBlob, ref+" ")
	if len(owners) == 0 {
		return
	}
	upload, size := x.byRef[ref].GetUpload(), int(x.byRef[ref].GetSize())
	for offset := 0; offset < size; offset += ValuePartBytes {
		part := ValuePart{Offset: offset, Size: min(size-offset, ValuePartBytes), Owners: owners}
		for chunkOffset := offset; chunkOffset < offset+part.Size; chunkOffset += BlobChunk {
			part.chunks = append(part.chunks, x.chunks.Hold(chunkID(upload, uint32(chunkOffset))))
		}
		x.refsFromArchivedTasks.pendingParts = append(x.refsFromArchivedTasks.pendingParts, part)
	}
}

// emitArchivedBlobParts appends the blob parts that are queued for the archive to a.Values, and
// gives each part its archive record number. If there are more than maxArchivedBlobRefs references
// from archived tasks to blobs, it first queues further blobs to get within that limit.
//
// It runs after each command. If the next command deletes a queue's archived tasks, the deletion
// therefore covers these parts too.
func (m *Machine) emitArchivedBlobParts(a *Applied) {
	x := &m.blobs.refsFromArchivedTasks
	for x.byTask.Len() > maxArchivedBlobRefs {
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
