package rpc

import (
	"cmp"
	"context"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// blobReader reads a task's blob from the state or from the archive. The blob can move between them
// at any time.
type blobReader struct {
	s    *Server
	task uint64
	ref  string

	part       []byte // the part of the blob that was last read from the archive
	partOffset int
}

// readChunk returns the chunk that starts at offset, or a status error. Offsets must ascend from
// call to call.
func (r *blobReader) readChunk(ctx context.Context, offset int) ([]byte, error) {
	if offset < r.partOffset+len(r.part) {
		rest := r.part[offset-r.partOffset:]
		return rest[:min(len(rest), fsm.BlobChunk)], nil
	}
	if data, err := r.readFromState(ctx, offset); data != nil || err != nil {
		return data, err
	}
	r.partOffset = offset - offset%fsm.ValuePartBytes
	found, err := r.s.node.SearchArchive(ctx, archive.ValueQuery(r.task, r.ref, r.partOffset))
	if err != nil {
		return nil, r.s.toStatus(err)
	}
	if len(found.Records) > 0 {
		r.part = found.Records[0].Payload
		return r.readChunk(ctx, offset)
	}
	r.part = nil
	if data, err := r.readFromState(ctx, offset); data != nil || err != nil { // a retry may have loaded the blob back into the state
		return data, err
	}
	detail := "has been removed by retention, and the archive does not have this large value"
	if found.Incomplete {
		detail += "; " + incompleteArchiveWarning
	}
	return nil, blobGoneError(r.task, detail)
}

func (r *blobReader) readFromState(ctx context.Context, offset int) (data []byte, _ error) {
	_, err := r.s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { data = m.ReadBlob(r.ref, offset) })
	if err != nil {
		return nil, r.s.toStatus(err)
	}
	return data, nil
}

// inlineArchivedValues replaces the blob references in an archived task with their bytes. It leaves
// the references that the archive cannot resolve, and returns the first read error.
func inlineArchivedValues(ctx context.Context, a *archive.Archive, t *taskraftv1.Task) (firstErr error) {
	load := func(ref *string, data *[]byte) {
		value, err := a.ReadValue(ctx, t.GetId(), *ref, blobref.Size(*ref))
		firstErr = cmp.Or(firstErr, err)
		if value != nil {
			*ref, *data = "", value
		}
	}
	load(&t.Spec.PayloadBlob, &t.Spec.Payload)
	load(&t.ResultBlob, &t.Result)
	for _, step := range t.GetSteps() {
		load(&step.ResultBlob, &step.Result)
	}
	return firstErr
}

// uploadFrom stores a blob in the replicated state, unless the state already has it. It gets the
// blob's bytes one chunk at a time, by calling the read function.
func (s *Server) uploadFrom(ctx context.Context, queue, ref string, read func(offset int) ([]byte, error)) error {
	size := blobref.Size(ref)
	chunk := func(upload uint64, offset int) (*fsmpb.WriteBlob, error) {
		data, err := read(offset)
		w := &fsmpb.WriteBlob{Upload: upload, Offset: uint32(offset), Data: data}
		if offset+len(data) == size {
			w.Blob = ref
		}
		return w, err
	}
	first, err := chunk(0, 0) // read before opening the upload, so that a missing value reserves no space
	if err != nil {
		return err
	}
	res, _, err := s.proposeBlob(ctx, &fsmpb.OpenBlob{Size: uint32(size), Blob: ref, Queue: queue, First: first}, nil)
	for offset := fsm.BlobChunk; err == nil && res.Outcome == fsm.Accepted && offset < size; offset += fsm.BlobChunk {
		var next *fsmpb.WriteBlob
		next, err = chunk(res.IDs[0], offset)
		if err == nil {
			_, _, err = s.proposeBlob(ctx, nil, next)
		}
		if err != nil {
			s.abortUpload(ctx, res.IDs[0])
		}
	}
	return err
}
