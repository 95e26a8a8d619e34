package client

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Download returns the contents of one of a task's blobs. id is the task's id, and ref is the
// blob's reference. The blob is an attachment, or a large payload or result for which the task's
// record has only a reference. If retention has removed the blob, the call fails with
// reason.BlobGone.
func (c *Client) Download(ctx context.Context, id uint64, ref string) ([]byte, error) {
	var data []byte
	err := c.resolveBlob(ctx, id, 0, &ref, &data)
	return data, err
}

// Load downloads the large payload, result and step results of t, and returns a record that has
// these values in place of their references. A value that retention has removed keeps its
// reference, in PayloadBlob or ResultBlob. Load does not modify t.
func (c *Client) Load(ctx context.Context, t *taskraftv1.Task) (*taskraftv1.Task, error) {
	isLarge := func(s *taskraftv1.Step) bool { return s.GetResultBlob() != "" && !s.GetOmitted() }
	if t.GetSpec().GetPayloadBlob() == "" && t.GetResultBlob() == "" && !slices.ContainsFunc(t.GetSteps(), isLarge) {
		return t, nil
	}
	type blobField struct {
		ref  *string
		data *[]byte
	}
	t = proto.CloneOf(t)
	fields := []blobField{{&t.ResultBlob, &t.Result}}
	if s := t.GetSpec(); s != nil {
		fields = append(fields, blobField{&s.PayloadBlob, &s.Payload})
	}
	if err := blobcall.ForEachConcurrently(fields, func(v blobField) error { return ignoreBlobGone(c.resolveBlob(ctx, t.GetId(), 0, v.ref, v.data)) }); err != nil {
		return t, err
	}
	large := slices.DeleteFunc(slices.Clone(t.GetSteps()), func(s *taskraftv1.Step) bool { return !isLarge(s) })
	err := blobcall.FillSteps(large, func(ref string) ([]byte, error) {
		data, err := c.Download(ctx, t.GetId(), ref)
		return data, ignoreBlobGone(err)
	})
	for _, s := range large {
		if len(s.GetResult()) > 0 {
			s.ResultBlob = ""
			s.Bundle = ""
			s.BundleOffset = 0
		}
	}
	return t, err
}

// LoadResult is like [Client.Load], but downloads only the result. It fails with reason.BlobGone if
// retention has removed the result. It returns the record even if it also returns an error.
func (c *Client) LoadResult(ctx context.Context, t *taskraftv1.Task) (*taskraftv1.Task, error) {
	if t.GetResultBlob() == "" {
		return t, nil
	}
	t = proto.CloneOf(t)
	return t, c.resolveBlob(ctx, t.GetId(), 0, &t.ResultBlob, &t.Result)
}

// loadUnlessKeepReferences takes the results of a call that has read a task record, and downloads the record's
// large values. It returns t and err unchanged if the read failed or Config.KeepReferences is set.
func (c *Client) loadUnlessKeepReferences(ctx context.Context, t *taskraftv1.Task, err error) (*taskraftv1.Task, error) {
	if err != nil || c.keepReferences {
		return t, err
	}
	return c.Load(ctx, t)
}

// loadFinalResult downloads the large result of a finished task, unless Config.KeepReferences is
// set. If the task did not succeed, a result that retention has removed is not an error, because
// the task's own error describes the failure.
func (c *Client) loadFinalResult(ctx context.Context, t *taskraftv1.Task) (*taskraftv1.Task, error) {
	if c.keepReferences {
		return t, nil
	}
	t, err := c.LoadResult(ctx, t)
	if t.GetState() != taskraftv1.TaskState_SUCCEEDED {
		err = ignoreBlobGone(err)
	}
	return t, err
}

// resolveBlob downloads the blob whose reference is *ref into *data, and clears *ref. It does
// nothing if *ref is empty.
//
// If input is 0, the blob belongs to the task with the given id. Otherwise input is the id of one
// of that task's inputs (such as a dependency) or child tasks, and the blob belongs to that other
// task.
func (c *Client) resolveBlob(ctx context.Context, id, input uint64, ref *string, data *[]byte) (err error) {
	if *ref == "" {
		return nil
	}
	ctx, cancel := c.withCallTimeout(ctx, blobref.Size(*ref))
	defer cancel()
	if *data, err = c.blobs.Download(ctx, id, input, *ref); err != nil {
		return wrapError("download", err, false)
	}
	*ref = ""
	return nil
}

// ignoreBlobGone returns nil if err reports that retention has removed a blob or its task.
// Otherwise it returns err.
func ignoreBlobGone(err error) error {
	if hasReason(err, reason.BlobGone) || hasReason(err, reason.Forgotten) {
		return nil
	}
	return err
}
