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

// Download returns a blob of a task: an attachment, or a payload or result that a record has only as a reference.
// If retention has removed it, the call fails with reason.BlobGone.
func (c *Client) Download(ctx context.Context, id uint64, ref string) ([]byte, error) {
	var data []byte
	err := c.resolveBlob(ctx, id, 0, &ref, &data)
	return data, err
}

// Load returns a record with its large payload, result and step results in place of their references. A value that
// retention has removed keeps its reference, in PayloadBlob or ResultBlob. t is not changed.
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
			s.ResultBlob, s.Bundle, s.BundleOffset = "", "", 0
		}
	}
	return t, err
}

// LoadResult is like [Client.Load] for the result alone, and fails with reason.BlobGone if retention has removed it.
// It returns the record also with an error.
func (c *Client) LoadResult(ctx context.Context, t *taskraftv1.Task) (*taskraftv1.Task, error) {
	if t.GetResultBlob() == "" {
		return t, nil
	}
	t = proto.CloneOf(t)
	return t, c.resolveBlob(ctx, t.GetId(), 0, &t.ResultBlob, &t.Result)
}

// loadAfterRead completes a read of a whole record.
func (c *Client) loadAfterRead(ctx context.Context, t *taskraftv1.Task, err error) (*taskraftv1.Task, error) {
	if err != nil || c.keepReferences {
		return t, err
	}
	return c.Load(ctx, t)
}

// loadFinalResult completes the record of a finished task. The result of a failure may be gone: its error says enough.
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

// resolveBlob replaces a reference, if there is one, with its bytes.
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

func ignoreBlobGone(err error) error {
	if hasReason(err, reason.BlobGone) || hasReason(err, reason.Forgotten) {
		return nil
	}
	return err
}
