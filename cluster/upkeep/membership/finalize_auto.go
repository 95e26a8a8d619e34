package membership

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// The leader finalizes an upgrade FinalizeAfter after its last member was upgraded, unless an operator
// holds it. A member that is rolled back and upgraded again restarts that period.
//
// Only leaders change the record of an upgrade (datadir.Upgrade). Every master copies the newest values
// from the pongs of the others, so the record survives elections and replaced masters. A leader reads the
// records of all members before it finalizes.

// loadUpgrade reads this master's record. A record of an earlier upgrade does not count.
func (mgr *Coordinator) loadUpgrade() {
	u, err := mgr.Dir.Upgrade()
	if err != nil { // finalizing cannot be undone, and the lost record may have had a hold
		mgr.Log.Warn("upgrade held, because its state is unreadable", slog.Any("err", err))
		u = datadir.Upgrade{Level: fsm.Level, Held: true}
	}
	if u.Level != fsm.Level {
		u = datadir.Upgrade{Level: fsm.Level}
	}
	mgr.upgrade.Store(&u)
}

// editUpgrade changes this master's record durably.
func (mgr *Coordinator) editUpgrade(edit func(*datadir.Upgrade)) error {
	mgr.upgradeMu.Lock()
	defer mgr.upgradeMu.Unlock()
	u := *mgr.upgrade.Load()
	edit(&u)
	if u == *mgr.upgrade.Load() {
		return nil
	}
	if err := mgr.Dir.SetUpgrade(u); err != nil {
		return err
	}
	mgr.upgrade.Store(&u)
	return nil
}

// mergeUpgrades copies newer values from the last pongs of the other masters.
func (mgr *Coordinator) mergeUpgrades() error {
	return mgr.editUpgrade(func(own *datadir.Upgrade) {
		for _, s := range mgr.Peers.Others() {
			if status, ok := mgr.Peers.LastState(s.ID); ok {
				mergeUpgrade(own, status.Upgrade)
			}
		}
	})
}

func mergeUpgrade(own *datadir.Upgrade, other datadir.Upgrade) {
	if other.Level != own.Level {
		return
	}
	own.Since = max(own.Since, other.Since)
	if other.HoldChanged > own.HoldChanged {
		own.Held, own.HoldChanged = other.Held, other.HoldChanged
	}
}

// noteUpgradedMember restarts the period if the new record of a member says that it was upgraded. Call it
// before that record is proposed, so that a crash in between cannot shorten the period.
func (mgr *Coordinator) noteUpgradedMember(record *fsmpb.SetMember) error {
	old := mgr.State.Member(record.GetName())
	if old == nil || old.GetLevel() >= fsm.Level || record.GetLevel() < fsm.Level {
		return nil
	}
	return mgr.restartUpgradePeriod()
}

func (mgr *Coordinator) restartUpgradePeriod() error {
	return mgr.editUpgrade(func(u *datadir.Upgrade) { u.Since = max(u.Since, time.Now().UnixNano()) })
}

// isUpgradeComplete reports whether every member supports a feature level that the cluster has not reached.
func (mgr *Coordinator) isUpgradeComplete() bool {
	isOld := func(record *fsmpb.SetMember) bool { return record.GetLevel() < fsm.Level }
	return mgr.State.FeatureLevel() < fsm.Level && !slices.ContainsFunc(mgr.State.Members(), isOld)
}

// PlannedFinalize returns when the leader will finalize the upgrade, as far as this master knows. The time
// is zero if the upgrade is held, incomplete or finalized.
func (mgr *Coordinator) PlannedFinalize() (at time.Time, isHeld bool) {
	u := mgr.upgrade.Load()
	if u.Held || u.Since == 0 || !mgr.isUpgradeComplete() {
		return time.Time{}, u.Held && mgr.State.FeatureLevel() < fsm.Level
	}
	return time.Unix(0, u.Since).Add(mgr.FinalizeAfter), false
}

func (mgr *Coordinator) isFinalizeDue() bool {
	at, _ := mgr.PlannedFinalize()
	return !at.IsZero() && !time.Now().Before(at)
}

// finalizeIfDue is called periodically on the leader, so it is retried after an error.
func (mgr *Coordinator) finalizeIfDue(ctx context.Context) error {
	if mgr.isUpgradeComplete() && mgr.upgrade.Load().Since == 0 { // the old members were replaced
		return mgr.restartUpgradePeriod()
	}
	// A member that is down must not occupy the lock, which the operator needs to remove it.
	if !mgr.isFinalizeDue() || len(mgr.Peers.Unresponsive()) > 0 || !mgr.changeMu.TryLock() {
		return nil
	}
	defer mgr.changeMu.Unlock()
	if err := mgr.CheckLevelSupported(ctx, fsm.Level, peers.MemberTimeout); err != nil {
		return err
	}
	if err := mgr.mergeUpgrades(); err != nil || !mgr.isFinalizeDue() {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, memberSyncInterval)
	defer cancel()
	return mgr.raiseLevel(ctx, fsm.Level)
}

// HoldUpgrade keeps the leader from finalizing the current upgrade, or allows that again. It returns when
// the other masters have stored the change. With dryRun, it only checks whether the change is possible.
// The errors are *NotLeaderError, ErrChangeInProgress, ErrCannotRaiseLevel for a hold that comes too late,
// and those of the disk and of ctx.
func (mgr *Coordinator) HoldUpgrade(ctx context.Context, isHeld, dryRun bool) error {
	err := mgr.withChangeLock(func(*raft.Raft) error {
		if mgr.State.FeatureLevel() >= fsm.Level && isHeld {
			return fmt.Errorf("%w: the cluster is at level %d already, so there is no upgrade to hold", fault.ErrCannotRaiseLevel, fsm.Level)
		}
		if err := mgr.mergeUpgrades(); err != nil || dryRun {
			return err
		}
		return mgr.editUpgrade(func(u *datadir.Upgrade) {
			u.Held, u.HoldChanged = isHeld, max(u.HoldChanged+1, time.Now().UnixNano())
		})
	})
	if err != nil || dryRun {
		return err
	}
	return mgr.awaitStoredHold(ctx, mgr.upgrade.Load().HoldChanged)
}

// awaitStoredHold returns when a quorum responds, and all of its masters with this version have stored the
// hold of the time changed, or a later one.
func (mgr *Coordinator) awaitStoredHold(ctx context.Context, changed int64) error {
	isBehind := func(s peers.State) bool { return s.Upgrade.Level == fsm.Level && s.Upgrade.HoldChanged < changed }
	isQuorum := func(got peers.Responses) bool { return 2*(len(got)+1) > len(mgr.Peers.Servers()) }
	for {
		got := mgr.Peers.RollCall(ctx, peers.MemberTimeout, isQuorum)
		if isQuorum(got) && !slices.ContainsFunc(slices.Collect(maps.Values(got)), isBehind) {
			return nil
		}
		if !await.Sleep(ctx, peers.RetryInterval) {
			return ctx.Err()
		}
	}
}
