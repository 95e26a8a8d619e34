package history

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/cluster/store/backfill"
	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/cluster/store/segment"
)

// The methods with which masters read each other's archive and event log. They use the bulk
// connection.
const (
	methodArchiveInventory = "archive-inventory"
	methodArchiveBlock     = "archive-block"
	methodArchiveFind      = "archive-find"
	methodEventExtents     = "event-extents"
	methodEventBlocks      = "event-blocks"

	peerListTimeout = 2 * time.Second
	peerReadTimeout = 20 * time.Second
)

// Register installs the handlers with which other masters read the stores.
func (h *Stores) Register(p *transport.Port) {
	transport.HandleLarge(p, methodArchiveInventory, archiveHandler(h, func(a *archive.Archive, ctx context.Context, _ struct{}) ([]byte, error) {
		return asJSON(a.Inventory(ctx))
	}))
	transport.HandleLarge(p, methodArchiveBlock, archiveHandler(h, (*archive.Archive).Read))
	transport.HandleLarge(p, methodArchiveFind, archiveHandler(h, (*archive.Archive).Find))
	transport.HandleLarge(p, methodEventExtents, h.ringHandler(func(r *events.Ring, ctx context.Context, _ segment.Span) ([]byte, error) {
		return asJSON(r.Extents(ctx))
	}))
	transport.HandleLarge(p, methodEventBlocks, h.ringHandler((*events.Ring).Read))
	transport.HandleBytes(p, transport.Members, methodOutput, h.handleOutput)
}

func asJSON(v any, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return json.Marshal(v)
}

// archiveHandler wraps a read of the archive in a handler that returns when its context is done,
// even if the disk hangs.
func archiveHandler[A any](h *Stores, f func(*archive.Archive, context.Context, A) ([]byte, error)) func(context.Context, A) ([]byte, error) {
	return func(ctx context.Context, args A) ([]byte, error) {
		a := h.archive.Load()
		if a == nil {
			return nil, &leader.NotLeaderError{}
		}
		return await.Value(ctx, func() ([]byte, error) { return f(a, ctx, args) })
	}
}

// ringRequest selects an event ring, and a range of its entries.
type ringRequest struct {
	Inherited bool
	Span      segment.Span
}

// ringHandler wraps a read of an event ring in a handler that returns when its context is done,
// even if the disk hangs.
func (h *Stores) ringHandler(f func(*events.Ring, context.Context, segment.Span) ([]byte, error)) func(context.Context, ringRequest) ([]byte, error) {
	return func(ctx context.Context, q ringRequest) ([]byte, error) {
		r := h.eventRing(q.Inherited)
		if r == nil {
			return nil, &leader.NotLeaderError{}
		}
		return await.Value(ctx, func() ([]byte, error) { return f(r, ctx, q.Span) })
	}
}

// historyPeer is another master as a source of history.
type historyPeer struct {
	h  *Stores
	to raft.Server
}

// markIfDown wraps the error of a call in backfill.ErrDown if the peer appears to be down. It
// leaves the error unchanged if this master may itself be cut off from the cluster, that is, if it
// knows no leader or if the unreachable peer is the leader.
func (p historyPeer) markIfDown(err error) error {
	if err == nil {
		return nil
	}
	status, fresh := p.h.Peers.FreshState(p.to.ID)
	if l, _ := p.h.Leader.Get(); (fresh && status.Running) || l.Name == "" || l.Name == peers.NameOf(p.to.ID) {
		return err
	}
	return fmt.Errorf("%w: %w", backfill.ErrDown, err)
}

// call calls a method of the peer. It fails immediately if the peer has stopped responding to
// pings, so that searches do not wait for the timeout.
func (p historyPeer) call(ctx context.Context, timeout time.Duration, method string, args any) ([]byte, error) {
	if status, ok := p.h.Peers.LastState(p.to.ID); ok && time.Since(status.At) >= peers.PongTTL {
		return nil, p.markIfDown(fmt.Errorf("%s does not respond", peers.NameOf(p.to.ID)))
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	response, err := p.h.Peers.Port.CallLarge(ctx, peers.Endpoint(p.to), method, args)
	return response, p.markIfDown(err)
}

func (p historyPeer) callJSON(ctx context.Context, method string, args, reply any) error {
	response, err := p.call(ctx, peerListTimeout, method, args)
	if err != nil {
		return err
	}
	return json.Unmarshal(response, reply)
}

// archivePeer implements archive.Peer.
type archivePeer struct{ historyPeer }

func (p archivePeer) Inventory(ctx context.Context) (v archive.Inventory, err error) {
	err = p.callJSON(ctx, methodArchiveInventory, struct{}{}, &v)
	return v, err
}

func (p archivePeer) Read(ctx context.Context, r archive.ReadRequest) ([]byte, error) {
	return p.call(ctx, peerReadTimeout, methodArchiveBlock, r)
}

func (p archivePeer) Find(ctx context.Context, r archive.FindRequest) ([]byte, error) {
	return p.call(ctx, peerReadTimeout, methodArchiveFind, r)
}

// ringPeer implements events.Peer.
type ringPeer struct {
	historyPeer
	inherited bool
}

func (p ringPeer) Extents(ctx context.Context) (list []events.Extent, err error) {
	err = p.callJSON(ctx, methodEventExtents, ringRequest{Inherited: p.inherited}, &list)
	return list, err
}

func (p ringPeer) Read(ctx context.Context, want segment.Span) ([]byte, error) {
	return p.call(ctx, peerReadTimeout, methodEventBlocks, ringRequest{p.inherited, want})
}
