package client

import (
	"context"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// PreviewUpdateQueue returns how many dead letters [Client.UpdateQueue] would delete, without those
// that the archive would keep with their payloads. It changes nothing.
func (c *Client) PreviewUpdateQueue(ctx context.Context, name string, s QueueSettings) (deadLetters uint64, err error) {
	const op = "update queue"
	m := s.toProto()
	mask, bad := s.updateMask(m)
	bad = checkText(bad, "name", name)
	if bad != nil {
		return 0, invalidArgument(op, bad...)
	}
	return c.preview(ctx, op, func(ctx context.Context, conn grpc.ClientConnInterface) (uint64, error) {
		resp, err := taskraftv1.NewQueueServiceClient(conn).UpdateQueue(ctx, &taskraftv1.UpdateQueueRequest{Name: name, Settings: m, UpdateMask: mask, ValidateOnly: true})
		c.reportWarnings(resp.GetQueue().GetWarnings())
		return countUnarchived(resp.GetQueue()), err
	})
}

// PreviewResumeQueue is like [Client.PreviewUpdateQueue] for [Client.ResumeQueue].
// The count is 0 unless a restore has paused the queue's retention.
func (c *Client) PreviewResumeQueue(ctx context.Context, name string) (deadLetters uint64, err error) {
	const op = "resume queue"
	if bad := checkText(nil, "name", name); bad != nil {
		return 0, invalidArgument(op, bad...)
	}
	return c.preview(ctx, op, func(ctx context.Context, conn grpc.ClientConnInterface) (uint64, error) {
		resp, err := taskraftv1.NewQueueServiceClient(conn).ResumeQueue(ctx, &taskraftv1.ResumeQueueRequest{Name: name, ValidateOnly: true})
		c.reportWarnings(resp.GetQueue().GetWarnings())
		return countUnarchived(resp.GetQueue()), err
	})
}

// PreviewRetention is like [Client.PreviewUpdateQueue] for [Client.SetRetention].
func (c *Client) PreviewRetention(ctx context.Context, count uint64) (deadLetters uint64, err error) {
	return c.preview(ctx, "set the retention", func(ctx context.Context, conn grpc.ClientConnInterface) (uint64, error) {
		resp, err := taskraftv1.NewClusterServiceClient(conn).SetRetention(ctx, &taskraftv1.SetRetentionRequest{RetainCount: count, ValidateOnly: true})
		c.reportWarnings(resp.GetWarnings())
		return countUnarchived(resp), err
	})
}

// deadLetterLoss is a response that counts the dead letters that a change removes.
type deadLetterLoss interface {
	GetDeadLettersDeleted() uint64
	GetDeadLettersArchived() uint64
}

func countUnarchived(l deadLetterLoss) uint64 {
	return l.GetDeadLettersDeleted() - l.GetDeadLettersArchived()
}

// preview makes a validate_only call on the leader.
func (c *Client) preview(ctx context.Context, op string, call func(context.Context, grpc.ClientConnInterface) (uint64, error)) (n uint64, err error) {
	err = c.callLeader(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		n, err = call(ctx, conn)
		return err
	})
	return n, wrapError(op, err, false)
}
