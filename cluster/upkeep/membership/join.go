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

// joinAgain is the pause before the next try, when another change has to end first.
const joinAgain = time.Second

// FormOrJoin forms a cluster or joins one.
func (k *Manager) FormOrJoin(ctx context.Context) (fixed bool, err error) {
	switch r, err := k.Dir.PendingRejoin(); {
	case err != nil:
		return false, fault.FromDataDirError(err)
	case r != nil:
		return false, k.rejoinAfterDamage(ctx, r)
	case k.Join != nil:
		return false, k.join(ctx, joinPlan{ask: k.Join, at: k.Listed, replace: k.Rejoin})
	}
	return k.form(ctx)
}

// StartupPhase says what a node without a cluster is doing.
func (k *Manager) StartupPhase() string {
	if k.Join != nil || k.joining.Load() {
		return "joining"
	}
	return "forming"
}

// joinPlan says how a master joins.
type joinPlan struct {
	ask     JoinFunc
	at      []peers.Peer // masters that know the leader
	cluster string       // "": whichever they belong to
	replace bool
	retries func(error) bool // besides ErrChangeInProgress; nil: no other error
}

// joinPeers joins the cluster of the masters in the list of peers. No operator is waiting for the result, so
// it outlasts an election, and a host name that the leader cannot resolve yet.
func (k *Manager) joinPeers(ctx context.Context) error {
	return k.join(ctx, joinPlan{ask: k.Admit, at: k.Listed, retries: func(err error) bool {
		f, ok := errors.AsType[*fault.Error](err)
		return ok && f.Kind == fault.NoLeader || errors.Is(err, fault.ErrUnreachable)
	}})
}

// join returns once the cluster has taken this node in.
func (k *Manager) join(ctx context.Context, plan joinPlan) error {
	k.joining.Store(true)
	own := k.Dir.Identity()
	j := Joiner{Name: own.Name, Incarnation: own.Incarnation, Raft: k.Self.Raft, Replace: plan.replace}
	for logged := ""; ; {
		a, err := plan.ask(ctx, k.knownAddresses(ctx, &plan), j)
		if err == nil {
			return k.admitted(own, a, plan.replace)
		}
		if !errors.Is(err, fault.ErrChangeInProgress) && (plan.retries == nil || !plan.retries(err)) {
			if _, ok := errors.AsType[*fault.Error](err); ok {
				return err
			}
			return &fault.Error{Kind: fault.Identity, Err: fmt.Errorf("join a cluster: %w", err)}
		}
		if logged != err.Error() && ctx.Err() == nil {
			logged = err.Error()
			k.Log.Info("waiting to join", slog.Any("err", err))
		}
		if !await.Sleep(ctx, joinAgain) {
			return ctx.Err()
		}
	}
}

// admitted makes this node a member, durably.
func (k *Manager) admitted(own datadir.State, a Admission, replaces bool) error {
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
	if err := k.Dir.SetMembers(known); err != nil {
		return fault.FromDataDirError(err)
	}
	if k.Negotiator != nil {
		if err := k.Lock.keep(datadir.Security{Locked: a.Lock.Locked, Changes: a.Lock.Changes}); err != nil {
			return err
		}
	}
	if err := k.Dir.Join(a.ClusterID, members); err != nil {
		return fault.FromDataDirError(err)
	}
	k.Log.Info("cluster joined", slog.String("cluster", a.ClusterID), slog.Int("masters", len(members)))
	return nil
}

// awaitFirstEntry remembers durably that a master which joined has a log now: from then on
// an empty one is a lost one. Until then it counts as not running, and gets no vote.
func (k *Manager) awaitFirstEntry(ctx context.Context) {
	for k.Dir.Identity().Joined && k.Replica.Raft().LastIndex() == 0 {
		if !await.Sleep(ctx, peers.RetryInterval/4) {
			return
		}
	}
	if k.Dir.Identity().Joined {
		if err := k.Store.RaiseFloor(1); err != nil {
			k.Fail(err)
			return
		}
	}
	k.hasLog.Store(true)
}

// knownAddresses returns the gRPC addresses of the plan's masters that answer.
func (k *Manager) knownAddresses(ctx context.Context, plan *joinPlan) (grpc []string) {
	for _, a := range k.Peers.IdentifyAll(ctx, plan.at) {
		if a != nil && a.GRPC != "" && (plan.cluster == "" || a.ClusterID == plan.cluster) {
			grpc = append(grpc, a.GRPC)
		}
	}
	return grpc
}

// Removed is called when the leader says again and again that this node is no
// member: it was removed.
func (k *Manager) Removed() {
	k.Fail(&fault.Error{Kind: fault.Identity, Err: fmt.Errorf("%s was removed from cluster %s: to bring it back, empty its data directory and start it with --join",
		k.Peers.Self, k.Dir.Identity().ClusterID)})
}

// rejoinAfterDamage takes the place of the member whose data was set aside. It never gives up: the data is out of
// the way, so a new start could do nothing better.
func (k *Manager) rejoinAfterDamage(ctx context.Context, r *datadir.RejoinInfo) error {
	plan := joinPlan{ask: k.Admit, at: k.Listed, cluster: r.ClusterID, replace: true, retries: func(error) bool { return true }}
	if plan.ask == nil {
		return &fault.Error{Kind: fault.Config, Err: errors.New("this master's data was set aside, and it has no way to rejoin")}
	}
	for _, addr := range r.Addresses {
		plan.at = append(plan.at, peers.Peer{Raft: addr})
	}
	return k.join(ctx, plan)
}

// JoinFunc asks the leader of a running cluster, which it finds through gRPC addresses, to add a master.
type JoinFunc func(ctx context.Context, masters []string, j Joiner) (Admission, error)
