package membership

import (
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file has the commands that a leader commits before it serves: those of a new cluster, and those
// that migrate the state of an older release.

// foundingTimeout is how long a new cluster's first leader waits for the members to report their
// versions. It is generous because they are asked only once. If a busy member missed the timeout,
// the cluster would start at feature.Floor.
const foundingTimeout = 5 * time.Second

// InitialCommands returns the commands for the first entry of a new cluster's log. They record the
// members, raise the feature level to the newest that all members support, enable the archive,
// and lock the cluster if it has a key.
//
// It returns nil if the log already has commands. It also returns nil if a member does not respond
// or runs an older release. The empty state is then migrated like an old one, and the lock is recorded
// afterwards (see recordLock).
func (mgr *Coordinator) InitialCommands() []*fsmpb.Command {
	if mgr.logHasCommands() {
		return nil
	}
	for len(mgr.Peers.Servers()) == 0 { // Raft may elect a leader before it has reported its configuration
		if !await.Sleep(mgr.ctx, time.Millisecond) {
			return nil
		}
	}
	if err := mgr.CheckLevelSupported(mgr.ctx, feature.Floor, foundingTimeout); err != nil {
		mgr.Log.Info("formed below the newest feature level", slog.Any("err", err))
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
	add(enableArchive())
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

// MigrationCommands returns the commands that raise the state to feature.Floor. They also enable the
// archive if the old level had none, so that the retention limits of the new level lose no finished task.
//
// It fails while a member runs an older release. A member that does not respond is no obstacle, because
// it may be lost. If it returns with its old version, it exits and leaves its data intact.
func (mgr *Coordinator) MigrationCommands() ([]*fsmpb.Command, error) {
	for _, status := range mgr.Peers.RollCall(mgr.ctx, peers.MemberTimeout, nil) {
		if status.Level < feature.Floor {
			return nil, fmt.Errorf("%s runs version %s: restart it with this version", status.Name, status.Version)
		}
	}
	records := slices.Clone(mgr.State.Members())
	if mgr.State.Member(mgr.Self.Name) == nil { // the state machine raises no level without a member
		own, _ := mgr.desiredRecord(raft.Server{ID: mgr.Peers.Self, Address: raft.ServerAddress(mgr.Self.Raft)})
		records = append(records, own)
	}
	var cmds []*fsmpb.Command
	for _, record := range records {
		raised := proto.CloneOf(record)
		raised.Level = max(raised.Level, feature.Floor)
		cmds = append(cmds, &fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: raised}})
	}
	cmds = append(cmds, &fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: feature.Floor}}})
	if mgr.State.FeatureLevel() < feature.Archive {
		cmds = append(cmds, enableArchive())
	}
	for _, c := range cmds {
		c.Principal = "master:" + mgr.Self.Name
	}
	return cmds, nil
}

func enableArchive() *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_SetArchive{SetArchive: &fsmpb.SetArchive{Retain: fsm.DefaultArchiveFor}}}
}
