package blobcall

import (
	"context"

	"google.golang.org/grpc"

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
)

// Limits returns the leader's limits on blobs, possibly from a cache.
func (c *Client) Limits(ctx context.Context) (*taskraftv1.BlobStatus, error) {
	if s := c.status.Load(); s != nil {
		return s, nil
	}
	return c.Status(ctx)
}

// Status is like [Client.Limits], but bypasses the cache and refreshes it.
func (c *Client) Status(ctx context.Context) (blobs *taskraftv1.BlobStatus, err error) {
	err = c.tracker.Do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		s, err := taskraftv1.NewClusterServiceClient(conn).GetStatus(ctx, &taskraftv1.GetStatusRequest{})
		blobs = s.GetBlobs()
		return err
	})
	if err == nil {
		c.status.Store(blobs)
	}
	return blobs, err
}

// CheckSize returns an error that names the limit if a value is too large for a blob.
func CheckSize(data []byte, contentType string) error {
	return blobref.CheckSize(len(data), contentType == SealedType)
}
