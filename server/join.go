package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// joinTimeout is how long a joining master searches for the cluster's leader.
const joinTimeout = 30 * time.Second

// Join returns a function for cluster.Config.Join that asks a running cluster to add this master.
// It finds the leader through seeds, which are gRPC addresses. keyFile is "" without a cluster key.
func Join(seeds []string, keyFile string, log *slog.Logger) func(context.Context, []string, cluster.Joiner) (cluster.Admission, error) {
	return func(ctx context.Context, masters []string, j cluster.Joiner) (cluster.Admission, error) {
		masters = append(slices.Clone(seeds), masters...)
		if len(masters) == 0 {
			return cluster.Admission{}, noLeaderError(errors.New("none of the masters in --peers responds"))
		}
		c, err := client.New(client.Config{Masters: masters, ClusterKeyFile: keyFile, Logger: log})
		if err != nil {
			return cluster.Admission{}, err
		}
		defer c.Close()
		ctx, cancel := context.WithTimeout(ctx, joinTimeout)
		defer cancel()
		resp, err := c.AddMember(ctx, &taskraftv1.AddMemberRequest{
			Name: j.Name, Raft: j.Raft, Incarnation: j.Incarnation, Replace: j.Replace,
		})
		if err != nil {
			return cluster.Admission{}, explainJoinError(err, j)
		}
		return toAdmission(resp), nil
	}
}

func toAdmission(resp *taskraftv1.AddMemberResponse) cluster.Admission {
	a := cluster.Admission{ClusterID: resp.GetClusterId(), ServerID: resp.GetServerId(), Lock: fsm.Lock{Locked: resp.GetLocked(), Changes: resp.GetLockChanges()}}
	for _, m := range resp.GetMembers() {
		a.Members = append(a.Members, cluster.Member{Name: m.GetName(), ServerID: m.GetServerId(), Raft: m.GetRaft(), Voter: m.GetVoter()})
	}
	return a
}

// explainJoinError converts the error of AddMember to a fault, and adds advice for the operator
// where it can.
func explainJoinError(err error, j cluster.Joiner) error {
	e, ok := errors.AsType[*client.Error](err)
	switch {
	case !ok:
		return noLeaderError(err)
	case e.Reason == reason.ChangeUnderWay:
		return fmt.Errorf("%w: %s", fault.ErrChangeInProgress, e.Message)
	case e.Reason == reason.MemberUnreachable:
		err = unreachableError{err}
	case e.Reason == reason.MemberExists && !j.Replace:
		err = fmt.Errorf("%w: give this master another --name and address, or use --rejoin if that member's data is lost", err)
	}
	return &fault.Error{Kind: fault.Identity, Err: fmt.Errorf("join the cluster: %w", err)}
}

// unreachableError reports that this master could not join the cluster, because the leader could
// not connect to it. The error matches fault.ErrUnreachable.
type unreachableError struct{ error }

func (e unreachableError) Unwrap() []error { return []error{e.error, fault.ErrUnreachable} }

func noLeaderError(err error) error {
	return &fault.Error{Kind: fault.NoLeader, Err: fmt.Errorf("join the cluster: no leader was found within %s: %w: see taskraft cluster status", joinTimeout, err)}
}
