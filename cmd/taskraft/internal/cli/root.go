package cli

import (
	"context"
	"runtime/debug"
	"slices"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/accesscmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/batchcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/benchcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/clustercmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/mastercmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/queuecmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/runcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/schedulecmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/snapshotcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/submitcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/workercmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

// Run runs the CLI with args and returns its exit code. If version is empty, the version is taken
// from the binary's Go build information.
func Run(ctx context.Context, args []string, std app.IO, version string) int {
	if info, ok := debug.ReadBuildInfo(); version == "" && ok {
		version = versionFromBuildInfo(info)
	}
	return (&app.App{IO: std, Program: newProgram(), Version: version}).Run(ctx, args)
}

func newProgram() app.Program { return app.Program{Root: rootCommand, Settings: Settings} }

// Commands returns the command tree, from which the manual is generated.
func Commands(version string) *cobra.Command {
	return rootCommand((&app.App{Program: newProgram(), Version: version}))
}

// Settings returns every setting that has an environment variable, for the manual.
func Settings() settings.Table { return allSettings(new(app.Config)) }

// ExitCode returns the exit code of a command that fails with err, for the manual.
func ExitCode(err error) int { return exit.Classify(err).Code }

func rootCommand(a *app.App) *cobra.Command {
	var showVersion, asJSON bool
	root := a.Group("taskraft", "A highly available task queue: server, workers and CLI in one binary")
	app.AddSection(root, "Everyday commands",
		mastercmd.DevCommand(a), submitcmd.Command(a), runcmd.Command(a), taskcmd.Command(a), taskcmd.DeadCommand(a),
		queuecmd.Command(a), schedulecmd.Command(a), workercmd.Command(a), queuecmd.TopCommand(a), accesscmd.UICommand(a))
	app.AddSection(root, "Batches, history and imports",
		batchcmd.Command(a), submitcmd.BroadcastCommand(a), taskcmd.ArchiveCommand(a), taskcmd.EventsCommand(a), schedulecmd.ImportCommand(a))
	app.AddSection(root, "Inside a running task",
		workercmd.StepCommand(a), workercmd.PublishCommand(a), workercmd.InputsCommand(a))
	app.AddSection(root, "Authentication",
		accesscmd.LoginCommand(a), accesscmd.LogoutCommand(a), accesscmd.WhoamiCommand(a), accesscmd.ContextCommand(a),
		accesscmd.TokenCommand(a), accesscmd.KeyCommand(a), accesscmd.IssuerCommand(a))
	app.AddSection(root, "Cluster operations",
		mastercmd.Command(a), clustercmd.Command(a), snapshotcmd.Command(a), mastercmd.DoctorCommand(a), clustercmd.DebugCommand(a),
		benchcmd.Command(a), benchcmd.DrillCommand(a))
	const otherCommands = "Other commands"
	app.AddSection(root, otherCommands, accesscmd.APICommand(a), configCommand(a), versionCommand(a))
	root.SetCompletionCommandGroupID(otherCommands)
	root.Long = `Taskraft is a highly available task queue. Three or five masters (server nodes) replicate
every task with Raft and assign tasks to workers. If a master, a worker or a disk fails, no
accepted task is lost and no completion is recorded twice.

Get started:
  taskraft dev                            run a local cluster in this terminal
  taskraft submit --wait -- echo hello    submit a task from another terminal
  taskraft run -- gzip {} ::: *.log       run a command for many inputs
  taskraft cluster start                  start a cluster that others can join`
	root.Flags().BoolVar(&showVersion, "version", false, "print the version")
	root.Flags().BoolVar(&asJSON, "json", false, "with --version: print JSON")
	runGroup := root.RunE
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if showVersion {
			if asJSON {
				a.Config.Output = string(show.JSON)
			}
			return printVersion(a)
		}
		return runGroup(cmd, args)
	}
	root.SilenceErrors, root.SilenceUsage = true, true
	a.Config.FileRows().Bind(root.PersistentFlags())
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return exit.BadArguments(err.Error(), "see "+cmd.CommandPath()+" --help")
	})
	app.InstallHelp(root)
	return root
}

// allSettings returns the settings of all commands. They define the valid keys of a configuration
// file and the valid environment variables.
func allSettings(c *app.Config) settings.Table {
	return slices.Concat(c.FileRows(), c.OutputRows(), c.ClientRows(), c.LogRows(), mastercmd.Settings(), workercmd.Settings())
}
