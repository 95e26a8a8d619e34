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
	// AlwaysInlineBytes is the size up to which a value is sent inline without asking the masters.
	AlwaysInlineBytes = 64 << 10
	// MaxInlineBytes is the largest value that any master accepts inside a message.
	MaxInlineBytes = 1 << 20
	// SealedType is the content type of an encrypted value, which may be a little larger than others.
	SealedType = "application/vnd.taskraft.sealed"

	blobFeatureLevel = 5 // feature.Blobs
	negativeCacheTTL = 2 * time.Second
)

// Limits returns the leader's limits, which may be cached, or nil if the cluster has no blobs yet.
func (c *Client) Limits(ctx context.Context) (*taskraftv1.BlobStatus, error) {
	if s := c.status.Load(); s != nil && (s.blobs != nil || time.Since(s.fetchedAt) < negativeCacheTTL) {
		return s.blobs, nil
	}
	return c.Status(ctx)
}

// Status is like [Client.Limits], and always asks the leader.
func (c *Client) Status(ctx context.Context) (blobs *taskraftv1.BlobStatus, err error) {
	err = c.tracker.Do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		s, err := taskraftv1.NewClusterServiceClient(conn).GetStatus(ctx, &taskraftv1.GetStatusRequest{})
		if blobs = s.GetBlobs(); err != nil || blobs != nil || s.GetNewestFeatureLevel() < blobFeatureLevel {
			return err
		}
		// Any master answers, also one that has not applied the feature level yet. A linearizable read finds the leader.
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
