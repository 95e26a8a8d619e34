package client

import (
	"context"
	"slices"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Blobs returns the cluster's limits for large values, and the number of bytes in use.
func (c *Client) Blobs(ctx context.Context) (*taskraftv1.BlobStatus, error) {
	ctx, cancel := c.withCallTimeout(ctx, 0)
	defer cancel()
	s, err := c.blobs.Status(ctx)
	return s, wrapError("get the status of blobs", err, false)
}

// SetBlobBytes limits the total size of large values and attachments, and returns the resulting
// limit in bytes. The limit is at least 32 MiB, and zero restores the default of 2 GiB.
func (c *Client) SetBlobBytes(ctx context.Context, limit uint64) (uint64, error) {
	var resp *taskraftv1.SetRetentionResponse
	err := c.callLeader(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		resp, err = taskraftv1.NewClusterServiceClient(conn).SetRetention(ctx, &taskraftv1.SetRetentionRequest{BlobBytes: &limit})
		return err
	})
	c.reportWarnings(resp.GetWarnings())
	return resp.GetBlobBytes(), wrapError("set the limit for blobs", err, true)
}

// ReleaseAttachments frees the attachments of the given tasks, and keeps the tasks' records. It
// applies to SUCCEEDED tasks that you have submitted or have the permission to operate, and ignores
// all other tasks.
func (c *Client) ReleaseAttachments(ctx context.Context, ids ...uint64) error {
	for ids := range slices.Chunk(ids, maxTasksPerCall) {
		err := c.callLeader(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
			_, err := taskraftv1.NewBlobServiceClient(conn).ReleaseAttachments(ctx, &taskraftv1.ReleaseAttachmentsRequest{Ids: ids})
			return err
		})
		if err != nil {
			return wrapError("release attachments", err, true)
		}
	}
	return nil
}
