package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// SaveSnapshot writes a backup of the cluster to w. If addr is empty, the backup comes from the
// leader and includes everything that was acknowledged before the call. Otherwise it comes from the
// master at that gRPC address, once that master has reached minIndex. The call is not retried, and
// after an error the data in w is unusable.
func (c *Client) SaveSnapshot(ctx context.Context, addr string, minIndex uint64, w io.Writer) error {
	const op = "save snapshot"
	if addr == "" {
		leader, err := c.Leader(ctx)
		if err != nil {
			return err
		}
		addr = leader.Addr
		if addr == "" {
			return fmt.Errorf("%s: %w", op, ErrNoLeader)
		}
	}
	conn, err := c.leaderConn.Conn(addr)
	if err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := taskraftv1.NewClusterServiceClient(conn).SaveSnapshot(ctx, &taskraftv1.SaveSnapshotRequest{MinIndex: minIndex})
	if err != nil {
		return wrapError(op, err, false)
	}
	for {
		chunk, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return wrapError(op, err, false)
		}
		if _, err := w.Write(chunk.GetData()); err != nil {
			return fmt.Errorf("%s: %w", op, err)
		}
	}
}

// restoreChunkBytes is how much of a backup one stream message carries.
const restoreChunkBytes = 256 << 10

// RestoreSnapshot restores the backup in r into this cluster. The cluster must be new: nothing may
// ever have been submitted to it or configured in it. The restore is atomic. If the leader fails
// during the call, the backup is read again from its start and sent to the next leader.
//
// The restored cluster is paused, because it would repeat the work that has finished since the
// backup. [Client.ResumeCluster] starts it.
func (c *Client) RestoreSnapshot(ctx context.Context, r io.ReadSeeker) (*taskraftv1.RestoreSnapshotResponse, error) {
	return c.RestoreSnapshotWith(ctx, r, RestoreOptions{})
}

// RestoreOptions are the options of RestoreSnapshotWith.
type RestoreOptions struct {
	// KeepTokens restores the backup's tokens, too. They work only if the new cluster has the old
	// cluster's key. Some of them may have been revoked after the backup was taken.
	KeepTokens bool
	// Resume starts the restored cluster immediately. Use it if nothing has run since the backup.
	Resume bool
}

// RestoreSnapshotWith is like [Client.RestoreSnapshot], with options.
func (c *Client) RestoreSnapshotWith(ctx context.Context, r io.ReadSeeker, o RestoreOptions) (*taskraftv1.RestoreSnapshotResponse, error) {
	const op = "restore snapshot"
	first := &taskraftv1.SnapshotChunk{KeepTokens: o.KeepTokens, Paused: !o.Resume, RestoreId: make([]byte, 16)}
	rand.Read(first.RestoreId)
	var out *taskraftv1.RestoreSnapshotResponse
	err := c.leaderConn.Do(ctx, func(tryCtx context.Context, conn grpc.ClientConnInterface) (err error) {
		out, err = sendBackup(tryCtx, conn, first, r)
		return err
	})
	return out, wrapError(op, err, true)
}

// ResumeCluster ends the pauses of queues, schedules, timers and retention that a restore has added. Pauses
// from before the backup, and those set since the restore, stay. It requires feature level 8.
func (c *Client) ResumeCluster(ctx context.Context) (*taskraftv1.ResumeClusterResponse, error) {
	return c.resumeCluster(ctx, new(taskraftv1.ResumeClusterRequest))
}

// PreviewResumeCluster returns how many tasks and dead letters would expire at [Client.ResumeCluster].
// It changes nothing.
func (c *Client) PreviewResumeCluster(ctx context.Context) (*taskraftv1.ResumeClusterResponse, error) {
	return c.resumeCluster(ctx, &taskraftv1.ResumeClusterRequest{ValidateOnly: true})
}

func (c *Client) resumeCluster(ctx context.Context, req *taskraftv1.ResumeClusterRequest) (resp *taskraftv1.ResumeClusterResponse, _ error) {
	err := c.callLeader(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		resp, err = taskraftv1.NewClusterServiceClient(conn).ResumeCluster(ctx, req)
		return err
	})
	return resp, wrapError("resume the cluster", err, !req.GetValidateOnly())
}

// sendBackup streams the whole backup to one master. first is the stream's opening message, which
// holds the options. It does not retry.
func sendBackup(ctx context.Context, conn grpc.ClientConnInterface, first *taskraftv1.SnapshotChunk, r io.ReadSeeker) (*taskraftv1.RestoreSnapshotResponse, error) {
	if _, err := r.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := taskraftv1.NewClusterServiceClient(conn).RestoreSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	b := make([]byte, restoreChunkBytes)
	for chunk := first; stream.Send(chunk) == nil; { // after a failed Send, CloseAndRecv returns the actual error
		n, err := io.ReadFull(r, b)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, err
		}
		chunk = &taskraftv1.SnapshotChunk{Data: b[:n]}
	}
	return stream.CloseAndRecv()
}
