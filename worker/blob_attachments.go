package worker

import (
	"context"
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/internal/codec/blobref"
)

// Attachment downloads one of the running task's attachments. ref is the attachment's reference,
// which the submitter usually puts into the payload.
func Attachment(ctx context.Context, ref string) ([]byte, error) {
	if attemptFrom(ctx) == nil {
		return nil, errNoHandler
	}
	return downloadBlob(ctx, 0, ref)
}

// Attach uploads an attachment of 1 byte to 16 MiB and returns its reference, which you usually put
// into the result. The blob is added to the task's attachments only if this attempt succeeds, so a
// workflow should call Attach after its last wait. An attempt can attach up to 256 blobs. Package
// sealed does not encrypt attachments.
//
// Attach blocks while the cluster's blob storage is full. The handler must return any error from Attach.
func Attach(ctx context.Context, data []byte) (string, error) {
	a := attemptFrom(ctx)
	if a == nil {
		return "", errNoHandler
	}
	a.attachMu.Lock()
	defer a.attachMu.Unlock()
	earlier := a.success.GetAttachments()
	if len(data) == 0 || len(data) > blobref.MaxSize || len(earlier) == blobref.MaxAttachments {
		return "", Permanent(fmt.Errorf("attachment %d has %d bytes, want at most %d attachments of 1 byte to 16 MiB", len(earlier)+1, len(data), blobref.MaxAttachments))
	}
	ref, err := uploadBlob(ctx, data, 0)
	if err == nil && !slices.Contains(earlier, ref) {
		a.success.Attachments = append(earlier, ref)
	}
	return ref, err
}
