package history

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/cluster/store/quota"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
)

const (
	methodOutput = "output"
	// lookupBatchSize is how many tasks are looked up while holding the lock once. It is also the
	// largest gap between ids that one archive search covers.
	lookupBatchSize = 256
)

// openOutput opens the output store. Each cluster has its own directory, because task ids are only
// meaningful within one cluster.
func (h *Stores) openOutput(clusterID string) {
	cfg := output.DefaultConfig()
	cfg.Dir = filepath.Join(h.Dir.OutputPath(), clusterID)
	cfg.Owner = clusterID
	cfg.Bytes = h.OutputBytes
	cfg.Logger = h.Log
	cfg.Peers = h.outputPeers
	cfg.FindRemoved = h.findDeletedTasks
	cfg.IsCurrent = h.CaughtUp
	cfg.OnCorruption = h.FoundDamage
	cfg.Limit = func(used int64) (int64, error) {
		s, err := h.Disk.Measure()
		if err != nil {
			return 0, err
		}
		return h.quota.Limit(quota.Output, used, s), nil
	}
	cfg.Now = func() int64 { return cmp.Or(h.Applier.Now(), h.WallClock().UnixNano()) }
	cfg.IsRunning = func(id, fence uint64) bool {
		var running bool
		h.State.View(func(m *fsm.Machine) {
			t, _ := m.Task(id)
			running = t != nil && t.Fence == fence && !t.Redeemable
		})
		return running
	}
	if h.TuneOutput != nil {
		h.TuneOutput(&cfg)
	}
	h.output.Store(output.Open(cfg))
}

func (h *Stores) outputPeers() (members []output.Peer) {
	if h.Applier.Level() < feature.Output {
		return nil
	}
	for _, s := range h.Peers.Others() {
		members = append(members, output.Peer{
			ID: string(s.ID), Voter: s.Suffrage == raft.Voter,
			Call: func(ctx context.Context, request []byte) ([]byte, error) {
				reply, err := h.Peers.Port.CallBulk(ctx, peers.Endpoint(s), methodOutput, request)
				return reply, historyPeer{h, s}.markIfDown(err)
			},
		})
	}
	return members
}

func (h *Stores) handleOutput(ctx context.Context, _ transport.Caller, request []byte) ([]byte, error) {
	if s := h.output.Load(); s != nil {
		return s.Serve(ctx, request)
	}
	return nil, &leader.NotLeaderError{}
}

// findDeletedTasks returns the tasks among ids that are in neither the state nor the archive. ids
// must be in ascending order.
func (h *Stores) findDeletedTasks(ctx context.Context, ids []uint64) (map[uint64]bool, error) {
	if !h.CaughtUp() {
		return nil, errors.New("the state is not up to date")
	}
	var removed []uint64
	var state fsm.Archive
	for batch := range slices.Chunk(ids, lookupBatchSize) {
		h.State.View(func(m *fsm.Machine) {
			for _, id := range batch {
				if t, known := m.Task(id); t == nil && (known || m.SkippedByRestore(id)) {
					removed = append(removed, id)
				}
			}
			state = m.Archive()
		})
	}
	deleted := map[uint64]bool{}
	// A task in the state's list of recent deletions is certainly deleted, even if this master's
	// archive is too incomplete for the search below.
	for _, e := range state.Erasures {
		if _, found := slices.BinarySearch(removed, e.GetTask()); found && !fsm.IsReload(e) {
			deleted[e.GetTask()] = true
		}
	}
	for len(removed) > 0 {
		n := 1
		for n < len(removed) && removed[n]-removed[n-1] <= lookupBatchSize && removed[n]-removed[0] < lookupBatchSize*lookupBatchSize {
			n++
		}
		archived := map[uint64]bool{}
		found, err := h.SearchArchive(ctx, archive.Query{
			Low: removed[0], High: removed[n-1], Limit: 1, Match: func(t *fsm.Task) bool { archived[t.ID] = true; return false },
		})
		if err != nil {
			return nil, err
		}
		for _, id := range removed[:n] {
			if !archived[id] && !found.Incomplete {
				deleted[id] = true
			}
		}
		removed = removed[n:]
	}
	current := h.State.Archive()
	newErasures, _ := current.ErasuresSince(state.Erased)
	for _, e := range newErasures {
		if fsm.IsReload(e) { // the task has moved from the archive back into the state
			delete(deleted, e.GetTask())
		}
	}
	return deleted, nil
}

// OutputReader returns a reader of stored output. It fails with *NotLeaderError before the cluster
// has formed.
func (h *Stores) OutputReader() (*output.Reader, error) {
	if s := h.output.Load(); s != nil {
		return s.NewReader(), nil
	}
	return nil, &leader.NotLeaderError{}
}

// OutputStats returns the output store's statistics, which are zero before the cluster has formed.
func (h *Stores) OutputStats() output.Stats {
	if s := h.output.Load(); s != nil {
		return s.Stats()
	}
	return output.Stats{}
}
