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

// Finalize raises the table's feature level, for good: from then on no older version
// reads the log. With dryRun it only says whether it could. Every member is asked for
// its version now, and its record, by which the table decides, is brought in step
// first. A level that the table has been raised to already is accepted again, so that a
// script that asks for one works on a newer cluster. Errors: *NotLeaderError, ErrUncertain,
// ErrChangeInProgress, ErrCannotRaiseLevel, and those of Propose.
func (k *Manager) Finalize(ctx context.Context, level uint32, dryRun bool) error {
	return k.change(func(*raft.Raft) error {
		now := k.State.FeatureLevel()
		switch {
		case level == now, level > 1 && level < now:
			return nil
		case level < now:
			return fmt.Errorf("%w to %d: it is at %d and cannot be lowered", fault.ErrCannotRaiseLevel, level, now)
		}
		if err := k.CheckLevelSupported(ctx, level, peers.MemberTimeout); err != nil {
			return err
		}
		var err error
		k.State.View(func(m *fsm.Machine) { err = CheckDeadLettersKept(m, level) })
		if err != nil || dryRun {
			return err
		}
		k.recordAll(ctx)
		res, _, err := k.Propose(ctx, &fsmpb.Command{
			Principal: "master:" + k.Self.Name, Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: level}},
		})
		switch {
		case err != nil:
			return fmt.Errorf("raise the feature level: %w", err)
		case res.Outcome != fsm.Accepted:
			return fmt.Errorf("%w to %d: not every member has reported support for that level yet: try again", fault.ErrCannotRaiseLevel, level)
		}
		k.Log.Info("feature level raised", slog.Uint64("level", uint64(level)))
		return nil
	})
}

// CheckDeadLettersKept returns ErrCannotRaiseLevel if raising a table to a level would delete dead letters. Below
// feature.DeadLetterFloor their limits ignore those that the operator has set for the queue.
func CheckDeadLettersKept(m *fsm.Machine, level uint32) error {
	if m.FeatureLevel() >= feature.DeadRetention || level < feature.DeadRetention || level >= feature.DeadLetterFloor {
		return nil
	}
	var losses []string
	for queue, n := range m.DeadLossAt(uint16(level), 0) {
		losses = append(losses, fmt.Sprintf("%d in queue %s", n, queue))
	}
	if slices.Sort(losses); len(losses) == 0 {
		return nil
	}
	return fmt.Errorf("%w to %d, whose limits would delete dead letters (%s): run taskraft cluster finalize --level %d, which keeps them",
		fault.ErrCannotRaiseLevel, level, strings.Join(losses[:min(len(losses), 10)], ", "), feature.DeadLetterFloor)
}

// foundingTimeout is how long the first leader waits for the members' versions. It is generous because they
// are asked only once, and a busy machine must not leave a new cluster at level 1.
const foundingTimeout = 5 * time.Second

// InitialCommands returns what the first entry of a new cluster's log says: who its members are,
// the newest feature level that all of them know, that it has an archive, and that it is locked, if
// they have a key.
// A cluster that was formed with a silent member stays at level
// 1 until Finalize, and only its masters remember the lock until then (recordLock).
func (k *Manager) InitialCommands() []*fsmpb.Command {
	if k.logHasCommands() {
		return nil
	}
	for len(k.Peers.Servers()) == 0 { // Raft may elect before it has told who its members are
		if !await.Sleep(k.ctx, time.Millisecond) {
			return nil
		}
	}
	if err := k.CheckLevelSupported(k.ctx, feature.Lock, foundingTimeout); err != nil {
		k.Log.Info("formed at feature level 1", slog.Any("err", err))
		return nil
	}
	var cmds []*fsmpb.Command
	level := uint32(fsm.Level)
	add := func(c *fsmpb.Command) {
		c.Principal = "master:" + k.Self.Name
		cmds = append(cmds, c)
	}
	for _, s := range k.Peers.Servers() {
		member, ok := k.wanted(s)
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
	if k.Negotiator != nil {
		add(k.lockCommand(true))
	}
	return cmds
}

// logHasCommands reports whether a leader has written to the log before. The table does not tell: after a
// start of all masters it is empty until the new leader has committed something. In doubt it has.
func (k *Manager) logHasCommands() bool {
	span := k.Store.Stats()
	var l raft.Log
	for i := span.First; i > 0 && i <= span.Last; i++ {
		if err := k.Store.GetLog(i, &l); err != nil || l.Type == raft.LogCommand {
			return true
		}
	}
	return false
}

// CheckLevelSupported asks every member now, and returns ErrCannotRaiseLevel with the names of those that
// do not say within limit that they know a feature level.
func (k *Manager) CheckLevelSupported(ctx context.Context, level uint32, limit time.Duration) error {
	got := k.Peers.RollCall(ctx, limit, nil)
	var silent, old []string
	for _, s := range k.Peers.Servers() {
		about := k.Info()
		if s.ID != k.Peers.Self {
			seen, ok := got[s.ID]
			if !ok {
				silent = append(silent, peers.NameOf(s.ID))
				continue
			}
			about = seen.Info
		}
		if about.Level < level {
			old = append(old, fmt.Sprintf("%s runs version %s, which supports level %d", about.Name, about.Version, about.Level))
		}
	}
	switch {
	case len(old) > 0:
		return fmt.Errorf("%w to %d: %s: upgrade first", fault.ErrCannotRaiseLevel, level, strings.Join(old, ", "))
	case len(silent) > 0:
		return fmt.Errorf("%w to %d: no answer from %s: start it, or remove it first", fault.ErrCannotRaiseLevel, level, strings.Join(silent, ", "))
	}
	return nil
}
