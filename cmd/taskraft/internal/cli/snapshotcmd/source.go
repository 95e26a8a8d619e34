package snapshotcmd

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/survey"
)

// backupSource identifies the master that writes a backup, and the log index that it must have
// applied first.
type backupSource struct {
	addr     string
	minIndex uint64 // 0 means that the master must confirm that it is the leader
}

// upToDateSource returns a source that has every acknowledged change: the leader, or the master at from
// when it has caught up.
func upToDateSource(ctx context.Context, a *app.App, c *client.Client, from string) (backupSource, error) {
	callCtx, cancel := a.CallContext(ctx)
	defer cancel()
	leader, err := c.Leader(callCtx)
	if (err != nil && !errors.Is(err, client.ErrNoLeader)) || ctx.Err() != nil {
		return backupSource{}, cmp.Or(ctx.Err(), err)
	}
	if err != nil && c.Unreachable() != nil {
		return backupSource{}, err
	}
	if leader.Addr == "" {
		return backupSource{}, noLeaderForBackupError()
	}
	s, err := c.Status(callCtx, leader.Addr)
	switch {
	case err == nil && from == "":
		return backupSource{addr: leader.Addr}, nil
	case err == nil:
		return backupSource{from, s.GetAppliedIndex()}, nil
	// The reported leader did not respond, and no master is serving as leader. The masters have
	// only just lost their leader, and still gave its address.
	case survey.Collect(ctx, a, c).Leader == "":
		return backupSource{}, noLeaderForBackupError()
	}
	return backupSource{}, err
}

func noLeaderForBackupError() error {
	return exit.With(exit.NoLeader, "{same} --stale\nif a majority of the masters is permanently lost, see taskraft cluster recover --help",
		"the cluster has no leader, so no master can confirm that its state is current")
}

// staleSource returns the master at from, or else the responding master that has applied the most
// entries. It warns that the backup may be missing recent changes.
func staleSource(ctx context.Context, a *app.App, c *client.Client, from string) (backupSource, error) {
	var masters []*survey.Master
	if from == "" {
		masters = survey.Collect(ctx, a, c).Masters
	} else {
		masters = append(masters, survey.QueryMaster(ctx, c, from))
	}
	m := slices.MaxFunc(masters, func(x, y *survey.Master) int {
		return cmp.Or(cmp.Compare(x.Answer.GetAppliedIndex(), y.Answer.GetAppliedIndex()), cmp.Compare(y.Error, x.Error))
	})
	applied := m.Answer.GetAppliedIndex()
	switch {
	case !m.Reachable:
		return backupSource{}, cmp.Or(survey.CheckTrust(ctx, c), exit.With(exit.NoLeader, "taskraft cluster status\nfor a master that is not running, see taskraft cluster recover --help", "%s: %s", m.Address, m.Error))
	case applied == 0:
		return backupSource{}, exit.With(exit.NoLeader, "taskraft cluster recover --help", "%s has not applied any log entry since it started, so its backup would be empty", m.Name)
	}
	a.Warn("the backup has the state of %s, which can lack recently acknowledged changes", m.Name)
	if last := m.Answer.GetLastIndex(); last > applied {
		a.Warn("%s has applied %d of the %d entries in its log; taskraft cluster recover also exports the others", m.Name, applied, last)
	}
	return backupSource{m.Address, applied}, nil
}
