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

// attachTimeout is the shortest time for which a first attempt waits for room while it occupies some.
const attachTimeout = 20 * time.Second

// Attachment downloads one of the running task's attachments. Its reference is usually a part of the payload.
func Attachment(ctx context.Context, ref string) ([]byte, error) {
	if attemptFrom(ctx) == nil {
		return nil, errNoHandler
	}
	return downloadBlob(ctx, 0, ref)
}

// Attach uploads 1 byte to 16 MiB, and returns the reference, which you usually put into the result. The blob joins the
// task's attachments if this attempt succeeds, so call it after a workflow's last wait. An attempt can attach 256 blobs.
// They are not sealed.
//
// Attach waits while the cluster has no room. Below feature level 6, attempts that have attached a part of their blobs could
// wait for each other forever, so they get a [Snooze] after a while. The handler must return any error.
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
		if s, _ := w.blobs.Status(ctx); s != nil && uint64(total) > s.GetLimit() { // the next attempt asks again
			return "", Permanent(fmt.Errorf("attachments of %d bytes exceed the cluster's --blob-bytes of %d", total, s.GetLimit()))
		}
		return "", fmt.Errorf("%w (%w)", err, Snooze(rand.N(attachTimeout)))
	}
	if err == nil && !slices.Contains(earlier, ref) {
		a.success.Attachments = append(earlier, ref)
	}
	return ref, err
}
