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

// Formation happens once per cluster. A master on its first start answers only
// identify. When all masters of the list have answered "no cluster", the first
// by name draws the cluster id and fixes the list of server ids; the others
// adopt what it fixed once they find themselves in it.
//
//	every master: identity.json with a new incarnation
//	first master: all answered ─► identity.json with cluster and list ─► bootstrap
//	the others:   first master's list contains me ─► the same
//
// A crash between any two steps resumes at the next start: the incarnation
// stays, an adopted list is final, and bootstrapping twice does nothing. A wiped
// master has a new incarnation, which no cluster knows: it must never vote in
// its predecessor's place, and ends with an identity fault.

// form returns once this node has adopted a cluster; fixed tells whether it was
// the one to fix it.
func (k *Manager) form(ctx context.Context) (fixed bool, err error) {
	for {
		own := k.identity()
		answers := k.Peers.IdentifyAll(ctx, own.List)
		if k.AutoJoin && k.Admit != nil && slices.ContainsFunc(answers, func(a *peers.Identity) bool { return cameLate(own, a) }) {
			return false, k.joinPeers(ctx)
		}
		v, err := decide(own, answers)
		if err != nil {
			return false, &fault.Error{Kind: fault.Identity, Err: err}
		}
		if v.clusterID != "" {
			if err := k.Dir.Adopt(v.clusterID, v.peers); err != nil {
				return false, fault.FromDataDirError(err)
			}
			k.Log.Info("cluster formed", slog.String("cluster", v.clusterID), slog.Int("masters", len(v.peers)))
			return v.fixed, nil
		}
		if !await.Sleep(ctx, peers.RetryInterval) {
			return false, ctx.Err()
		}
	}
}

// decision is what to adopt; an empty cluster id means: ask again.
type decision struct {
	clusterID string
	peers     []datadir.Peer
	fixed     bool // decided here, not learnt
}

// decide judges one round of answers, in the order of own.List; nil is no answer.
func decide(own peers.Identity, answers []*peers.Identity) (decision, error) {
	var known *peers.Identity
	complete := true
	for i, a := range answers {
		want := own.List[i]
		if want.Name == own.Name {
			continue
		}
		if a == nil {
			complete = false
			continue
		}
		if err := checkAnswer(own, want, a); err != nil {
			return decision{}, err
		}
		if a.ClusterID == "" {
			continue
		}
		if known != nil && known.ClusterID != a.ClusterID {
			return decision{}, fmt.Errorf("cluster ids differ: %s says %s, %s says %s", known.Name, known.ClusterID, a.Name, a.ClusterID)
		}
		known = a
	}
	if known != nil {
		return decision{clusterID: known.ClusterID, peers: known.Formed}, nil
	}
	if !complete || own.List[0].Name != own.Name {
		return decision{}, nil
	}
	v := decision{clusterID: datadir.NewID(), fixed: true}
	for i, p := range own.List {
		incarnation := own.Incarnation
		if a := answers[i]; a != nil {
			incarnation = a.Incarnation
		}
		v.peers = append(v.peers, datadir.Peer{Name: p.Name, Incarnation: incarnation, Raft: p.Raft})
	}
	return v, nil
}

// checkAnswer returns why the master at want's address can never form a cluster
// with this one.
func checkAnswer(own peers.Identity, want peers.Peer, a *peers.Identity) error {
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

func listOf(members []datadir.Peer) (list []peers.Peer) {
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

// warnOfEditedPeers reports a --peers list that names neither the original nor the current members. Its
// author probably expects it to change the membership.
func (k *Manager) warnOfEditedPeers(members []peers.Peer) {
	list := k.Listed
	same := func(other []peers.Peer) bool {
		return len(list) == len(other) && !slices.ContainsFunc(list, func(p peers.Peer) bool {
			return !slices.ContainsFunc(other, func(o peers.Peer) bool { return o.Name == p.Name })
		})
	}
	if len(list) > 0 && !same(members) && !same(listOf(k.Dir.Identity().Peers)) {
		k.Log.Warn("--peers does not change the members of an existing cluster: use --join and taskraft cluster remove",
			slog.String("peers", FormatPeerList(list)), slog.String("members", FormatPeerList(members)))
	}
}

// ConfirmIdentity looks, after a start with a formed identity, whether the others agree
// with it, until a majority does. When a majority says otherwise this data is in
// the wrong place; fewer are strays, which no connection with an identity reaches.
func (k *Manager) ConfirmIdentity(ctx context.Context) {
	own := k.Dir.Identity()
	list := listOf(own.Peers)
	if servers := k.Peers.Servers(); len(servers) > 0 { // members have come and gone since
		list = nil
		for _, s := range servers {
			list = append(list, peers.Peer{Name: peers.NameOf(s.ID), Raft: string(s.Address)})
		}
	}
	k.warnOfEditedPeers(list)
	majority := len(list)/2 + 1
	warned := false
	for {
		agree, differ := countAgreement(own, k.Peers.IdentifyAll(ctx, k.Peers.List()))
		switch {
		case len(differ) >= majority:
			k.Fail(&fault.Error{Kind: fault.Identity, Err: errors.Join(differ...)})
			return
		case len(differ) > 0 && !warned:
			warned = true
			k.Log.Warn("a master of another cluster answers at a peer's address", slog.Any("err", errors.Join(differ...)))
		case agree+1 >= majority:
			return
		}
		if !await.Sleep(ctx, peers.IdentifyTimeout) {
			return
		}
	}
}

// countAgreement counts the masters that agree with this node's identity, and returns
// what the others say.
func countAgreement(own datadir.State, answers []*peers.Identity) (agree int, differ []error) {
	for _, a := range answers {
		switch {
		case a == nil || a.ClusterID == "":
		case a.ClusterID != own.ClusterID:
			differ = append(differ, fmt.Errorf("cluster ids differ: %s has %s, %s has %s", own.Name, own.ClusterID, a.Name, a.ClusterID))
		default:
			agree++
		}
	}
	return agree, differ
}

// handleIdentify returns this node's identity to any caller.
func (k *Manager) handleIdentify(context.Context, transport.Caller, struct{}) (peers.Identity, error) {
	return k.identity(), nil
}

func (k *Manager) identity() peers.Identity {
	s := k.Dir.Identity()
	return peers.Identity{
		Info: k.Info(), Incarnation: s.Incarnation, ClusterID: s.ClusterID, Formed: s.Peers, Joined: s.Joined, List: k.Listed,
		Heard: k.Peers.AppliedIndexes(),
	}
}

// Info describes this master to the others.
func (k *Manager) Info() peers.Info {
	m := peers.Info{
		Name: k.Self.Name, Boot: k.Port.Boot(), Version: k.Version, Level: fsm.Level,
		Raft: k.Self.Raft, GRPC: k.GRPC, HTTP: k.HTTP,
	}
	if g := k.Negotiator; g != nil {
		m.Key, m.Plain, m.Strict = g.Pin().Short(), g.AllowsPlaintext(), g.IsStrict()
	}
	return m
}

// cameLate reports whether another master has a cluster of which this one is no founding member.
func cameLate(own peers.Identity, a *peers.Identity) bool {
	return a != nil && a.ClusterID != "" &&
		(a.Joined || !slices.ContainsFunc(a.Formed, func(p datadir.Peer) bool { return p.Incarnation == own.Incarnation }))
}
