package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/fsm"
)

// A cluster is formed exactly once, in these steps:
//   - On its first start, every master writes identity.json with a new incarnation, which is a
//     random id for its data directory. It then only responds to identify calls.
//   - The first master by name waits until all masters in the list have reported that they have no
//     cluster. It generates the cluster id, fixes the list of server ids, writes both to
//     identity.json, and bootstraps Raft.
//   - Every other master waits until it finds itself in that list. It then writes the same cluster
//     id and list to its own identity.json, and bootstraps Raft.
//
// After a crash between any two steps, the next start resumes: the incarnation is kept, an adopted
// list is final, and a second bootstrap has no effect. A master whose data was wiped has a new
// incarnation, which no cluster knows. It must never vote in place of the member that it was
// before, so it exits with an identity fault.

// form blocks until this master belongs to a cluster. isFounder reports whether this master chose
// the cluster id and the list of members.
func (mgr *Coordinator) form(ctx context.Context) (isFounder bool, err error) {
	for {
		own := mgr.identity()
		responses := mgr.Peers.IdentifyAll(ctx, own.List)
		if mgr.AutoJoin && mgr.Admit != nil && slices.ContainsFunc(responses, func(a *peers.Identity) bool { return wasFormedWithoutSelf(own, a) }) {
			return false, mgr.joinPeers(ctx)
		}
		v, err := decideFormation(own, responses)
		if err != nil {
			return false, &fault.Error{Kind: fault.Identity, Err: err}
		}
		if v.clusterID != "" {
			if err := mgr.Dir.Adopt(v.clusterID, v.peers); err != nil {
				return false, fault.FromDataDirError(err)
			}
			mgr.Log.Info("cluster formed", slog.String("cluster", v.clusterID), slog.Int("masters", len(v.peers)))
			return v.isFounder, nil
		}
		if !await.Sleep(ctx, peers.RetryInterval) {
			return false, ctx.Err()
		}
	}
}

// formationDecision is the cluster that a master should adopt. An empty clusterID means that it
// must ask again.
type formationDecision struct {
	clusterID string
	peers     []datadir.Peer
	isFounder bool // this master made the decision, instead of learning it from a peer
}

// decideFormation evaluates one round of identify responses, which are in the order of own.List. A
// nil element means no response.
func decideFormation(own peers.Identity, responses []*peers.Identity) (formationDecision, error) {
	var known *peers.Identity
	complete := true
	for i, a := range responses {
		want := own.List[i]
		if want.Name == own.Name {
			continue
		}
		if a == nil {
			complete = false
			continue
		}
		if err := checkPeerIdentity(own, want, a); err != nil {
			return formationDecision{}, err
		}
		if a.ClusterID == "" {
			continue
		}
		if known != nil && known.ClusterID != a.ClusterID {
			return formationDecision{}, fmt.Errorf("cluster ids differ: %s says %s, %s says %s", known.Name, known.ClusterID, a.Name, a.ClusterID)
		}
		known = a
	}
	if known != nil {
		return formationDecision{clusterID: known.ClusterID, peers: known.Formed}, nil
	}
	if !complete || own.List[0].Name != own.Name {
		return formationDecision{}, nil
	}
	v := formationDecision{clusterID: datadir.NewID(), isFounder: true}
	for i, p := range own.List {
		incarnation := own.Incarnation
		if a := responses[i]; a != nil {
			incarnation = a.Incarnation
		}
		v.peers = append(v.peers, datadir.Peer{Name: p.Name, Incarnation: incarnation, Raft: p.Raft})
	}
	return v, nil
}

// checkPeerIdentity returns an error if the master at want's address can never form a cluster with
// this one.
func checkPeerIdentity(own peers.Identity, want peers.Peer, a *peers.Identity) error {
	if a.Name != want.Name {
		return fmt.Errorf("the master at %s is %q, the list of peers says %q", want.Raft, a.Name, want.Name)
	}
	if a.ClusterID != "" && !slices.ContainsFunc(a.Formed, func(p datadir.Peer) bool { return p.Name == own.Name }) {
		return fmt.Errorf("%s belongs to cluster %s, which was formed without %s: --peers cannot add a master, so start this one with --join or --auto-join, or with --rejoin if it replaces a member whose data is lost",
			a.Name, a.ClusterID, own.Name)
	}
	if a.ClusterID != "" && !slices.ContainsFunc(a.Formed, func(p datadir.Peer) bool {
		return p.Name == own.Name && p.Incarnation == own.Incarnation
	}) {
		return fmt.Errorf("%s belongs to cluster %s, which does not know %s/%s, a master without data: remove and re-add this member, or start it with --rejoin",
			a.Name, a.ClusterID, own.Name, own.Incarnation)
	}
	if !slices.Equal(a.List, own.List) {
		return fmt.Errorf("lists of peers differ: this master has %s, %s has %s", FormatPeerList(own.List), a.Name, FormatPeerList(a.List))
	}
	return nil
}

func toPeerList(members []datadir.Peer) (list []peers.Peer) {
	for _, p := range members {
		list = append(list, peers.Peer{Name: p.Name, Raft: p.Raft})
	}
	return list
}

// FormatPeerList formats masters as the value of --peers.
func FormatPeerList(list []peers.Peer) string {
	var parts []string
	for _, p := range list {
		parts = append(parts, p.Name+"="+p.Raft)
	}
	return strings.Join(parts, ",")
}

// warnIfPeersEdited logs a warning if --peers names neither the original nor the current members.
// The operator probably expects the edit to change the membership.
func (mgr *Coordinator) warnIfPeersEdited(members []peers.Peer) {
	list := mgr.Listed
	same := func(other []peers.Peer) bool {
		return len(list) == len(other) && !slices.ContainsFunc(list, func(p peers.Peer) bool {
			return !slices.ContainsFunc(other, func(o peers.Peer) bool { return o.Name == p.Name })
		})
	}
	if len(list) > 0 && !same(members) && !same(toPeerList(mgr.Dir.Identity().Peers)) {
		mgr.Log.Warn("--peers does not change the members of an existing cluster: use --join and taskraft cluster remove",
			slog.String("peers", FormatPeerList(list)), slog.String("members", FormatPeerList(members)))
	}
}

// ConfirmIdentity runs after a start with existing data. It queries the other masters until a
// majority confirms this master's cluster id. If a majority reports a different id, the data
// directory belongs to another cluster, and the master stops. If only a minority does, it just logs
// a warning. That is safe because a connection that identifies this master's cluster never reaches
// a master of another cluster.
func (mgr *Coordinator) ConfirmIdentity(ctx context.Context) {
	own := mgr.Dir.Identity()
	list := toPeerList(own.Peers)
	if servers := mgr.Peers.Servers(); len(servers) > 0 { // the membership may have changed since formation
		list = nil
		for _, s := range servers {
			list = append(list, peers.Peer{Name: peers.NameOf(s.ID), Raft: string(s.Address)})
		}
	}
	mgr.warnIfPeersEdited(list)
	majority := len(list)/2 + 1
	warned := false
	for {
		agree, mismatches := countAgreement(own, mgr.Peers.IdentifyAll(ctx, mgr.Peers.List()))
		switch {
		case len(mismatches) >= majority:
			err := fmt.Errorf("%w: this master's data directory belongs to another cluster", mismatches[0])
			mgr.Fail(&fault.Error{Kind: fault.Identity, Err: err})
			return
		case len(mismatches) > 0 && !warned:
			warned = true
			mgr.Log.Warn("a master of another cluster answers at a peer's address", slog.Any("err", errors.Join(mismatches...)))
		case agree+1 >= majority:
			return
		}
		if !await.Sleep(ctx, peers.IdentifyTimeout) {
			return
		}
	}
}

// countAgreement counts the masters that have this master's cluster id, and returns an error for
// each master that has a different one.
func countAgreement(own datadir.State, responses []*peers.Identity) (agree int, mismatches []error) {
	for _, a := range responses {
		switch {
		case a == nil || a.ClusterID == "":
		case a.ClusterID != own.ClusterID:
			mismatches = append(mismatches, fmt.Errorf("cluster ids differ: %s has %s, %s has %s", own.Name, own.ClusterID, a.Name, a.ClusterID))
		default:
			agree++
		}
	}
	return agree, mismatches
}

// handleIdentify returns this node's identity to any caller.
func (mgr *Coordinator) handleIdentify(context.Context, transport.Caller, struct{}) (peers.Identity, error) {
	return mgr.identity(), nil
}

func (mgr *Coordinator) identity() peers.Identity {
	s := mgr.Dir.Identity()
	return peers.Identity{
		Info: mgr.Info(), Incarnation: s.Incarnation, ClusterID: s.ClusterID, Formed: s.Peers, Joined: s.Joined, List: mgr.Listed,
		Heard: mgr.Peers.AppliedIndexes(),
	}
}

// Info describes this master to the others.
func (mgr *Coordinator) Info() peers.Info {
	m := peers.Info{
		Name: mgr.Self.Name, Boot: mgr.Port.Boot(), Version: mgr.Version, Level: fsm.Level,
		Raft: mgr.Self.Raft, GRPC: mgr.GRPC, HTTP: mgr.HTTP, Upgrade: *mgr.upgrade.Load(),
	}
	if g := mgr.Negotiator; g != nil {
		m.Key = g.Pin().Short()
		m.Plain = g.AllowsPlaintext()
		m.Strict = g.IsStrict()
	}
	return m
}

// wasFormedWithoutSelf reports whether the responding master belongs to a cluster of which this master is
// not a founding member.
func wasFormedWithoutSelf(own peers.Identity, a *peers.Identity) bool {
	return a != nil && a.ClusterID != "" &&
		(a.Joined || !slices.ContainsFunc(a.Formed, func(p datadir.Peer) bool { return p.Incarnation == own.Incarnation }))
}
