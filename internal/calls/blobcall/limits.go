package blobcall

import (
	"context"
	"fmt"
	"math"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// AlwaysInlineBytes is the size up to which a value is sent inline without first fetching the
	// cluster's limits.
	AlwaysInlineBytes = 64 << 10
	// MaxInlineBytes is the size of the largest value that any master accepts inside a message.
	MaxInlineBytes = 1 << 20
	// SealedType is the content type of an encrypted value, whose size limit is slightly higher
	// than that of other values.
	SealedType = "application/vnd.taskraft.sealed"

	blobFeatureLevel = 5 // the feature level that introduces blobs (feature.Blobs)
	// negativeCacheTTL is how long Limits caches the response that the cluster does not support
	// blobs.
	negativeCacheTTL = 2 * time.Second
)

// Limits returns the leader's limits on blobs, possibly from a cache. It returns nil if the cluster
// does not support blobs yet.
func (c *Client) Limits(ctx context.Context) (*taskraftv1.BlobStatus, error) {
	if s := c.status.Load(); s != nil && (s.blobs != nil || time.Since(s.fetchedAt) < negativeCacheTTL) {
		return s.blobs, nil
	}
	return c.Status(ctx)
}

// Status is like [Client.Limits], but bypasses the cache and refreshes it.
func (c *Client) Status(ctx context.Context) (blobs *taskraftv1.BlobStatus, err error) {
	err = c.tracker.Do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		s, err := taskraftv1.NewClusterServiceClient(conn).GetStatus(ctx, &taskraftv1.GetStatusRequest{})
		blobs = s.GetBlobs()
		if err != nil || blobs != nil || s.GetNewestFeatureLevel() < blobFeatureLevel {
			return err
		}
		// The response may have come from a follower that has not yet applied the feature level
		// that introduces blobs, because any master responds to GetStatus. A follower redirects a
		// linearizable read to the leader, so make such a read before asking for the status again.
		_, err = taskraftv1.NewTaskServiceClient(conn).GetTask(ctx, &taskraftv1.GetTaskRequest{Id: math.MaxInt64, Consistency: taskraftv1.Consistency_LINEARIZABLE})
		if leaderconn.IsRetryable(err) {
			return err
		}
		s, err = taskraftv1.NewClusterServiceClient(conn).GetStatus(ctx, &taskraftv1.GetStatusRequest{})
		blobs = s.GetBlobs()
		return err
	})
	if err == nil {
		c.status.Store(&cachedStatus{blobs, time.Now()})
	}
	return blobs, err
}

type cachedStatus struct {
	blobs     *taskraftv1.BlobStatus
	fetchedAt time.Time
}

// CheckSize returns an error that names the limit if a value is too large for a blob.
func CheckSize(data []byte, contentType string) error {
	return blobref.CheckSize(len(data), contentType == SealedType)
}

// CheckInline returns an error if a value is too large for a cluster without blobs.
func CheckInline(data []byte, limit int) error {
	if len(data) <= limit {
		return nil
	}
	return fmt.Errorf("got %d bytes, want at most %d: up to 16 MiB needs feature level %d (taskraft cluster finalize)", len(data), limit, blobFeatureLevel)
}
