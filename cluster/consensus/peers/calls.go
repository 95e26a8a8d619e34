package peers

import (
	"context"
	"fmt"
	"log/slog"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/transport"
)

// ReadIndex asks a leader for its applied index.
func (p *Roster) ReadIndex(ctx context.Context, to raft.Server) (index uint64, err error) {
	err = p.Call(ctx, to, MethodReadIndex, struct{}{}, &index)
	return index, err
}

// ConfirmTerm asks a voter for its current term, and returns nil if that equals term.
func (p *Roster) ConfirmTerm(ctx context.Context, to raft.Server, term uint64) error {
	var a TermResponse
	if err := p.Call(ctx, to, MethodTerm, TermQuery{Term: term}, &a); err != nil {
		return err
	}
	if a.Term != term {
		return fmt.Errorf("%s is in term %d, not in %d", to.ID, a.Term, term)
	}
	return nil
}

// ConfirmsLeadership reports whether a master responds, and is still the leader in term.
func (p *Roster) ConfirmsLeadership(ctx context.Context, to raft.Server, term uint64) bool {
	var a TermResponse
	err := p.Call(ctx, to, MethodTerm, TermQuery{Term: term}, &a)
	return err == nil && a.Term == term && !a.Follows
}

// Identify asks the master at an address for its identity.
func (p *Roster) Identify(ctx context.Context, addr string) (Identity, error) {
	var a Identity
	err := p.Port.Call(ctx, transport.Peer{Addr: addr}, MethodIdentify, struct{}{}, &a)
	return a, err
}

// Call calls a method of another member.
func (p *Roster) Call(ctx context.Context, to raft.Server, method string, args, reply any) error {
	return p.Port.Call(ctx, Endpoint(to), method, args, reply)
}

// Endpoint converts a server of Raft's configuration to a transport.Peer.
func Endpoint(s raft.Server) transport.Peer {
	return transport.Peer{ID: string(s.ID), Addr: string(s.Address)}
}

// IdentifyAll requests the identity of every other master in list, concurrently. The result is
// parallel to list, and is nil for this master and for masters that did not respond.
func (p *Roster) IdentifyAll(ctx context.Context, list []Peer) []*Identity {
	ctx, cancel := context.WithTimeout(ctx, IdentifyTimeout)
	defer cancel()
	answers := make([]*Identity, len(list))
	var wg sync.WaitGroup
	for i, to := range list {
		if to.Name == p.Name {
			continue
		}
		wg.Go(func() {
			a, err := p.Identify(ctx, to.Raft)
			if err != nil {
				p.Log.Debug("failed to reach master", slog.String("peer", to.Name), slog.Any("err", err))
				p.OnUnreachable(to.Name, err)
				return
			}
			answers[i] = &a
		})
	}
	wg.Wait()
	return answers
}
