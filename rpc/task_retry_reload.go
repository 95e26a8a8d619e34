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
	// inlineRecords is the size up to which a retry's records travel in its command, and not as blobs.
	inlineRecords = fsm.BlobChunk
	// maxReloadedBytes is the size of a retry's records from which it takes no more of them.
	maxReloadedBytes = 64 << 20
	// maxAbsent is how many absent records a retry looks for, before it gives up on the rest.
	maxAbsent = 1000
	// roundsPerGeneration exceeds the rounds that a task's step keys have had in one generation.
	roundsPerGeneration = 1 << 20
)

// reload collects what a retry needs from the archive.
type reload struct {
	s       *Server
	brought *fsmpb.ArchivedTasks
	bytes   int

	values     map[string]bool // the blobs of the records
	valueBytes int64
	blobLimit  int64 // 0: not looked up yet
}

// bringArchived adds to a retry the archived records that it needs, and uploads their large values. r is the task to
// retry, and erased the number of erasures before it was looked up.
func (s *Server) bringArchived(ctx context.Context, retry *fsmpb.Retry, r archive.Record, archived bool, erased uint64) error {
	ctx = leader.WithToken(ctx, leader.Token{}) // the caller may have no permission to read the values, and must not gain it
	x := &reload{s: s, brought: &fsmpb.ArchivedTasks{Erased: erased}, values: map[string]bool{}}
	if archived {
		if err := x.addTask(ctx, retry, r); err != nil {
			return err
		}
	}
	if !retry.AtOnce {
		if err := x.addCallers(ctx, r.Task); err != nil {
			return err
		}
	}
	if archived {
		if err := x.addRelated(ctx, retry, r.Task); err != nil {
			return err
		}
	}
	return x.attach(ctx, retry, r.Queue)
}

func (x *reload) add(to *[]*fsmpb.ArchivedTask, r archive.Record) error {
	a, err := fsm.ArchivedTaskToProto(r.Task, r.Number)
	if err != nil {
		return x.s.statusOf(err)
	}
	*to = append(*to, a)
	x.bytes += proto.Size(a)
	return nil
}

func (x *reload) full() bool {
	return len(x.brought.Tasks)+len(x.brought.Callers) >= fsm.MaxReloaded || x.bytes >= maxReloadedBytes
}

// addTask adds the task to retry.
func (x *reload) addTask(ctx context.Context, retry *fsmpb.Retry, r archive.Record) error {
	if r.WithoutPayload { // it has no step to go back to, and its steps get keys that they have not had
		retry.FromStep = ""
		if r.HasSteps {
			r.EditSteps().Round = r.Generation * roundsPerGeneration
		}
	}
	kept := fsm.WithoutDiscarded(r.Task, retry.FromStep, retry.Change)
	switch gone, err := x.uploadValues(ctx, kept); {
	case err != nil:
		return err
	case gone == "":
		return x.add(&x.brought.Tasks, r)
	case slices.Contains(kept.Blobs().GetAttachments(), gone):
		return notRetried(r.ID, "its files were not kept: submit it again")
	case gone == kept.Blobs().GetPayload() || gone == kept.InputBlob():
		return notRetried(r.ID, payloadNotKept)
	default:
		step := kept.Steps().Done[slices.IndexFunc(kept.Steps().Done, func(d fsm.Step) bool { return d.Blob == gone })]
		return notRetried(r.ID, "a step's large result was not kept: to do that step again, retry it from "+quoted(step.Name)+" (--from)")
	}
}

// addCallers adds the archived workflows above a task.
func (x *reload) addCallers(ctx context.Context, t *fsm.Task) error {
	for t.IsChild() && !x.full() {
		r, archived, err := x.lookUp(ctx, t.Extras.Follows)
		if r.Task == nil || !r.State.Terminal() || r.State == fsm.Succeeded {
			return err
		}
		if archived {
			if err := x.add(&x.brought.Callers, r); err != nil {
				return err
			}
		}
		t = r.Task
	}
	return nil
}

// addRelated adds the children and inputs of a task that can be loaded. The state machine rejects the retry if it
// cannot do without one of the others.
func (x *reload) addRelated(ctx context.Context, retry *fsmpb.Retry, t *fsm.Task) error {
	added, absent := make(map[uint64]*fsm.Task), 0
	for id, needed := range fsm.RecordsForRetry(t, retry.FromStep, retry.AtOnce, added) {
		if x.full() || absent == maxAbsent {
			break
		}
		if added[id] != nil {
			continue
		}
		r, archived, err := x.lookUp(ctx, id)
		if err != nil {
			return err
		}
		if r.Task != nil && !archived {
			continue
		}
		switch ok, err := x.prepare(ctx, r); {
		case err != nil:
			return err
		case !ok && needed:
			return nil
		case !ok:
			absent++
			continue
		}
		added[id] = r.Task
		if err := x.add(&x.brought.Tasks, r); err != nil {
			return err
		}
	}
	return nil
}

// lookUp is Server.lookUp with an empty record for a task that is gone.
func (x *reload) lookUp(ctx context.Context, id uint64) (r archive.Record, archived bool, err error) {
	r, archived, err = x.s.lookUp(ctx, leader.ReadOptions{Level: leader.Stale}, id)
	if isAbsent(err) {
		return archive.Record{}, false, nil
	}
	return r, archived, err
}

// prepare reports whether a record, which may be empty, can be loaded beside the task to retry, and uploads its values.
func (x *reload) prepare(ctx context.Context, r archive.Record) (ok bool, err error) {
	if r.Task == nil || r.WithoutPayload || r.Broadcast() != nil {
		return false, nil
	}
	if r.State != fsm.Succeeded && !r.IsReplaced() { // in the table, anybody could retry it (S28)
		err = x.s.checkNewestVersion(ctx, r.Task)
	}
	if reasonOf(err) == reason.Outdated {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	gone, err := x.uploadValues(ctx, r.Task)
	return gone == "", err
}

// uploadValues puts the blobs of an archived task into the table, and returns the first one that is gone, or "".
func (x *reload) uploadValues(ctx context.Context, t *fsm.Task) (gone string, _ error) {
	if err := x.checkFit(t); err != nil {
		return "", err
	}
	for _, ref := range t.OwnedBlobs() {
		blob := &blobReader{s: x.s, task: t.ID, ref: ref}
		err := x.s.uploadFrom(ctx, t.Queue, ref, func(offset int) ([]byte, error) { return blob.chunk(ctx, offset) })
		if reasonOf(err) == reason.BlobGone {
			return ref, nil
		}
		if err != nil {
			return "", err
		}
	}
	return "", nil
}

// checkFit rejects a retry whose blobs, with those of a task, exceed the whole limit, before they take room in vain.
func (x *reload) checkFit(t *fsm.Task) error {
	for _, ref := range t.OwnedBlobs() {
		if !x.values[ref] {
			x.values[ref] = true
			x.valueBytes += int64(blobref.Size(ref))
		}
	}
	if x.valueBytes == 0 {
		return nil
	}
	if x.blobLimit == 0 {
		x.blobLimit = int64(x.s.node.Status().Blobs.Limit)
	}
	if x.valueBytes > x.blobLimit {
		return statusError(codes.ResourceExhausted, reason.BlobsFull, fmt.Sprintf(
			"the retry needs at least %d MiB of large values from the archive, and the cluster has room for %d MiB: raise --blob-bytes",
			x.valueBytes>>20, x.blobLimit>>20), nil)
	}
	return nil
}

// attach puts the records into the retry.
func (x *reload) attach(ctx context.Context, retry *fsmpb.Retry, queue string) error {
	if x.bytes == 0 {
		return nil
	}
	encoded, err := proto.Marshal(x.brought)
	if err != nil {
		return x.s.statusOf(err)
	}
	if len(encoded) <= inlineRecords {
		retry.Archived = encoded
		return nil
	}
	for part := range slices.Chunk(encoded, blobref.MaxSize) {
		ref := blobref.Of(part)
		err := x.s.uploadFrom(ctx, queue, ref, func(offset int) ([]byte, error) { return part[offset:min(offset+fsm.BlobChunk, len(part))], nil })
		if err != nil {
			return err
		}
		retry.ArchivedBlobs = append(retry.ArchivedBlobs, ref)
	}
	return nil
}
