package benchcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

func drillFreezeLeaderCommand(a *app.App) *cobra.Command {
	f := &drillFlags{freeze: true}
	return a.Command(app.Spec{
		Use: "freeze-leader [flags]", Short: "Freeze the leader repeatedly under load, as if its machine were lost",
		Long: `Generate load on a cluster and freeze its leader (SIGSTOP) N times. A frozen process closes
no connections, like a machine that has lost its power or its network, so failover takes
longer than after a kill. The leader is resumed once tasks complete again, and after two
seconds at the earliest. The measurements and checks are those of taskraft drill kill-leader.

Without --masters, the drill starts three temporary masters as processes with real fsync.
With --masters, it tests a running cluster: --freeze-command must freeze the leader or cut
its network, and --thaw-command must undo that. The drill also runs --thaw-command when it
is interrupted.`,
		Example: `  taskraft drill freeze-leader --count 50
  taskraft drill freeze-leader --count 5 --masters n1:7400,n2:7400,n3:7400 \
    --freeze-command 'ssh "$TASKRAFT_LEADER" systemctl kill -s STOP taskraft' \
    --thaw-command 'ssh "$TASKRAFT_LEADER" systemctl kill -s CONT taskraft'`,
		Rows: drillRows(a, f, "freeze", settings.Table{
			{Flag: "freeze-command", Arg: "COMMAND", Whole: true, Bytes: true, Value: settings.Text(&f.faultCommand, nil), Doc: "with --masters: shell command that freezes the master named $TASKRAFT_LEADER at $TASKRAFT_LEADER_GRPC"},
			{Flag: "thaw-command", Arg: "COMMAND", Whole: true, Bytes: true, Value: settings.Text(&f.thawCommand, nil), Doc: "with --masters: shell command that resumes that master"},
		}),
		Check: func() []settings.Problem { return f.checkFreeze(len(a.Config.Masters) > 0) },
		Run:   func(ctx context.Context, _ []string) error { return runDrill(ctx, a, f) },
	})
}

func (f *drillFlags) checkFreeze(existingCluster bool) (problems []settings.Problem) {
	for _, c := range []struct{ verb, command string }{{"freeze", f.faultCommand}, {"thaw", f.thawCommand}} {
		switch flag := "--" + c.verb + "-command"; {
		case existingCluster && c.command == "":
			problems = append(problems, settings.Problem{Where: flag, Problem: "missing: a command is needed to " + c.verb + " the leader of a running cluster", Want: "a shell command", Do: "see the example in --help, or remove --masters"})
		case !existingCluster && c.command != "":
			problems = append(problems, settings.Problem{Where: flag, Problem: "only for a running cluster", Do: "add --masters"})
		}
	}
	return problems
}
