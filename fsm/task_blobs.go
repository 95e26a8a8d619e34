package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// errorNoBlob is the error of an attempt whose report names a blob that it does not own.
const errorNoBlob = "the worker has reported a blob that this attempt has not uploaded"

// setAttachments replaces the attachments of t, which must be a copy of the stored task.
func (q *queueState) setAttachments(t *Task, refs []string) {
	b := t.Blobs()
	t.EditExtras().Blobs = record.NewBlobs(b.GetPayload(), b.GetResult(), refs)
	q.updateRequiredWorkerFeatures(t)
}

// callerMayUseBlobs reports whether the client that sent the command has uploaded all the blobs in
// b. It also adds them to the list of blobs that the current command refers to.
func (m *Machine) callerMayUseBlobs(b *fsmpb.BlobsRecord) bool {
	for _, ref := range record.BlobRefs(b) {
		if !m.callerHasBlob(ref) {
			return false
		}
		m.blobs.commandRefs = append(m.blobs.commandRefs, ref)
	}
	return true
}

// rejectIfBlobsCanNeverFit refines the outcome o of submitting tasks whose blobs have not all been
// uploaded. It changes NoBlob, which asks the producer to upload them, to BlobsFull if the blobs
// together exceed the limit on blob storage. The producer then uploads nothing, and no other blobs
// are evicted in vain. Any other outcome is returned unchanged.
//
// If the tasks belong to a batch, staged holds the batch's earlier chunks, whose blobs count too.
func (m *Machine) rejectIfBlobsCanNeverFit(o Outcome, specs []*fsmpb.TaskSpec, staged []*batchChunk) Outcome {
	if o != NoBlob || !m.atLevel(feature.Shares) {
		return o
	}
	counted, total := make(map[string]bool), int64(0)
	count := func(specs []*fsmpb.TaskSpec) {
		for _, spec := range specs {
			for _, ref := range record.BlobRefs(record.BlobsFromSpec(spec)) {
				if !counted[ref] {
					counted[ref] = true
					total += chargedBlobBytes(uint32(record.BlobSize(ref)))
				}
			}
		}
	}
	count(specs)
	for _, c := range staged {
		count(c.tasks)
	}
	if total > m.blobs.limitBytes() {
		return BlobsFull
	}
	return NoBlob
}

func (m *Machine) failForUnownedBlob(t *Task, digest uint64) {
	m.failAttempt(m.queueStates[t.Queue], t, failureReport{verb: VerbFail, digest: digest, err: errorNoBlob})
}

// indexBlobs updates the owners of blobs when t replaces old. Either task may be record.Absent.
func (m *Machine) indexBlobs(old, t *Task) {
	m.countBlobBytes(old, -1)
	m.countBlobBytes(t, 1)
	moved := old.Queue != t.Queue
	if oldBlobs, newBlobs := old.Blobs(), t.Blobs(); oldBlobs != newBlobs || moved {
		m.blobs.addRefs(t.Queue, record.BlobRefs(newBlobs), 1)
		m.blobs.addRefs(old.Queue, record.BlobRefs(oldBlobs), -1)
	}
	if base.Mutated("S49b") {
		return
	}
	removed, added := old.Steps().OwnedBlobs(), t.Steps().OwnedBlobs()
	if !moved {
		removed, added = diffAppendOnlySlices(removed, added)
	}
	m.blobs.addRefs(t.Queue, added, 1)
	m.blobs.addRefs(old.Queue, removed, -1)
}

func (m *Machine) countBlobBytes(t *Task, sign int64) {
	if large := t.Weight().Large; large > 0 {
		m.queueStates[t.Queue].blobBytes[t.State] += sign * large
	}
}

// releaseAttachments removes the attachments of succeeded tasks, after a client has downloaded
// them.
func (m *Machine) releaseAttachments(c *fsmpb.ReleaseAttachments) Result {
	for _, id := range c.GetTasks() {
		if old, ok := m.tasks.Get(id); ok && old.State == Succeeded && len(old.Blobs().GetAttachments()) > 0 && m.callerMayOperate(old) {
			q, t := m.queueStates[old.Queue], *old
			q.setAttachments(&t, nil)
			m.put(q, old, &t)
		}
	}
	return Result{Outcome: Accepted}
}
