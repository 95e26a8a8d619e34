package app

import (
	"context"
	"fmt"
	"iter"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/tuning"
)

// Group returns a command that only has subcommands.
func (a *App) Group(name, short string, subs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: name, Short: short, Args: cobra.ArbitraryArgs,
		FParseErrWhitelist: cobra.FParseErrWhitelist{UnknownFlags: true},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 { // Report only the unknown subcommand, because its flags would be unknown too.
				return unknownCommand(cmd, args[0])
			}
			if problems := settings.UnknownFlags(cmd.Flags(), a.Args); len(problems) > 0 {
				return &exit.UsageError{Problems: problems}
			}
			return a.showUsage(cmd)
		},
	}
	cmd.AddCommand(subs...)
	return cmd
}

func commandNames(group *cobra.Command) iter.Seq[string] {
	var names []string
	for _, sub := range group.Commands() {
		names = append(names, sub.Name())
	}
	return slices.Values(names)
}

func unknownCommand(cmd *cobra.Command, name string) error {
	p := settings.Problem{Where: strings.Join(CommandWords(cmd), " "), Problem: fmt.Sprintf("unknown command %q", name), Do: "see " + cmd.CommandPath() + " --help"}
	_, hasVerbGuess := verbGuesses[strings.Join(append(CommandWords(cmd), name), " ")]
	if suggestion := settings.Nearest(name, commandNames(cmd)); suggestion != "" && !hasVerbGuess {
		p.Problem += " (did you mean " + suggestion + "?)"
		p.Fix = settings.Fix{Wrong: name, Right: suggestion}
	}
	if cmd.Name() == "queue" && HasWord("create add", name) {
		p.Do = "a queue is created automatically by its first task or setting"
	}
	if cmd.Name() == "archive" && HasWord("list ls search get show logs retry delete rm", name) {
		p.Do = "the task commands also cover archived tasks, for example taskraft task list --archived"
	}
	return &exit.UsageError{Problems: []settings.Problem{p}}
}

// Spec describes a runnable command, for [App.Command].
type Spec struct {
	Use, Short, Long, Example string
	Rows                      settings.Table
	// Init, if set, runs before any setting is read. It is skipped unless the App owns the process.
	Init func()
	// StartsMasters is set if the command starts masters, which not every operating system
	// supports.
	StartsMasters bool
	// RunsTasks is set if the command runs the subprocesses of tasks, which must not be able to
	// read this process's secrets.
	RunsTasks bool
	// WantsUsage, if set, reports whether the command line specifies nothing to do. The command
	// then prints its usage instead of running.
	WantsUsage func(cmd *cobra.Command, args []string) bool
	// Args validates the positional arguments. If it is nil, the command accepts none.
	Args func(cmd *cobra.Command, args []string) []settings.Problem
	// Names returns the shell completions of the first argument. If it is nil, the completions are
	// chosen by the argument's placeholder in the usage line, such as QUEUE.
	Names func(context.Context, *client.Client) ([]string, error)
	// Queue points to the name of the queue to which the command submits tasks, which selects a
	// cluster from the --clusters file. It is nil if the command submits no tasks.
	Queue *string
	// Check validates combinations of settings, after each setting has been validated individually.
	Check func() []settings.Problem
	Run   func(ctx context.Context, args []string) error
}

// Command builds a command that resolves and checks its settings before it runs.
func (a *App) Command(c Spec) *cobra.Command {
	cmd := &cobra.Command{
		Use: c.Use, Short: c.Short, Long: c.Long, Example: c.Example, Args: cobra.ArbitraryArgs,
		DisableFlagsInUseLine: true,
		FParseErrWhitelist:    cobra.FParseErrWhitelist{UnknownFlags: true},
		RunE: func(cmd *cobra.Command, args []string) error {
			if a.CheckOnly {
				return a.prepare(cmd, args, c)
			}
			if c.Init != nil && a.Process {
				c.Init()
			}
			if a.Process {
				runtime.UnlockOSThread() // main has locked this goroutine to its thread
			}
			if a.Process && (c.StartsMasters || c.RunsTasks) {
				if err := tuning.HideProcessMemory(); err != nil {
					return err
				}
			}
			if c.StartsMasters {
				if err := CheckMasterOS(); err != nil {
					return err
				}
			}
			if c.WantsUsage != nil && c.WantsUsage(cmd, args) {
				return a.showUsage(cmd)
			}
			if err := a.prepare(cmd, args, c); err != nil {
				return err
			}
			a.warnAboutMistakes(splitCommandLine(cmd.Root(), a.Args))
			return c.Run(cmd.Context(), args)
		},
	}
	cmd.Flags().SortFlags = false
	c.Rows.Bind(cmd.Flags())
	a.registerCompletions(cmd, c)
	return cmd
}

// prepare resolves all settings and validates them and the arguments. It reports all problems
// together, before the command opens, binds or writes anything.
func (a *App) prepare(cmd *cobra.Command, args []string, c Spec) error {
	in, problems := a.readSettingsInput(cmd)
	problems = append(problems, a.resolveSettings(c.Rows, in)...)
	problems = append(problems, a.chooseCluster(c)...)
	if c.Check != nil && len(problems) == 0 {
		problems = c.Check()
	} else if c.Check != nil {
		problems = mergeProblems(problems, c.Check())
	}
	switch {
	case c.Args != nil:
		problems = append(problems, c.Args(cmd, args)...)
	case len(args) > 0:
		problems = append(problems, settings.Problem{
			Where: strings.Join(CommandWords(cmd), " "), Problem: "takes no arguments", Got: fmt.Sprintf("%q", args), Do: "see " + cmd.CommandPath() + " --help",
		})
	}
	if len(problems) > 0 {
		return &exit.UsageError{Problems: problems}
	}
	return nil
}

// mergeProblems appends the problems in more to have, but skips settings that already have a
// problem, so that an invalid value is not reported twice.
func mergeProblems(have, more []settings.Problem) []settings.Problem {
	for _, p := range more {
		if !slices.ContainsFunc(have, func(h settings.Problem) bool { return h.Where == p.Where }) {
			have = append(have, p)
		}
	}
	return have
}

// readSettingsInput collects the sources of a command's settings: its flags, the environment and
// the configuration file. It also checks for unknown flags and variables.
func (a *App) readSettingsInput(cmd *cobra.Command) (settings.Input, []settings.Problem) {
	in := settings.Input{Flags: cmd.Flags(), Args: a.Args, Env: settings.Environ(a.Env)}
	problems := settings.UnknownFlags(cmd.Flags(), a.Args)
	problems = append(problems, a.Config.FileRows().Resolve(in)...)
	all := a.Program.Settings()
	unknown := settings.UnknownEnv(in.Env, all, NonSettingVariables)
	if a.Config.strictEnv {
		problems = append(problems, unknown...)
	} else {
		for _, p := range unknown {
			a.Warn("%s", p)
		}
	}
	if a.Config.File == "" {
		return in, problems
	}
	file, fileProblems := settings.ReadFile(a.Config.File, all)
	if file != nil {
		for _, w := range file.Warnings {
			a.Warn("%s", w)
		}
	}
	in.File = file
	return in, append(problems, fileProblems...)
}

// CheckMasterOS returns an error if masters cannot run on this operating system.
func CheckMasterOS() error {
	if runtime.GOOS == "windows" {
		return exit.With(exit.Usage, "run the masters on Linux or macOS, and connect to them with --masters HOST:PORT", "masters run on Linux and macOS, not on Windows")
	}
	return nil
}
