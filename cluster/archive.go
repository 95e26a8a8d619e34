package cluster

import (
	"context"
	"path/filepath"

	"github.com/taskraft/taskraft/cluster/archive"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/transport"
)

const (
	methodArchiveHoldings = "archive-holdings"
	methodArchiveRead     = "archive-read"

	// archiveMargin is the free space that the archive leaves above the point where submits are rejected.
	archiveMargin = 256 << 20
)

// ArchiveStats describes this node's copy of the archive.
type ArchiveStats = archive.Stats

// openArchive opens the archive before Raft brings the first entries. Each cluster has its own directory,
// because record numbers mean nothing in another one.
func (n *Node) openArchive(clusterID string) {
	cfg := archive.DefaultConfig()
	cfg.Dir, cfg.Owner, cfg.Bytes, cfg.Logger = filepath.Join(n.dir.ArchivePath(), clusterID), clusterID, n.cfg.ArchiveBytes, n.log
	cfg.Current = n.CaughtUp
	cfg.Space = func() (total, spare int64, err error) {
		s, err := n.disk.measure()
		return int64(s.Total), s.AboveWatermark() - archiveMargin, err
	}
	cfg.Peers = func() (peers []archive.Peer) {
		for _, s := range n.peers.others() {
			peers = append(peers, archivePeer{n.port, peerOf(s)})
		}
		return peers
	}
	if n.cfg.hooks.archive != nil {
		n.cfg.hooks.archive(&cfg)
	}
	n.applier.archive = archive.Open(cfg)
	n.archive.Store(n.applier.archive)
}

// SearchArchive searches this node's copy of the archive. Errors: *NotLeaderError before there is a
// cluster, archive.ErrBusy, and ctx's.
func (n *Node) SearchArchive(ctx context.Context, q archive.Query) (archive.Found, error) {
	a := n.archive.Load()
	if a == nil {
		return archive.Found{}, &leader.NotLeaderError{}
	}
	return a.Search(ctx, q)
}

// ArchiveStats returns the figures of the archive; zero before there is a cluster.
func (n *Node) ArchiveStats() ArchiveStats {
	if a := n.archive.Load(); a != nil {
		return a.Stats()
	}
	return ArchiveStats{}
}

func (n *Node) archiveBehind() bool {
	a := n.archive.Load()
	return a != nil && a.Behind()
}

func (n *Node) handleArchiveHoldings(ctx context.Context, _ transport.Caller, _ struct{}) (archive.Holdings, error) {
	a := n.archive.Load()
	if a == nil {
		return archive.Holdings{}, &leader.NotLeaderError{}
	}
	return a.Holdings(ctx)
}

func (n *Node) handleArchiveRead(ctx context.Context, _ transport.Caller, r archive.ReadRequest) (archive.Part, error) {
	a := n.archive.Load()
	if a == nil {
		return archive.Part{}, &leader.NotLeaderError{}
	}
	return waitForValue(ctx, func() (archive.Part, error) { return a.Read(ctx, r) })
}

// archivePeer is another master's archive.
type archivePeer struct {
	port *transport.Port
	to   transport.Peer
}

func (p archivePeer) Holdings(ctx context.Context) (h archive.Holdings, err error) {
	err = p.port.Call(ctx, p.to, methodArchiveHoldings, struct{}{}, &h)
	return h, err
}

func (p archivePeer) Read(ctx context.Context, r archive.ReadRequest) (part archive.Part, err error) {
	err = p.port.Call(ctx, p.to, methodArchiveRead, r, &part)
	return part, err
}
