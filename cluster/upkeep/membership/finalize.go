package membership

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Finalize permanently raises the cluster's feature level, after which older versions cannot read
// the log. With dryRun, it only checks whether that is possible.
//
// It queries every member's version, and first updates the member records, from which the state
// machine decides. A level above 1 that the cluster has already passed is accepted, so that a
// script that requests it also works on a newer cluster. The errors are *NotLeaderError,
// ErrUncertain, ErrChangeInProgress, ErrCannotRaiseLevel, and those of Propose.
func (mgr *Coordinator) Finalize(ctx context.Context, level uint32, dryRun bool) error {
	return mgr.withChangeLock(func(*raft.Raft) error {
		current := mgr.State.FeatureLevel()
		switch {
		case level == current, level > 1 && level < current:
			return nil
		case level < current:
			return fmt.Errorf("%w to %d: it is at %d and cannot be lowered", fault.ErrCannotRaiseLevel, level, current)
		}
		if err := mgr.CheckLevelSupported(ctx, level, peers.MemberTimeout); err != nil {
			return err
		}
		var err error
		mgr.State.View(func(m *fsm.Machine) { err = CheckDeadLettersKept(m, level) })
		if err != nil || dryRun {
			return err
		}
		mgr.recordAll(ctx)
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
	})
}

// CheckDeadLettersKept returns ErrCannotRaiseLevel if raising the state to the given feature level
// would delete dead letters. That can happen from feature.DeadRetention on, which gives dead
// letters their own retention limits. Until feature.DeadLetterFloor, those limits ignore the
// retention that the operator has set for the queue.
func CheckDeadLettersKept(m *fsm.Machine, level uint32) error {
	if m.FeatureLevel() >= feature.DeadRetention || level < feature.DeadRetention || level >= feature.DeadLetterFloor {
		return nil
	}
	var losses []string
	for queue, n := range m.DeadLossAt(uint16(level), 0) {
		losses = append(losses, fmt.Sprintf("%d in queue %s", n, queue))
	}
	slices.Sort(losses)
	if len(losses) == 0 {
		return nil
	}
	return fmt.Errorf("%w to %d, whose limits would delete dead letters (%s): run taskraft cluster finalize --level %d, which keeps them",
		fault.ErrCannotRaiseLevel, level, strings.Join(losses[:min(len(losses), 10)], ", "), feature.DeadLetterFloor)
}

// foundingTimeout is how long a new cluster's first leader waits for the members to report their
// versions. It is generous because they are asked only once. If a busy member missed the timeout,
// the cluster would start at the lowest feature level.
const foundingTimeout = 5 * time.Second

// InitialCommands returns the commands for the first entry of a new cluster's log. They record the
// members, raise the feature level to the newest that all members support, enable the archive if
// that level has one, and lock the cluster if it has a key.
//
// It returns nil if the log already has commands. It also returns nil if a member does not respond
// or supports only level 1. The cluster then stays at level 1 until Finalize, and until then only
// the masters' data directories record the lock (see recordLock).
func (mgr *Coordinator) InitialCommands() []*fsmpb.Command {
	if mgr.logHasCommands() {
		return nil
	}
	for len(mgr.Peers.Servers()) == 0 { // Raft may elect a leader before it has reported its configuration
		if !await.Sleep(mgr.ctx, time.Millisecond) {
			return nil
		}
	}
	if err := mgr.CheckLevelSupported(mgr.ctx, feature.Lock, foundingTimeout); err != nil {
		mgr.Log.Info("formed at feature level 1", slog.Any("err", err))
		return nil
	}
	var cmds []*fsmpb.Command
	level := uint32(fsm.Level)
	add := func(c *fsmpb.Command) {
		c.Principal = "master:" + mgr.Self.Name
		cmds = append(cmds, c)
	}
	for _, s := range mgr.Peers.Servers() {
		member, ok := mgr.desiredRecord(s)
		if !ok {
			return nil
		}
		add(&fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: member}})
		level = min(level, member.GetLevel())
	}
	add(&fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: level}}})
	if level >= feature.Archive {
		add(&fsmpb.Command{Kind: &fsmpb.Command_SetArchive{SetArchive: &fsmpb.SetArchive{Retain: fsm.DefaultArchiveFor}}})
	}
	if mgr.Negotiator != nil {
		add(mgr.lockCommand(true))
	}
	return cmds
}

// logHasCommands reports whether an earlier leader has written to the log. It returns true if the
// log cannot be read. The state cannot answer this, because after a restart of all masters it is
// empty until the new leader has committed an entry.
func (mgr *Coordinator) logHasCommands() bool {
	span := mgr.Store.Stats()
	var l raft.Log
	for i := span.First; i > 0 && i <= span.Last; i++ {
		if err := mgr.Store.GetLog(i, &l); err != nil || l.Type == raft.LogCommand {
			return true
		}
	}
	return false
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
