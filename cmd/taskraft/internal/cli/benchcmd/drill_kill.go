package benchcmd

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/survey"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

// faultTarget is a leader that is about to be killed or frozen.
type faultTarget struct {
	name   string
	inject func(context.Context) error
	thaw   func(context.Context) error // nil unless inject freezes the leader
	// awaitRejoin returns when the master is running again and has caught up. It restarts a killed
	// master of the local cluster.
	awaitRejoin func(context.Context) error
}

// localTarget returns the leader of the cluster that this command has started.
func (b *benchRun) localTarget(ctx context.Context) (*faultTarget, error) {
	leader, err := b.cluster.Leader(ctx)
	if err != nil {
		return nil, err
	}
	if b.freeze {
		return &faultTarget{
			name:        leader.Name,
			inject:      func(context.Context) error { return leader.Process().Freeze() },
			thaw:        func(context.Context) error { return leader.Process().Thaw() },
			awaitRejoin: func(ctx context.Context) error { return b.cluster.AwaitCatchUp(ctx, leader) },
		}, nil
	}
	return &faultTarget{
		name:   leader.Name,
		inject: func(context.Context) error { return leader.Kill() },
		awaitRejoin: func(ctx context.Context) error {
			if err := leader.Start(); err != nil {
				return err
			}
			return b.cluster.AwaitCatchUp(ctx, leader)
		},
	}, nil
}

const (
	// rejoinTimeout is how long a killed master may take to be restarted by its supervisor and to
	// catch up.
	rejoinTimeout      = 2 * time.Minute
	rejoinPollInterval = 100 * time.Millisecond
)

// remoteTarget returns the leader of an existing cluster. Either a shell command kills it and its
// supervisor restarts it, or one shell command freezes it and another thaws it.
func remoteTarget(ctx context.Context, a *app.App, masters []string, f *drillFlags) (*faultTarget, error) {
	cfg, err := a.Caller.ClientConfig(masters)
	if err != nil {
		return nil, err
	}
	c, err := client.New(cfg)
	if err != nil {
		return nil, err
	}
	leader, err := c.Leader(ctx)
	if err == nil && leader.Addr == "" {
		err = exit.With(exit.NoLeader, "taskraft cluster status", "the cluster has no leader")
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	kill := shellAction("--kill-command", f.faultCommand, leader.Name, leader.Addr)
	thaw := (func(context.Context) error)(nil)
	if f.freeze {
		kill = shellAction("--freeze-command", f.faultCommand, leader.Name, leader.Addr)
		thaw = shellAction("--thaw-command", f.thawCommand, leader.Name, leader.Addr)
	}
	return &faultTarget{
		name: leader.Name, inject: kill, thaw: thaw,
		awaitRejoin: func(ctx context.Context) error {
			defer c.Close()
			ctx, cancel := context.WithTimeoutCause(ctx, rejoinTimeout,
				fmt.Errorf("%s did not come back within %s: does its supervisor restart it?", leader.Name, rejoinTimeout))
			defer cancel()
			for !hasCaughtUp(ctx, a, c, leader.Addr) {
				if err := sleep.For(ctx, rejoinPollInterval); err != nil {
					return err
				}
			}
			return nil
		},
	}, nil
}

// shellAction returns a function that runs the shell command of a flag, with the leader's name and
// address in its environment.
func shellAction(flag, command, leaderName, leaderAddr string) func(context.Context) error {
	return func(ctx context.Context) error {
		cmd := exec.CommandContext(ctx, "sh", "-c", command)
		cmd.Env = append(os.Environ(), "TASKRAFT_LEADER="+leaderName, "TASKRAFT_LEADER_GRPC="+leaderAddr)
		out, err := cmd.CombinedOutput()
		if err != nil {
			hint := "run the " + flag + " manually to see why it fails"
			return exit.With(exit.Error, hint, "%s: %w: %s", flag, err, strings.TrimSpace(string(out)))
		}
		return nil
	}
}

// hasCaughtUp reports whether the master at addr is reachable and lags less than maxCaughtUpLag
// behind a leader.
func hasCaughtUp(ctx context.Context, a *app.App, c *client.Client, addr string) bool {
	v := survey.Collect(ctx, a, c)
	for _, m := range v.Masters {
		if (m.Answer.GetLeader().GetGrpc() == addr && m.Answer.GetServing()) || (m.Address == addr && m.Reachable) {
			return v.Leader != "" && m.Lag < maxCaughtUpLag
		}
	}
	return false
}

// maxCaughtUpLag is the lag, in log entries, below which a master under load counts as caught up.
const maxCaughtUpLag = 1000
