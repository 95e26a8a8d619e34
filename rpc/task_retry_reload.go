package rpc

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/reason"
)

const (
	// maxInlineArchivedBytes limits the archived task records that a retry command carries inline.
	// If their total size is larger, they are uploaded as blobs.
	maxInlineArchivedBytes = fsm.BlobChunk
	// maxRetryRecordBytes limits the total size of the archived task records that one retry loads
	// back into the state. At the limit, no further records are added.
	maxRetryRecordBytes = 64 << 20
	// maxMissingRecords limits how many related tasks (children and inputs) a retry may fail to
	// load from the archive. At the limit, it stops looking for further ones.
	maxMissingRecords = 1000
	// stepKeyRoundsPerRetry spaces out the round numbers of a workflow that is retried without its
	// history. The round is a counter that is part of the idempotency keys of the workflow's steps.
	// This constant is more than the number of rounds that a task can use between two manual
	// retries.
	stepKeyRoundsPerRetry = 1 << 20
)

// reloader collects the archived records that a retry has to load back into the state.
type reloader struct {
	s           *Server
	records     *fsmpb.ArchivedTasks
	recordBytes int

	blobRefs   map[string]bool // references of the records' blobs
	valueBytes int64
	blobLimit  int64 // 0 until it has been looked up
}

// attachArchived adds to a retry command the archived task records that it needs, and uploads their
// large values. r is the record of the task being retried, and archived tells whether r itself
// comes from the archive.
//
// erased is the state machine's count of deletions, taken before r was looked up. It lets the state
// machine detect records that were deleted after they were read.
func (s *Server) attachArchived(ctx context.Context, retry *fsmpb.Retry, r archive.Record, archived bool, erased uint64) error {
	// Upload the blobs without the caller's token. A token may use the blobs that it has uploaded,
	// and this caller may have no permission to read these.
	ctx = leader.WithToken(ctx, leader.Token{})
	rl := &reloader{s: s, records: &fsmpb.ArchivedTasks{Erased: erased}, blobRefs: map[string]bool{}}
	if archived {
		if err := rl.addTask(ctx, retry, r); err != nil {
			return err
		}
	}
	if !retry.AtOnce {
		if err := rl.addAncestors(ctx, r.Task); err != nil {
			return err
		}
	}
	if archived || (r.State.Terminal() && s.hasFeatureLevel(ctx, feature.ReloadedChildren)) {
		if err := rl.addRelated(ctx, retry, r.Task, archived); err != nil {
			return err
		}
	}
	return rl.storeInRetry(ctx, retry, r.Queue)
}

func (rl *reloader) addRecord(to *[]*fsmpb.ArchivedTask, r archive.Record) error {
	a, err := fsm.ArchivedTaskToProto(r.Task, r.Number)
	if err != nil {
		return rl.s.toStatus(err)
	}
	*to = append(*to, a)
	rl.recordBytes += proto.Size(a)
	return nil
}

func (rl *reloader) isFull() bool {
	return len(rl.records.Tasks)+len(rl.records.Callers) >= fsm.MaxReloaded || rl.recordBytes >= maxRetryRecordBytes
}

// addTask adds r, the record of the task that is being retried, and uploads its large values. It
// returns an error if the archive lacks a value that the retry needs.
func (rl *reloader) addTask(ctx context.Context, retry *fsmpb.Retry, r archive.Record) error {
	// The archive has not kept the task's steps, so there is no step to go back to. The task starts
	// with an unused round number, so that none of its steps gets the idempotency key of an earlier
	// step.
	if r.WithoutPayload {
		retry.FromStep = ""
		if r.HasSteps {
			r.EditSteps().Round = r.Generation * stepKeyRoundsPerRetry
		}
	}
	kept := fsm.WithoutDiscarded(r.Task, fsm.RedoOf(retry), retry.Change)
	switch missingRef, err := rl.uploadValues(ctx, kept); {
	case err != nil:
		return err
	case missingRef == "":
		return rl.addRecord(&rl.records.Tasks, r)
	case slices.Contains(kept.Blobs().GetAttachments(), missingRef):
		return cannotRetryError(r.ID, "its files were not kept: submit it again")
	case missingRef == kept.Blobs().GetPayload() || missingRef == kept.InputBlob():
		return cannotRetryError(r.ID, payloadNotKeptMessage)
	default:
		step := kept.Steps().Done[slices.IndexFunc(kept.Steps().Done, func(d fsm.Step) bool { return d.Blob == missingRef })]
		return cannotRetryError(r.ID, "a step's large result was not kept: to do that step again, retry it from "+quoted(step.Name)+" (--from)")
	}
}

// addAncestors adds the archived ancestors of a child task. It stops at the first ancestor that is
// not DEAD or CANCELLED.
func (rl *reloader) addAncestors(ctx context.Context, t *fsm.Task) error {
	for t.IsChild() && !rl.isFull() {
		r, archived, err := rl.findTask(ctx, t.Extras.Follows)
		if r.Task == nil || !r.State.Terminal() || r.State == fsm.Succeeded {
			return err
		}
		if archived {
			if err := rl.addRecord(&rl.records.Callers, r); err != nil {
				return err
			}
		}
		t = r.Task
	}
	return nil
}

// addRelated adds the archived records of a task's children and inputs, as far as they can be
// loaded. If the retry needs a record that could not be loaded, the state machine rejects the
// retry. A task that is not archived gets only the children that it resumes or reads, because the
// state knows how its inputs have finished, and its handler can read them from the archive.
func (rl *reloader) addRelated(ctx context.Context, retry *fsmpb.Retry, t *fsm.Task, isArchived bool) error {
	added, absent := make(map[uint64]*fsm.Task), 0
	for id, needed := range fsm.RecordsForRetry(t, fsm.RedoOf(retry), retry.AtOnce || !isArchived, added) {
		if rl.isFull() || absent == maxMissingRecords {
			break
		}
		if added[id] != nil || (!needed && !isArchived) {
			continue
		}
		r, archived, err := rl.findTask(ctx, id)
		if err != nil {
			return err
		}
		if r.Task != nil && !archived {
			if needed && id > t.ID && r.State.Terminal() && r.State != fsm.Succeeded {
				added[id] = r.Task // a child that is resumed may need archived children of its own
			}
			continue
		}
		switch ok, err := rl.prepareRelatedTask(ctx, r); {
		case err != nil:
			return err
		case !ok && needed && isArchived:
			return nil
		case !ok:
			absent++
			continue
		}
		added[id] = r.Task
		if err := rl.addRecord(&rl.records.Tasks, r); err != nil {
			return err
		}
	}
	return nil
}

// findTask is Server.findTask, but returns an empty record instead of an error for a missing task.
func (rl *reloader) findTask(ctx context.Context, id uint64) (r archive.Record, archived bool, err error) {
	r, archived, err = rl.s.findTask(ctx, leader.ReadOptions{Level: leader.Stale}, id)
	if isTaskMissing(err) {
		return archive.Record{}, false, nil
	}
	return r, archived, err
}

// prepareRelatedTask reports whether the archived record of a child or an input can be loaded back
// into the state with the task that is being retried. It also uploads the record's large values. An
// empty record stands for a task that was not found, and gives false.
func (rl *reloader) prepareRelatedTask(ctx context.Context, r archive.Record) (ok bool, err error) {
	if r.Task == nil || r.WithoutPayload || r.Broadcast() != nil {
		return false, nil
	}
	// Once an unsuccessful task is back in the state, any caller could retry it. Load it only if
	// that would not run an outdated payload after a newer task with the same unique key (S28).
	if r.State != fsm.Succeeded && !r.IsReplaced() {
		err = rl.s.checkNewestWithUniqueKey(ctx, r.Task)
	}
	if errorReason(err) == reason.Outdated {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	missingRef, err := rl.uploadValues(ctx, r.Task)
	return missingRef == "", err
}

// uploadValues uploads the blobs of an archived task into the state. It returns the reference of
// the first blob that is missing, or "".
func (rl *reloader) uploadValues(ctx context.Context, t *fsm.Task) (missingRef string, _ error) {
	if err := rl.checkBlobLimit(t); err != nil {
		return "", err
	}
	for _, ref := range t.OwnedBlobs() {
		blob := &blobReader{s: rl.s, task: t.ID, ref: ref}
		err := rl.s.uploadFrom(ctx, t.Queue, ref, func(offset int) ([]byte, error) { return blob.readChunk(ctx, offset) })
		if errorReason(err) == reason.BlobGone {
			return ref, nil
		}
		if err != nil {
			return "", err
		}
	}
	return "", nil
}

// checkBlobLimit adds a task's blobs to the retry's total, and returns an error if that exceeds the
// cluster's limit for blobs. Checking before the upload avoids using space for a retry that must
// fail.
func (rl *reloader) checkBlobLimit(t *fsm.Task) error {
	for _, ref := range t.OwnedBlobs() {
		if !rl.blobRefs[ref] {
			rl.blobRefs[ref] = true
			rl.valueBytes += int64(blobref.Size(ref))
		}
	}
	if rl.valueBytes == 0 {
		return nil
	}
	if rl.blobLimit == 0 {
		rl.blobLimit = int64(rl.s.node.Status().Blobs.Limit)
	}
	if rl.valueBytes > rl.blobLimit {
		return statusError(codes.ResourceExhausted, reason.BlobsFull, fmt.Sprintf(
			"the retry needs at least %d MiB of large values from the archive, and the cluster has room for %d MiB: raise --blob-bytes",
			rl.valueBytes>>20, rl.blobLimit>>20), nil)
	}
	return nil
}

// storeInRetry stores the collected records in the retry, inline if they are small and otherwise as
// blobs.
func (rl *reloader) storeInRetry(ctx context.Context, retry *fsmpb.Retry, queue string) error {
	if rl.recordBytes == 0 {
		return nil
	}
	encoded, err := proto.Marshal(rl.records)
	if err != nil {
		return rl.s.toStatus(err)
	}
	if len(encoded) <= maxInlineArchivedBytes {
		retry.Archived = encoded
		return nil
	}
	for part := range slices.Chunk(encoded, blobref.MaxSize) {
		ref := blobref.Of(part)
		err := rl.s.uploadFrom(ctx, queue, ref, func(offset int) ([]byte, error) { return part[offset:min(offset+fsm.BlobChunk, len(part))], nil })
		if err != nil {
			return err
		}
		retry.ArchivedBlobs = append(retry.ArchivedBlobs, ref)
	}
	return nil
}
