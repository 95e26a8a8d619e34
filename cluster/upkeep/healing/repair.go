package healing

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/logstore"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// itemFetchTimeout limits the wait for another master's copy of some items, and the wait for either
// master to catch up with the other.
const itemFetchTimeout = 10 * time.Second

// repairAll makes one attempt to repair each corruption that the scrubber has found.
func (h *Healer) repairAll(ctx context.Context) {
	if ctx.Err() != nil {
		return
	}
	s := &h.scrubber
	if s.badIdentity {
		s.badIdentity = !h.recordRepair(ctx, "identity", h.Dir.RewriteIdentity())
	}
	h.repairBlocks(ctx)
	if s.badSnapshot && len(s.badBlocks) == 0 { // a new snapshot would otherwise refer to the same corrupt blocks
		s.badSnapshot = !h.recordRepair(ctx, "snapshot", h.Snapshots().Replace(ctx))
	}
	if s.logDamage != nil && h.recordRepair(ctx, "log", h.repairLog(ctx, s.logDamage)) {
		s.logDamage = nil
	}
	s.loggedFailure = s.loggedFailure && s.hasRepairableDamage()
	s.hasUnrepairedDamage.Store(s.hasRepairableDamage() || s.badStableStore)
}

// recordRepair logs and counts the result of a repair, and reports whether it succeeded. Repeated
// failures are logged only once.
func (h *Healer) recordRepair(ctx context.Context, kind string, err error) bool {
	switch s := &h.scrubber; {
	case err == nil:
		s.repaired.Add(1)
		h.Log.Info("damaged data repaired", slog.String("data", kind))
	case !s.loggedFailure && ctx.Err() == nil:
		s.loggedFailure = true
		h.Log.Warn("failed to repair damaged data, will retry", slog.String("data", kind), slog.Any("err", err))
	}
	return err == nil
}

// repairBlocks repairs corrupt blocks in order. It stops at the first failure, because the peers
// are then probably unreachable, and moves the failed block to the end of the list.
func (h *Healer) repairBlocks(ctx context.Context) {
	for s := &h.scrubber; len(s.badBlocks) > 0; {
		b := s.badBlocks[0]
		s.badBlocks = slices.Delete(s.badBlocks, 0, 1)
		if !h.recordRepair(ctx, "tasks", h.repairBlock(ctx, b)) {
			s.badBlocks = append(s.badBlocks, b)
			return
		}
	}
}

// repairBlock removes the state's dependence on a corrupt block. It salvages the intact items (see
// fsm.Machine.Salvage), and fetches the others from a peer.
func (h *Healer) repairBlock(ctx context.Context, b fsm.DiskBlock) error {
	var wanted *fsm.Wanted
	var index uint64
	h.State.UpdateOrStayLocked(func(m *fsm.Machine) {
		wanted = m.Salvage(b)
		index, _, _ = m.Position()
	})
	if wanted.Len() == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*itemFetchTimeout)
	defer cancel()
	err := fetchFromAnyPeer(ctx, h.Peers, exportRequest{MinIndex: index, Items: wanted}, func(header exportHeader, r io.Reader) error {
		items, err := io.ReadAll(r)
		if err == nil {
			_, err = h.Engine.Read(ctx, leader.ReadOptions{Level: leader.Stale, MinIndex: header.Index}, func(*fsm.Machine) {})
		}
		if err != nil {
			return err
		}
		var repaired bool
		h.State.Update(func(m *fsm.Machine) { repaired = m.Repair(b, items) })
		if !repaired {
			return errors.New("it has no intact copy")
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("copy the tasks %v, %d idempotency keys and %d chunks of blobs: %w", wanted.Tasks, len(wanted.Keys), len(wanted.Chunks), err)
	}
	return nil
}

// repairLog takes a snapshot and compacts the log past a corrupt range. The state already reflects
// the corrupt entries.
func (h *Healer) repairLog(ctx context.Context, d *logstore.Corruption) error {
	through, gone, err := h.Store.CompactionTargetFor(d)
	if gone || err != nil {
		return err
	}
	if err := h.ApplyBeyond(ctx, through); err != nil {
		return fmt.Errorf("wait for an entry after entry %d: %w", through, err)
	}
	if err := h.Snapshots().TakeWithTail(ctx, max(h.Replica.Raft().LastIndex(), through+1)-through); err != nil {
		return err
	}
	if _, gone, err = h.Store.CompactionTargetFor(d); !gone && err == nil {
		err = errors.New("the damaged entries are still needed")
	}
	return err
}

// ApplyBeyond waits until an entry after index has been applied. If there is none yet, it asks the
// leader to write a no-op entry. The last entry of a snapshot stays in the log, so an idle cluster
// could otherwise never compact past index.
func (h *Healer) ApplyBeyond(ctx context.Context, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, itemFetchTimeout)
	defer cancel()
	if l, _ := h.Leader.Get(); h.Applier.Index() <= index {
		var err error
		others := h.Peers.Others()
		if i := slices.IndexFunc(others, func(s raft.Server) bool { return peers.NameOf(s.ID) == l.Name }); i >= 0 {
			err = h.Peers.Call(ctx, others[i], methodAppendNoop, struct{}{}, nil)
		} else {
			_, err = h.handleAppendNoop(ctx, transport.Caller{}, struct{}{})
		}
		if err != nil {
			return err
		}
	}
	_, err := h.Engine.Read(ctx, leader.ReadOptions{Level: leader.Stale, MinIndex: index + 1}, func(*fsm.Machine) {})
	return err
}

// handleAppendNoop appends an entry that changes nothing, by rewriting the leader's own member record.
func (h *Healer) handleAppendNoop(ctx context.Context, _ transport.Caller, _ struct{}) (struct{}, error) {
	own := h.State.Member(h.Name)
	if own == nil {
		return struct{}{}, h.Replica.NotLeader()
	}
	_, _, err := h.Propose(ctx, &fsmpb.Command{Principal: "master:" + h.Name, Kind: &fsmpb.Command_SetMember{SetMember: own}})
	return struct{}{}, err
}

// RenewSnapshot repairs the corrupt blocks that it can, and then replaces the snapshot, so that the
// snapshot no longer refers to those blocks.
func (h *Healer) RenewSnapshot() error {
	if h.Snapshots() == nil {
		return errors.New("raft is not running")
	}
	for b := range h.damagedBlocks(func(int) bool { return h.ctx.Err() == nil }) {
		if err := h.repairBlock(h.ctx, b); err != nil {
			h.Log.Warn("failed to repair damaged tasks", slog.Any("err", err))
		}
	}
	return h.Snapshots().Replace(h.ctx)
}
