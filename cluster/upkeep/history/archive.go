package history

import (
	"context"
	"path/filepath"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/cluster/store/quota"
)

// openArchive opens the archive. It must run before Raft applies any entries. Each cluster has its
// own directory, because record numbers are only meaningful within one cluster.
func (h *Stores) openArchive(clusterID string) {
	cfg := archive.DefaultConfig()
	cfg.Dir = filepath.Join(h.Dir.ArchivePath(), clusterID)
	cfg.Owner = clusterID
	cfg.Bytes = h.ArchiveBytes
	cfg.Logger = h.Log
	cfg.IsCurrent, cfg.IsRestoring = h.CaughtUp, h.isRestorePending
	cfg.Space = func(used int64) (total, limit int64, err error) {
		s, err := h.Disk.Measure()
		if err != nil {
			return 0, 0, err
		}
		return int64(s.Total), h.quota.Limit(quota.Archive, used, s), nil
	}
	cfg.Peers = h.ArchivePeers
	cfg.OnCorruption = h.FoundDamage
	if h.TuneArchive != nil {
		h.TuneArchive(&cfg)
	}
	h.archive.Store(archive.Open(cfg))
}

// ArchivePeers returns the other masters as sources of the archive.
func (h *Stores) ArchivePeers() (peers []archive.Peer) {
	for _, s := range h.Peers.Others() {
		peers = append(peers, archivePeer{historyPeer{h, s}})
	}
	return peers
}

// SearchArchive searches the archive, and also queries other masters if this master's copy is
// incomplete. It fails with *NotLeaderError before the cluster has formed, with archive.ErrBusy, or
// with the context's error.
func (h *Stores) SearchArchive(ctx context.Context, q archive.Query) (archive.SearchResult, error) {
	a := h.archive.Load()
	if a == nil {
		return archive.SearchResult{}, &leader.NotLeaderError{}
	}
	return a.Search(ctx, q)
}

// ArchiveStats returns the archive's statistics, which are zero before the cluster has formed.
func (h *Stores) ArchiveStats() archive.Stats {
	if a := h.archive.Load(); a != nil {
		return a.Stats()
	}
	return archive.Stats{}
}

// ArchiveBehind reports whether the archive's writer has fallen behind the state machine.
func (h *Stores) ArchiveBehind() bool {
	a := h.archive.Load()
	return a != nil && a.IsBehind()
}
