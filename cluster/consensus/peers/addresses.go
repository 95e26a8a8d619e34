package peers

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/internal/clock/aligned"
)

// A member is identified by its server id, which every connection verifies, and its address is only
// a hint. A master may therefore restart at another address. All masters may even do so at once,
// when there is no leader that could change the configuration. The roster looks for an unresponsive
// member at these addresses:
//   - its entry in --peers
//   - the address that it advertised in its last ping
//   - the address at which it was last reached
//   - the addresses at which the other masters have found it
//
// Once there is a leader, package membership records the new addresses in the configuration.

// OwnAddress returns this master's address in the configuration that it started with.
func (p *Roster) OwnAddress() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.IndexFunc(p.initial, func(s raft.Server) bool { return s.ID == p.Self }); i >= 0 {
		return string(p.initial[i].Address)
	}
	return ""
}

// RecordCaller records the address that a calling member advertises.
func (p *Roster) RecordCaller(c transport.Caller) {
	if slices.ContainsFunc(p.Others(), func(s raft.Server) bool { return string(s.ID) == c.ID }) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.advertised[raft.ServerID(c.ID)] = c.Addr
	}
}

// Moved returns the members that this master reaches at a different address than the one in the
// configuration. It is sent in pongs, so that two members that have both moved can find each other.
func (p *Roster) Moved() map[raft.ServerID]string {
	moved := map[raft.ServerID]string{}
	for _, s := range p.Others() {
		if addr := p.Port.AddrOf(Endpoint(s)); addr != string(s.Address) {
			moved[s.ID] = addr
		}
	}
	return moved
}

// candidateAddresses returns the addresses at which a member may be listening, other than the one
// that is currently dialed.
func (p *Roster) candidateAddresses(s raft.Server, listed []Peer) []string {
	dialled := p.Port.AddrOf(Endpoint(s))
	p.mu.Lock()
	all := []string{string(s.Address), p.advertised[s.ID], p.saved.Addresses[string(s.ID)]}
	for _, other := range p.states {
		all = append(all, other.Moved[s.ID])
	}
	p.mu.Unlock()
	for _, l := range listed {
		if l.Name == NameOf(s.ID) {
			all = append(all, l.Raft)
		}
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(addr string) bool { return addr == "" || addr == dialled })
}

// Find probes the candidate addresses of all unresponsive members. If it finds a member, it
// redirects the port to the new address. listed is the --peers list.
func (p *Roster) Find(ctx context.Context, listed []Peer, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	cluster, _ := p.Port.Identity()
	var wg sync.WaitGroup
	for _, s := range p.Others() {
		if _, ok := p.FreshState(s.ID); ok {
			continue
		}
		for _, addr := range p.candidateAddresses(s, listed) {
			wg.Go(func() {
				a, err := p.Identify(ctx, addr)
				if err == nil && a.ClusterID == cluster && a.Name+"/"+a.Incarnation == string(s.ID) && a.Raft == addr {
					p.Port.Redirect(string(s.ID), addr)
					p.Log.Info("member found at another address", slog.String("peer", string(s.ID)), slog.String("raft", addr))
				}
			})
		}
	}
	wg.Wait()
}

// TrackAddresses periodically calls Find, and saves the members' addresses in dir, until ctx is
// done.
func (p *Roster) TrackAddresses(ctx context.Context, listed []Peer, dir *datadir.Dir) {
	for await.Sleep(ctx, aligned.Next(PingInterval)) {
		p.Find(ctx, listed, PingTimeout)
		known, changed := p.currentMembers()
		if !changed {
			continue
		}
		if err := await.Call(ctx, func() error { return dir.SetMembers(known) }); err != nil {
			p.Log.Debug("failed to save member addresses", slog.Any("err", err))
			continue
		}
		p.mu.Lock()
		p.saved = known
		p.mu.Unlock()
	}
}

// currentMembers returns the current information about the members, and whether it differs from the
// information on disk.
func (p *Roster) currentMembers() (current datadir.Members, changed bool) {
	current = datadir.Members{Addresses: map[string]string{}, Unheard: p.Unheard()}
	for _, s := range p.Others() {
		current.Addresses[string(s.ID)] = p.Port.AddrOf(Endpoint(s))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for id := range current.Addresses {
		if _, heard := p.states[raft.ServerID(id)]; !heard && p.saved.Addresses[id] != "" {
			current.Addresses[id] = p.saved.Addresses[id]
		}
	}
	return current, !maps.Equal(current.Addresses, p.saved.Addresses) || !slices.Equal(current.Unheard, p.saved.Unheard)
}

// Unheard returns the members that have not responded since this master joined.
func (p *Roster) Unheard() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.saved.Unheard), func(id string) bool {
		_, heard := p.states[raft.ServerID(id)]
		return heard
	})
}
