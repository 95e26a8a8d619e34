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
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/reason"
)

const (
	// maxInlineRecordBytes is the size up to which a retry's records travel in its command, and not as blobs.
	maxInlineRecordBytes = fsm.BlobChunk
	// maxReloadedBytes is the size of a retry's records from which it takes no more of them.
	maxReloadedBytes = 64 << 20
	// maxMissingRecords is how many absent records a retry looks for, before it gives up on the rest.
	maxMissingRecords = 1000
	// roundsPerGeneration exceeds the rounds that a task's step keys have had in one generation.
	roundsPerGeneration = 1 << 20
)

// reloader collects what a retry needs from the archive.
type reloader struct {
	s           *Server
	records     *fsmpb.ArchivedTasks
	recordBytes int

	values     map[string]bool // the blobs of the records
	valueBytes int64
	blobLimit  int64 // 0: not looked up yet
}

// attachArchived adds to a retry the archived records that it needs, and uploads their large values. r is the task to
// retry, and erased the number of erasures before it was looked up.
func (s *Server) attachArchived(ctx context.Context, retry *fsmpb.Retry, r archive.Record, archived bool, erased uint64) error {
	ctx = leader.WithToken(ctx, leader.Token{}) // the caller may have no permission to read the values, and must not gain it
	rl := &reloader{s: s, records: &fsmpb.ArchivedTasks{Erased: erased}, values: map[string]bool{}}
	if archived {
		if err := rl.addTask(ctx, retry, r); err != nil {
			return err
		}
	}
	if !retry.AtOnce {
		if err := rl.addCallers(ctx, r.Task); err != nil {
			return err
		}
	}
	if archived {
		if err := rl.addRelated(ctx, retry, r.Task); err != nil {
			return err
		}
	}
	return rl.attach(ctx, retry, r.Queue)
}

func (rl *reloader) add(to *[]*fsmpb.ArchivedTask, r archive.Record) error {
	a, err := fsm.ArchivedTaskToProto(r.Task, r.Number)
	if err != nil {
		return rl.s.toStatus(err)
	}
	*to = append(*to, a)
	rl.recordBytes += proto.Size(a)
	return nil
}

func (rl *reloader) isFull() bool {
	return len(rl.records.Tasks)+len(rl.records.Callers) >= fsm.MaxReloaded || rl.recordBytes >= maxReloadedBytes
}

// addTask adds the task to retry.
func (rl *reloader) addTask(ctx context.Context, retry *fsmpb.Retry, r archive.Record) error {
	if r.WithoutPayload { // it has no step to go back to, and its steps get keys that they have not had
		retry.FromStep = ""
		if r.HasSteps {
			r.EditSteps().Round = r.Generation * roundsPerGeneration
		}
	}
	kept := fsm.WithoutDiscarded(r.Task, retry.FromStep, retry.Change)
	switch missingRef, err := rl.uploadValues(ctx, kept); {
	case err != nil:
		return err
	case missingRef == "":
		return rl.add(&rl.records.Tasks, r)
	case slices.Contains(kept.Blobs().GetAttachments(), missingRef):
		return cannotRetryError(r.ID, "its files were not kept: submit it again")
	case missingRef == kept.Blobs().GetPayload() || missingRef == kept.InputBlob():
		return cannotRetryError(r.ID, payloadNotKeptMessage)
	default:
		step := kept.Steps().Done[slices.IndexFunc(kept.Steps().Done, func(d fsm.Step) bool { return d.Blob == missingRef })]
		return cannotRetryError(r.ID, "a step's large result was not kept: to do that step again, retry it from "+quoted(step.Name)+" (--from)")
	}
}

// addCallers adds the archived workflows above a task.
func (rl *reloader) addCallers(ctx context.Context, t *fsm.Task) error {
	for t.IsChild() && !rl.isFull() {
		r, archived, err := rl.findTask(ctx, t.Extras.Follows)
		if r.Task == nil || !r.State.Terminal() || r.State == fsm.Succeeded {
			return err
		}
		if archived {
			if err := rl.add(&rl.records.Callers, r); err != nil {
				return err
			}
		}
		t = r.Task
	}
	return nil
}

// addRelated adds the children and inputs of a task that can be loaded. The state machine rejects the retry if it
// cannot do without one of the others.
func (rl *reloader) addRelated(ctx context.Context, retry *fsmpb.Retry, t *fsm.Task) error {
	added, absent := make(map[uint64]*fsm.Task), 0
	for id, needed := range fsm.RecordsForRetry(t, retry.FromStep, retry.AtOnce, added) {
		if rl.isFull() || absent == maxMissingRecords {
			break
		}
		if added[id] != nil {
			continue
		}
		r, archived, err := rl.findTask(ctx, id)
		if err != nil {
			return err
		}
		if r.Task != nil && !archived {
			continue
		}
		switch ok, err := rl.prepare(ctx, r); {
		case err != nil:
			return err
		case !ok && needed:
			return nil
		case !ok:
			absent++
			continue
		}
		added[id] = r.Task
		if err := rl.add(&rl.records.Tasks, r); err != nil {
			return err
		}
	}
	return nil
}

// findTask is Server.findTask with an empty record for a task that is gone.
func (rl *reloader) findTask(ctx context.Context, id uint64) (r archive.Record, archived bool, err error) {
	r, archived, err = rl.s.findTask(ctx, leader.ReadOptions{Level: leader.Stale}, id)
	if isTaskMissing(err) {
		return archive.Record{}, false, nil
	}
	return r, archived, err
}

// prepare reports whether a record, which may be empty, can be loaded beside the task to retry, and uploads its values.
func (rl *reloader) prepare(ctx context.Context, r archive.Record) (ok bool, err error) {
	if r.Task == nil || r.WithoutPayload || r.Broadcast() != nil {
		return false, nil
	}
	if r.State != fsm.Succeeded && !r.IsReplaced() { // in the table, anybody could retry it (S28)
		err = rl.s.checkNewestVersion(ctx, r.Task)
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

// uploadValues puts the blobs of an archived task into the table, and returns the first one that is gone, or "".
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

// checkBlobLimit rejects a retry whose blobs, with those of a task, exceed the whole limit, before they take room in vain.
func (rl *reloader) checkBlobLimit(t *fsm.Task) error {
	for _, ref := range t.OwnedBlobs() {
		if !rl.values[ref] {
			rl.values[ref] = true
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

// attach puts the records into the retry.
func (rl *reloader) attach(ctx context.Context, retry *fsmpb.Retry, queue string) error {
	if rl.recordBytes == 0 {
		return nil
	}
	encoded, err := proto.Marshal(rl.records)
	if err != nil {
		return rl.s.toStatus(err)
	}
	if len(encoded) <= maxInlineRecordBytes {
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
