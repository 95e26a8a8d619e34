package history

import (
	"context"

	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
)

// These methods provide compatibility with the older release whose newest feature level is 4. Its
// masters exchange the archive as JSON, in small parts, on the connection that carries the pings.
const (
	methodArchiveHoldings = "archive-holdings"
	methodArchiveRead     = "archive-read"

	archivePartBytes = 256 << 10
)

type archiveHoldings = [fsm.SeriesCount]segment.Spans

type archivePartRequest struct {
	archive.ReadRequest
	Offset uint // offset within the block
}

type archivePart struct {
	Data []byte
	Size int // size of the whole block
}

func (h *Stores) handleArchiveHoldings(ctx context.Context, _ transport.Caller, _ struct{}) (archiveHoldings, error) {
	a := h.archive.Load()
	if a == nil {
		return archiveHoldings{}, &leader.NotLeaderError{}
	}
	v, err := a.Inventory(ctx)
	return v.Have, err
}

func (h *Stores) handleArchiveRead(ctx context.Context, _ transport.Caller, r archivePartRequest) (archivePart, error) {
	block, err := archiveHandler(h, (*archive.Archive).Read)(ctx, r.ReadRequest)
	rest := block[min(r.Offset, uint(len(block))):]
	return archivePart{Data: rest[:min(len(rest), archivePartBytes)], Size: len(block)}, err
}

func (p archivePeer) level4Inventory(ctx context.Context) (archive.Inventory, error) {
	ctx, cancel := context.WithTimeout(ctx, peerListTimeout)
	defer cancel()
	var have archiveHoldings
	err := p.h.Peers.Call(ctx, p.to, methodArchiveHoldings, struct{}{}, &have)
	return archive.LegacyInventory(have), err
}

func (p archivePeer) ReleasedRead(ctx context.Context, r archive.ReadRequest) (block []byte, _ error) {
	ctx, cancel := context.WithTimeout(ctx, peerReadTimeout)
	defer cancel()
	for size := 1; len(block) < size; {
		var part archivePart
		if err := p.h.Peers.Call(ctx, p.to, methodArchiveRead, archivePartRequest{r, uint(len(block))}, &part); err != nil {
			return nil, err
		}
		size = part.Size
		if len(part.Data) == 0 || size > segment.BlockHeaderSize+segment.MaxBodyBytes {
			return nil, segment.ErrDamaged
		}
		block = append(block, part.Data...)
	}
	return block, nil
}
