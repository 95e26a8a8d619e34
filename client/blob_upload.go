package client

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxUploadTries limits how many times one call uploads its blobs. One upload may not be enough,
// because uploads expire and a concurrent submit can consume them.
const maxUploadTries = 50

// minClusterBlobBytes is the lowest limit that a cluster can have for the total size of large
// values.
const minClusterBlobBytes = 32 << 20

// Upload stores a blob of 1 byte to 16 MiB for tasks of a queue, and returns a reference to use in
// [Task.Attachments] or [Task.PayloadBlob]. Submit the tasks within 10 minutes. If the submit fails
// with reason.NoBlob, upload the blob again.
//
// You need not call Upload for a large Payload, which is uploaded automatically.
func (c *Client) Upload(ctx context.Context, queue string, data []byte) (string, error) {
	const op = "upload"
	if len(data) == 0 {
		return "", invalidArgument(op, fieldError("data", "missing"))
	}
	if err := blobcall.CheckSize(data, ""); err != nil {
		return "", invalidArgument(op, fieldError("data", "%v", err))
	}
	ref := blobref.Of(data)
	if err := c.uploadAll(ctx, op, []blobUpload{{queue, ref, data}}); err != nil {
		return "", err
	}
	return ref, nil
}

// blobUpload is a blob to upload, with its reference and the queue that is charged for it.
type blobUpload struct {
	queue, ref string
	data       []byte
}

func (c *Client) uploadAll(ctx context.Context, op string, uploads []blobUpload) error {
	size := 0
	for _, u := range uploads {
		size += len(u.data)
	}
	ctx, cancel := c.withCallTimeout(ctx, size)
	defer cancel()
	if err := c.checkTotalSize(ctx, op, uploads); err != nil {
		return err
	}
	return wrapError(op, blobcall.ForEachConcurrently(uploads, func(u blobUpload) error {
		return c.blobs.Upload(ctx, blobcall.Owner{Queue: cmp.Or(u.queue, "default")}, u.ref, u.data)
	}), false)
}

// checkTotalSize rejects the uploads of one call if their total size exceeds the cluster's limit.
// The call could never succeed, and its uploads would only take blob capacity away from other
// tasks.
func (c *Client) checkTotalSize(ctx context.Context, op string, uploads []blobUpload) error {
	counted, total := make(map[string]bool), uint64(0)
	for _, u := range uploads {
		if !counted[u.ref] {
			counted[u.ref] = true
			total += uint64(len(u.data))
		}
	}
	if total <= minClusterBlobBytes {
		return nil
	}
	status, err := c.blobs.Status(ctx)
	if err != nil || status == nil || total <= status.GetLimit() {
		return wrapError(op, err, false)
	}
	return &Error{Op: op, Code: codes.ResourceExhausted, Reason: reason.BlobsFull, Message: fmt.Sprintf(
		"the large payloads have %d bytes together, and the cluster's --blob-bytes is %d: submit fewer at a time, or raise that limit", total, status.GetLimit())}
}

// largePayloads are the payloads that a call sends as blobs.
type largePayloads struct {
	uploads []blobUpload
	// hasUserBlobRefs is true if the caller has supplied blob references of its own. The Client does
	// not have their bytes, so it cannot upload them again.
	hasUserBlobRefs bool
}

// extractLargePayloads replaces each payload in specs that is too large to send inline with a blob
// reference, and returns the blobs to upload. fieldName names the payload field in errors, and a
// "[]" in it is filled with the index of the task.
func (c *Client) extractLargePayloads(ctx context.Context, op, fieldName string, specs ...*taskraftv1.TaskSpec) (large largePayloads, _ error) {
	var seen map[[2]string]bool
	for i, s := range specs {
		large.hasUserBlobRefs = large.hasUserBlobRefs || s.PayloadBlob != "" || len(s.Attachments) > 0
		if len(s.Payload) <= blobcall.AlwaysInlineBytes || s.Broadcast != nil {
			continue
		}
		limits, err := c.blobLimits(ctx)
		if err != nil {
			return large, wrapError(op, err, false)
		}
		if err := blobcall.CheckSize(s.Payload, s.ContentType); err != nil {
			return large, invalidArgument(op, fieldError(strings.Replace(fieldName, "[]", fmt.Sprintf("[%d]", i), 1), "%v", err))
		}
		if len(s.Payload) <= int(limits.GetMaxPayload()) {
			continue
		}
		if seen == nil {
			seen = make(map[[2]string]bool)
		}
		u := blobUpload{s.Queue, blobref.Of(s.Payload), s.Payload}
		if key := [2]string{u.queue, u.ref}; !seen[key] {
			seen[key], large.uploads = true, append(large.uploads, u)
		}
		s.Payload, s.PayloadBlob = nil, u.ref
	}
	return large, nil
}

// blobLimits returns the masters' limits for large values. They are fetched once, and then cached.
func (c *Client) blobLimits(ctx context.Context) (*taskraftv1.BlobStatus, error) {
	ctx, cancel := c.withCallTimeout(ctx, 0)
	defer cancel()
	return c.blobs.Limits(ctx)
}

// mutateWithBlobs is like mutate, for a call that may have large payloads. It uploads them only
// after the masters have reported a missing blob, so that rejected and duplicate calls cost no
// upload.
func mutateWithBlobs[Resp positionedResponse](ctx context.Context, c *Client, op string, large largePayloads, call mutation[Resp]) (Resp, error) {
	var backoff leaderconn.Backoff
	for round := 0; ; round++ {
		resp, err := mutate(ctx, c, op, call)
		if large.uploads == nil || !hasReason(err, reason.NoBlob) || round == maxUploadTries || (large.hasUserBlobRefs && round > 0) {
			return resp, err
		}
		if round > 0 {
			backoff.Wait(ctx, nil)
		}
		if err := c.uploadAll(ctx, op, large.uploads); err != nil {
			return resp, err
		}
	}
}

// mayHaveBlobs reports whether t may refer to blobs. Such a task is submitted in a separate call,
// so that no other task waits for its upload.
func (t *Task) mayHaveBlobs() bool {
	return len(t.Payload) > blobcall.AlwaysInlineBytes || t.PayloadBlob != "" || len(t.Attachments) > 0
}
