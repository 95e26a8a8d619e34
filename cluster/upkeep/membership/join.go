package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/fsm"
)

// A master joins a running cluster in four steps, each of which can be repeated:
//   - The joiner responds to identify calls, and asks the leader to add it.
//   - The leader connects to the joiner, and adds it as a non-voter.
//   - The joiner writes the cluster id and the members to identity.json, and starts Raft.
//   - The leader promotes the joiner to a voter once its state has caught up (promote.go).
//
// A master whose data was lost has a new incarnation (the random id of its data directory), so it
// never votes in place of the member that it was before. It rejoins as a new member. The old member
// is removed first, which like every change needs a majority of the others.

// Joiner is a master that asks to become a member.
type Joiner struct {
	Name        string
	Incarnation string // if empty, any incarnation at the Raft address is accepted
	Raft        string // host:port
	// Replace is set if the joiner replaces the member of the same name, whose data is lost.
	Replace bool
}

// Admission is the leader's response to a joiner, with the details of the cluster.
type Admission struct {
	ClusterID string
	ServerID  string   // the joiner's server id
	Members   []Member // only Name, ServerID, Raft and Voter are set
	Lock      fsm.Lock // whether the cluster accepts only TLS
}

// joinRetryDelay is the delay before a join is retried, for example because another change must
// finish first.
const joinRetryDelay = time.Second

// FormOrJoin forms a cluster or joins one. isFounder reports whether this master chose the id of a
// new cluster.
func (mgr *Coordinator) FormOrJoin(ctx context.Context) (isFounder bool, err error) {
	switch r, err := mgr.Dir.PendingRejoin(); {
	case err != nil:
		return false, fault.FromDataDirError(err)
	case r != nil:
		return false, mgr.rejoinAfterDamage(ctx, r)
	case mgr.Join != nil:
		return false, mgr.join(ctx, joinPlan{request: mgr.Join, seeds: mgr.Listed, replace: mgr.Rejoin})
	}
	return mgr.form(ctx)
}

// StartupPhase returns "joining" or "forming", to describe a master that has no cluster yet.
func (mgr *Coordinator) StartupPhase() string {
	if mgr.Join != nil || mgr.joining.Load() {
		return "joining"
	}
	return "forming"
}

// joinPlan specifies how a master joins a cluster.
type joinPlan struct {
	request     JoinFunc
	seeds       []peers.Peer // masters through which to find the leader
	clusterID   string       // if empty, any cluster of the seeds is accepted
	replace     bool
	isRetryable func(error) bool // selects errors to retry in addition to ErrChangeInProgress; may be nil
}

// joinPeers joins the cluster of the masters in --peers. No operator is waiting for the result, so
// it keeps retrying during an election, and while the leader cannot yet resolve this master's host
// name.
func (mgr *Coordinator) joinPeers(ctx context.Context) error {
	return mgr.join(ctx, joinPlan{request: mgr.Admit, seeds: mgr.Listed, isRetryable: func(err error) bool {
		f, ok := errors.AsType[*fault.Error](err)
		return (ok && f.Kind == fault.NoLeader) || errors.Is(err, fault.ErrUnreachable)
	}})
}

// join asks to be added until the cluster accepts this master, or an error is not retryable.
func (mgr *Coordinator) join(ctx context.Context, plan joinPlan) error {
	mgr.joining.Store(true)
	own := mgr.Dir.Identity()
	j := Joiner{Name: own.Name, Incarnation: own.Incarnation, Raft: mgr.Self.Raft, Replace: plan.replace}
	for logged := ""; ; {
		a, err := plan.request(ctx, mgr.knownAddresses(ctx, &plan), j)
		if err == nil {
			return mgr.persistAdmission(own, a, plan.replace)
		}
		if !errors.Is(err, fault.ErrChangeInProgress) && (plan.isRetryable == nil || !plan.isRetryable(err)) {
			if _, ok := errors.AsType[*fault.Error](err); ok {
				return err
			}
			return &fault.Error{Kind: fault.Identity, Err: fmt.Errorf("join a cluster: %w", err)}
		}
		if logged != err.Error() && ctx.Err() == nil {
			logged = err.Error()
			mgr.Log.Info("waiting to join", slog.Any("err", err))
		}
		if !await.Sleep(ctx, joinRetryDelay) {
			return ctx.Err()
		}
	}
}

// persistAdmission writes the cluster, its members and its lock to the data directory.
func (mgr *Coordinator) persistAdmission(own datadir.State, a Admission, replaces bool) error {
	var members []datadir.Peer
	var known datadir.Members
	for _, m := range a.Members {
		p := datadir.Peer{Name: m.Name, Incarnation: peers.IncarnationOf(m.ServerID), Raft: m.Raft}
		if p.Name == own.Name && p.Incarnation != own.Incarnation {
			// Skip the old member of the same name, which this master replaces.
			continue
		}
		members = append(members, p)
		// Record the members that this master may be replacing, until it hears from them. Record
		// none if it already replaces the old member of its own name, because it cannot replace
		// two.
		if p.Name != own.Name && !replaces {
			known.Unheard = append(known.Unheard, m.ServerID)
		}
	}
	if err := mgr.Dir.SetMembers(known); err != nil {
		return fault.FromDataDirError(err)
	}
	if mgr.Negotiator != nil {
		if err := mgr.Lock.persist(datadir.Security{Locked: a.Lock.Locked, Changes: a.Lock.Changes}); err != nil {
			return err
		}
	}
	if err := mgr.Dir.Join(a.ClusterID, members); err != nil {
		return fault.FromDataDirError(err)
	}
	mgr.Log.Info("cluster joined", slog.String("cluster", a.ClusterID), slog.Int("masters", len(members)))
	return nil
}

// awaitFirstEntry waits until a master that has joined has a log, and then records that on disk.
// From then on, an empty log means that the log was lost. Until then, the master does not count as
// running, and is not promoted.
func (mgr *Coordinator) awaitFirstEntry(ctx context.Context) {
	for mgr.Dir.Identity().Joined && mgr.Replica.Raft().LastIndex() == 0 {
		if !await.Sleep(ctx, peers.RetryInterval/4) {
			return
		}
	}
	if mgr.Dir.Identity().Joined {
		if err := mgr.Store.RaiseFloor(1); err != nil {
			mgr.Fail(err)
			return
		}
	}
	mgr.hasLog.Store(true)
}

// knownAddresses returns the gRPC addresses of the plan's seeds that respond.
func (mgr *Coordinator) knownAddresses(ctx context.Context, plan *joinPlan) (grpc []string) {
	for _, a := range mgr.Peers.IdentifyAll(ctx, plan.seeds) {
		if a != nil && a.GRPC != "" && (plan.clusterID == "" || a.ClusterID == plan.clusterID) {
			grpc = append(grpc, a.GRPC)
		}
	}
	return grpc
}

// Removed stops this master. It is called when the leader repeatedly reports that this master is
// not a member.
func (mgr *Coordinator) Removed() {
	mgr.Fail(&fault.Error{Kind: fault.Identity, Err: fmt.Errorf("%s was removed from cluster %s: to bring it back, empty its data directory and start it with --join",
		mgr.Peers.Self, mgr.Dir.Identity().ClusterID)})
}

// rejoinAfterDamage joins in place of the member whose data was set aside. It retries after every
// error, because the data has already been moved and a restart could do no better.
func (mgr *Coordinator) rejoinAfterDamage(ctx context.Context, r *datadir.RejoinInfo) error {
	plan := joinPlan{request: mgr.Admit, seeds: mgr.Listed, clusterID: r.ClusterID, replace: true, isRetryable: func(error) bool { return true }}
	if plan.request == nil {
		return &fault.Error{Kind: fault.Config, Err: errors.New("this master's data was set aside, and it has no way to rejoin")}
	}
	for _, addr := range r.Addresses {
		plan.seeds = append(plan.seeds, peers.Peer{Raft: addr})
	}
	return mgr.join(ctx, plan)
}

// JoinFunc asks the leader of a running cluster, which it finds through gRPC addresses, to add a master.
type JoinFunc func(ctx context.Context, masters []string, j Joiner) (Admission, error)
