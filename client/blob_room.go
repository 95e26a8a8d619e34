package client

import (
	"context"
	"slices"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Blobs returns the limits for large values and the bytes in use, or nil below feature level 5.
func (c *Client) Blobs(ctx context.Context) (*taskraftv1.BlobStatus, error) {
	ctx, cancel := c.withCallTimeout(ctx, 0)
	defer cancel()
	s, err := c.blobs.Status(ctx)
	return s, wrapError("get the status of blobs", err, false)
}

// SetBlobBytes limits the total size of large values and attachments, and returns the limit now in effect. It is at
// least 32 MiB, and zero restores the default of 2 GiB. It requires feature level 5.
func (c *Client) SetBlobBytes(ctx context.Context, limit uint64) (uint64, error) {
	var resp *taskraftv1.SetRetentionResponse
	err := c.callLeader(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		if err = c.checkVersion(ctx, conn, feature.Blobs); err == nil { // an older master would reset the number of records
			resp, err = taskraftv1.NewClusterServiceClient(conn).SetRetention(ctx, &taskraftv1.SetRetentionRequest{BlobBytes: &limit})
		}
		return err
	})
	c.reportWarnings(resp.GetWarnings())
	return resp.GetBlobBytes(), wrapError("set the limit for blobs", err, true)
}

// ReleaseAttachments frees the attachments of SUCCEEDED tasks that you have submitted or may operate, and keeps their
// records. It ignores other tasks.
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
