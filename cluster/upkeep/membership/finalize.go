package membership

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Finalize permanently raises the cluster's feature level, after which older versions cannot read
// the log. With dryRun, it only checks whether that is possible.
//
// It queries every member's version, and first updates the member records, from which the state
// machine decides. A level that the cluster has already passed is accepted, so that a
// script that requests it also works on a newer cluster. The errors are *NotLeaderError,
// ErrUncertain, ErrChangeInProgress, ErrCannotRaiseLevel, and those of Propose.
func (mgr *Coordinator) Finalize(ctx context.Context, level uint32, dryRun bool) error {
	return mgr.withChangeLock(func(*raft.Raft) error {
		if level <= mgr.State.FeatureLevel() {
			return nil
		}
		if err := mgr.CheckLevelSupported(ctx, level, peers.MemberTimeout); err != nil || dryRun {
			return err
		}
		mgr.recordAll(ctx)
		return mgr.raiseLevel(ctx, level)
	})
}

// raiseLevel proposes the new level. The member records must be up to date.
func (mgr *Coordinator) raiseLevel(ctx context.Context, level uint32) error {
	res, _, err := mgr.Propose(ctx, &fsmpb.Command{
		Principal: "master:" + mgr.Self.Name, Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: level}},
	})
	switch {
	case err != nil:
		return fmt.Errorf("raise the feature level: %w", err)
	case res.Outcome != fsm.Accepted:
		return fmt.Errorf("%w to %d: not every member has reported support for that level yet: try again", fault.ErrCannotRaiseLevel, level)
	}
	mgr.Log.Info("feature level raised", slog.Uint64("level", uint64(level)))
	return nil
}

// CheckLevelSupported queries all members, and returns ErrCannotRaiseLevel with the names of those
// that do not support the feature level, or do not respond within the timeout.
func (mgr *Coordinator) CheckLevelSupported(ctx context.Context, level uint32, timeout time.Duration) error {
	responses := mgr.Peers.RollCall(ctx, timeout, nil)
	var unresponsive, outdated []string
	for _, s := range mgr.Peers.Servers() {
		info := mgr.Info()
		if s.ID != mgr.Peers.Self {
			status, ok := responses[s.ID]
			if !ok {
				unresponsive = append(unresponsive, peers.NameOf(s.ID))
				continue
			}
			info = status.Info
		}
		if info.Level < level {
			outdated = append(outdated, fmt.Sprintf("%s runs version %s, which supports level %d", info.Name, info.Version, info.Level))
		}
	}
	switch {
	case len(outdated) > 0:
		return fmt.Errorf("%w to %d: %s: upgrade first", fault.ErrCannotRaiseLevel, level, strings.Join(outdated, ", "))
	case len(unresponsive) > 0:
		return fmt.Errorf("%w to %d: no answer from %s: start it, or remove it first", fault.ErrCannotRaiseLevel, level, strings.Join(unresponsive, ", "))
	}
	return nil
}
