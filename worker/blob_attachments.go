package worker

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/internal/codec/blobref"
)

// attachTimeout is how long Attach waits for space in the blob storage before it gives up. It
// applies only below feature level 6, and only if the attempt has already uploaded other
// attachments. Attach adds jitter, and doubles the timeout with each attempt of the task.
const attachTimeout = 20 * time.Second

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
// Attach blocks while the cluster's blob storage is full. Below feature level 6, attempts that have
// uploaded only some of their attachments could block each other forever, so Attach eventually
// returns a [Snooze] error to them. The handler must return any error from Attach.
func Attach(ctx context.Context, data []byte) (string, error) {
	if err := requireLevel(ctx, feature.Blobs, "an attachment"); err != nil {
		return "", err
	}
	a, w := attemptFrom(ctx), recorderFrom(ctx).w
	a.attachMu.Lock()
	defer a.attachMu.Unlock()
	earlier := a.success.GetAttachments()
	if len(data) == 0 || len(data) > blobref.MaxSize || len(earlier) == blobref.MaxAttachments {
		return "", Permanent(fmt.Errorf("attachment %d has %d bytes, want at most %d attachments of 1 byte to 16 MiB", len(earlier)+1, len(data), blobref.MaxAttachments))
	}
	total, timeout := len(data), time.Duration(0)
	for _, ref := range earlier {
		total += blobref.Size(ref)
	}
	if len(earlier) > 0 && recorderFrom(ctx).recentLevel() < feature.Shares {
		timeout = (attachTimeout + rand.N(attachTimeout)) << min(max(a.task.Attempt-1, 0), 8)
	}
	ref, err := uploadBlob(ctx, data, timeout)
	if errors.Is(err, errBlobStorageFull) {
		if s, _ := w.blobs.Status(ctx); s != nil && uint64(total) > s.GetLimit() { // if Status fails, the next attempt repeats this check
			return "", Permanent(fmt.Errorf("attachments of %d bytes exceed the cluster's --blob-bytes of %d", total, s.GetLimit()))
		}
		return "", fmt.Errorf("%w (%w)", err, Snooze(rand.N(attachTimeout)))
	}
	if err == nil && !slices.Contains(earlier, ref) {
		a.success.Attachments = append(earlier, ref)
	}
	return ref, err
}
