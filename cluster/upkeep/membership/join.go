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

// A master joins a running cluster in four steps, of which each can be repeated:
//
//	the joiner   answers identify, and asks the leader to take it in
//	the leader   dials back, and adds it as a member without a vote
//	the joiner   writes cluster and members into identity.json, and starts Raft
//	the leader   gives it a vote once its table has caught up (promote.go)
//
// A master whose data was lost has a new incarnation, and so never votes in its
// predecessor's place. It rejoins as a new member; the old one is removed first,
// which takes a majority of the others, as every change does.

// Joiner is a master that asks to become a member.
type Joiner struct {
	Name        string
	Incarnation string // "": whichever answers at Raft
	Raft        string // host:port
	// Replace: it takes the place of a member of its name, whose data is lost.
	Replace bool
}

// Admission is what a new member has to know.
type Admission struct {
	ClusterID string
	ServerID  string   // its own
	Members   []Member // Name, ServerID, Raft and Voter are set
	Lock      fsm.Lock // the cluster's
}

// joinRetryDelay is the pause before the next try, when another change has to end first.
const joinRetryDelay = time.Second

// FormOrJoin forms a cluster or joins one.
func (mgr *Manager) FormOrJoin(ctx context.Context) (isFounder bool, err error) {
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

// StartupPhase says what a node without a cluster is doing.
func (mgr *Manager) StartupPhase() string {
	if mgr.Join != nil || mgr.joining.Load() {
		return "joining"
	}
	return "forming"
}

// joinPlan says how a master joins.
type joinPlan struct {
	request     JoinFunc
	seeds       []peers.Peer // masters that know the leader
	clusterID   string       // "": whichever they belong to
	replace     bool
	isRetryable func(error) bool // besides ErrChangeInProgress; nil: no other error
}

// joinPeers joins the cluster of the masters in the list of peers. No operator is waiting for the result, so
// it outlasts an election, and a host name that the leader cannot resolve yet.
func (mgr *Manager) joinPeers(ctx context.Context) error {
	return mgr.join(ctx, joinPlan{request: mgr.Admit, seeds: mgr.Listed, isRetryable: func(err error) bool {
		f, ok := errors.AsType[*fault.Error](err)
		return ok && f.Kind == fault.NoLeader || errors.Is(err, fault.ErrUnreachable)
	}})
}

// join returns once the cluster has taken this node in.
func (mgr *Manager) join(ctx context.Context, plan joinPlan) error {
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

// persistAdmission makes this node a member, durably.
func (mgr *Manager) persistAdmission(own datadir.State, a Admission, replaces bool) error {
	var members []datadir.Peer
	var known datadir.Members
	for _, m := range a.Members {
		p := datadir.Peer{Name: m.Name, Incarnation: peers.IncarnationOf(m.ServerID), Raft: m.Raft}
		if p.Name == own.Name && p.Incarnation != own.Incarnation {
			continue // the predecessor
		}
		members = append(members, p)
		if p.Name != own.Name && !replaces { // otherwise it has taken a member's place already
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

// awaitFirstEntry remembers durably that a master which joined has a log now: from then on
// an empty one is a lost one. Until then it counts as not running, and gets no vote.
func (mgr *Manager) awaitFirstEntry(ctx context.Context) {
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

// knownAddresses returns the gRPC addresses of the plan's masters that answer.
func (mgr *Manager) knownAddresses(ctx context.Context, plan *joinPlan) (grpc []string) {
	for _, a := range mgr.Peers.IdentifyAll(ctx, plan.seeds) {
		if a != nil && a.GRPC != "" && (plan.clusterID == "" || a.ClusterID == plan.clusterID) {
			grpc = append(grpc, a.GRPC)
		}
	}
	return grpc
}

// Removed is called when the leader says again and again that this node is no
// member: it was removed.
func (mgr *Manager) Removed() {
	mgr.Fail(&fault.Error{Kind: fault.Identity, Err: fmt.Errorf("%s was removed from cluster %s: to bring it back, empty its data directory and start it with --join",
		mgr.Peers.Self, mgr.Dir.Identity().ClusterID)})
}

// rejoinAfterDamage takes the place of the member whose data was set aside. It never gives up: the data is out of
// the way, so a new start could do nothing better.
func (mgr *Manager) rejoinAfterDamage(ctx context.Context, r *datadir.RejoinInfo) error {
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
