package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Leader identifies the leader that a Client currently knows of.
type Leader struct {
	Name      string
	Addr      string // gRPC address; empty if no leader is known
	HTTP      string
	Term      uint64
	ClusterID string
}

// Leader returns the current leader. It asks a master if the Client does not know the leader.
func (c *Client) Leader(ctx context.Context) (Leader, error) {
	if l := c.leaderConn.Leader(); l.GetGrpc() != "" {
		return toLeader(l), nil
	}
	resp, err := read(ctx, c, "find leader", readOptions{consistency: taskraftv1.Consistency_STALE}, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.GetStatusResponse, error) {
		return taskraftv1.NewClusterServiceClient(conn).GetStatus(ctx, &taskraftv1.GetStatusRequest{})
	})
	if err != nil {
		return Leader{}, err
	}
	c.leaderConn.Learn(resp.GetLeader(), "")
	return toLeader(c.leaderConn.Leader()), nil
}

func toLeader(l *taskraftv1.LeaderInfo) Leader {
	return Leader{Name: l.GetName(), Addr: l.GetGrpc(), HTTP: l.GetHttp(), Term: l.GetTerm(), ClusterID: l.GetClusterId()}
}

// Masters returns the gRPC addresses of all known masters, both configured and discovered.
func (c *Client) Masters() []string { return c.leaderConn.Masters() }

// Status returns the status of the master at addr (host:port). It does not retry.
func (c *Client) Status(ctx context.Context, addr string) (*taskraftv1.GetStatusResponse, error) {
	return callMaster(c, "get status of "+addr, addr, func(s taskraftv1.ClusterServiceClient) (*taskraftv1.GetStatusResponse, error) {
		return s.GetStatus(ctx, &taskraftv1.GetStatusRequest{})
	})
}

// callMaster makes one call to the cluster service of the master at addr, without retries. op names
// the operation in errors.
func callMaster[R any](c *Client, op, addr string, call func(taskraftv1.ClusterServiceClient) (R, error)) (R, error) {
	conn, err := c.leaderConn.Conn(addr)
	if err != nil {
		var zero R
		return zero, fmt.Errorf("%s: %w", op, err)
	}
	resp, err := call(taskraftv1.NewClusterServiceClient(conn))
	wrapped := wrapError(op, err, false)
	if e, ok := errors.AsType[*Error](wrapped); ok && e.Reason == "" && e.Code != codes.DeadlineExceeded && e.Code != codes.Canceled && !e.isUnknownMethod() {
		e.Message = leaderconn.Explain(err)
	}
	return resp, wrapped
}

// Digest returns the SHA-256 of the canonical snapshot of the master at addr, and the log index of
// that snapshot. It does not retry.
func (c *Client) Digest(ctx context.Context, addr string) (*taskraftv1.GetStateDigestResponse, error) {
	return callMaster(c, "get state digest of "+addr, addr, func(s taskraftv1.ClusterServiceClient) (*taskraftv1.GetStateDigestResponse, error) {
		return s.GetStateDigest(ctx, &taskraftv1.GetStateDigestRequest{})
	})
}

// Compact makes the master at addr free the disk space that it no longer needs, and returns the size
// of its data directory before and after. It does not retry.
func (c *Client) Compact(ctx context.Context, addr string) (*taskraftv1.CompactResponse, error) {
	return callMaster(c, "compact "+addr, addr, func(s taskraftv1.ClusterServiceClient) (*taskraftv1.CompactResponse, error) {
		return s.Compact(ctx, &taskraftv1.CompactRequest{})
	})
}

// StateHash returns the hash of the state that the master at addr had after the log entry at index.
// Index 0 means its last applied entry. The call waits until the master has applied the entry, and
// fails with OUT_OF_RANGE (COMPACTED) if the entry is more than about 32,768 entries old. It does
// not retry.
func (c *Client) StateHash(ctx context.Context, addr string, index uint64) (*taskraftv1.GetStateHashResponse, error) {
	return callMaster(c, "get state hash of "+addr, addr, func(s taskraftv1.ClusterServiceClient) (*taskraftv1.GetStateHashResponse, error) {
		return s.GetStateHash(ctx, &taskraftv1.GetStateHashRequest{Index: index})
	})
}

// Members returns all masters of the cluster, as reported by any one master.
func (c *Client) Members(ctx context.Context) ([]*taskraftv1.Member, error) {
	resp, err := read(ctx, c, "list members", readOptions{consistency: taskraftv1.Consistency_STALE}, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.ListMembersResponse, error) {
		return taskraftv1.NewClusterServiceClient(conn).ListMembers(ctx, &taskraftv1.ListMembersRequest{})
	})
	return resp.GetMembers(), err
}

// MembersSeenBy returns all masters as the master at addr (host:port) sees them. It does not retry.
func (c *Client) MembersSeenBy(ctx context.Context, addr string) ([]*taskraftv1.Member, error) {
	resp, err := callMaster(c, "list members at "+addr, addr, func(s taskraftv1.ClusterServiceClient) (*taskraftv1.ListMembersResponse, error) {
		return s.ListMembers(ctx, &taskraftv1.ListMembersRequest{})
	})
	return resp.GetMembers(), err
}

// AddMember adds a master that is waiting to join at a Raft address (host:port). If req.Replace is
// set, the new master replaces the member with the same name, whose data has been lost. The new
// member becomes a voter when it has caught up. Calling AddMember again for the same master changes
// nothing.
func (c *Client) AddMember(ctx context.Context, req *taskraftv1.AddMemberRequest) (*taskraftv1.AddMemberResponse, error) {
	const op = "add member"
	bad := checkText(nil, "name", req.GetName())
	bad = checkText(bad, "raft", req.GetRaft())
	if bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	var out *taskraftv1.AddMemberResponse
	err := c.leaderConn.Do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		resp, err := taskraftv1.NewClusterServiceClient(conn).AddMember(ctx, req)
		out = resp
		return err
	})
	return out, wrapError(op, err, true)
}

// RemoveMember removes a master from the cluster. The call is not retried once it may have taken
// effect.
func (c *Client) RemoveMember(ctx context.Context, name string) error {
	return c.removeMember(ctx, name, false)
}

// ForceRemoveMember is like [Client.RemoveMember], but proceeds even while another master is still
// copying the archive, stored output or events. Any of that data that only the removed master has
// is lost.
func (c *Client) ForceRemoveMember(ctx context.Context, name string) error {
	return c.removeMember(ctx, name, true)
}

func (c *Client) removeMember(ctx context.Context, name string, force bool) error {
	const op = "remove member"
	if bad := checkText(nil, "name", name); bad != nil {
		return invalidArgument(op, bad...)
	}
	err := c.leaderConn.DoOnce(ctx, func(_ context.Context, conn grpc.ClientConnInterface) error {
		// Use the caller's context. The context of the try is cancelled when the leader changes,
		// which this call can cause.
		_, err := taskraftv1.NewClusterServiceClient(conn).RemoveMember(ctx, &taskraftv1.RemoveMemberRequest{Name: name, Force: force})
		return err
	})
	return wrapError(op, err, true)
}

// Finalize permanently raises the cluster's feature level, and returns the resulting level. With
// validateOnly, it only checks whether the level can be raised.
func (c *Client) Finalize(ctx context.Context, level uint32, validateOnly bool) (uint32, error) {
	var out *taskraftv1.FinalizeResponse
	err := c.callLeader(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		resp, err := taskraftv1.NewClusterServiceClient(conn).Finalize(ctx, &taskraftv1.FinalizeRequest{Level: level, ValidateOnly: validateOnly})
		out = resp
		return err
	})
	return out.GetFeatureLevel(), wrapError("finalize", err, true)
}

// HoldUpgrade keeps the leader from finalizing the current upgrade by itself, which it otherwise does
// seven days after the last master was upgraded. With isHeld false, it allows that again.
func (c *Client) HoldUpgrade(ctx context.Context, isHeld bool) error {
	err := c.callLeader(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		if err := c.checkVersion(ctx, conn, feature.UpgradeHolds); err != nil {
			return err
		}
		_, err := taskraftv1.NewClusterServiceClient(conn).Finalize(ctx, &taskraftv1.FinalizeRequest{Hold: &isHeld})
		return err
	})
	return wrapError("hold upgrade", err, true)
}

// SetLock makes all masters require TLS if locked is true, and accept plaintext again if it is
// false. Every member must respond. With validateOnly, it only checks whether the change is
// possible.
func (c *Client) SetLock(ctx context.Context, locked, validateOnly bool) error {
	err := c.callLeader(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := taskraftv1.NewClusterServiceClient(conn).SetLock(ctx, &taskraftv1.SetLockRequest{Locked: locked, ValidateOnly: validateOnly})
		return err
	})
	return wrapError("change the lock", err, true)
}

// SetRetention limits the number of finished task records across all queues, and returns the limit
// now in effect. Zero restores the default.
func (c *Client) SetRetention(ctx context.Context, count uint64) (uint64, error) {
	var out *taskraftv1.SetRetentionResponse
	err := c.callLeader(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		resp, err := taskraftv1.NewClusterServiceClient(conn).SetRetention(ctx, &taskraftv1.SetRetentionRequest{RetainCount: count})
		out = resp
		return err
	})
	c.reportWarnings(out.GetWarnings())
	return out.GetRetainCount(), wrapError("set the retention", err, true)
}

// SetArchive sets how long the archive retains a task after the task has finished. Zero turns the
// archive off, and deletes its contents.
func (c *Client) SetArchive(ctx context.Context, retain time.Duration) error {
	err := c.callLeader(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		resp, err := taskraftv1.NewClusterServiceClient(conn).SetArchive(ctx, &taskraftv1.SetArchiveRequest{Retain: durationpb.New(retain)})
		c.reportWarnings(resp.GetWarnings())
		return err
	})
	return wrapError("set the archive's retention", err, true)
}

// Transfer transfers leadership to the named master, or to the best follower if to is empty, and
// returns the new leader. The call is not retried once the transfer may have begun.
func (c *Client) Transfer(ctx context.Context, to string) (*taskraftv1.LeaderInfo, error) {
	const op = "transfer leadership"
	if bad := checkText(nil, "to", to); bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	var info *taskraftv1.LeaderInfo
	err := c.leaderConn.DoOnce(ctx, func(_ context.Context, conn grpc.ClientConnInterface) error {
		// Use the caller's context. The context of the try is cancelled when the leader changes,
		// which this call causes.
		resp, err := taskraftv1.NewClusterServiceClient(conn).TransferLeadership(ctx, &taskraftv1.TransferLeadershipRequest{To: to})
		if err != nil {
			return err
		}
		info = resp.GetLeader()
		return nil
	})
	if err == nil {
		c.leaderConn.Learn(info, "")
	}
	return info, wrapError(op, err, true)
}
