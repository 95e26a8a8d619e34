package schedulecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/submitcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/crontab"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/clock/zones"
	"github.com/taskraft/taskraft/internal/input/records"
)

// crontabFlags are the flags of `import crontab`.
type crontabFlags struct {
	crontabFormat, zone, queue, prefix string
	users                              []string
	dryRun, keep                       bool
}

// ImportCommand returns `taskraft import`.
func ImportCommand(a *app.App) *cobra.Command {
	return a.Group("import", "Import jobs from other schedulers", importCrontabCommand(a))
}

func importCrontabCommand(a *app.App) *cobra.Command {
	f := new(crontabFlags)
	rows := settings.Table{
		{Flag: "form", Arg: "user|system", Value: settings.Text(&f.crontabFormat, settings.OneOf("user", "system")), Doc: "crontab format; system has a user column, like /etc/crontab (default based on the file's path)"},
		{Flag: "time-zone", Arg: "ZONE", Value: zoneValue{&f.zone}, Doc: "time zone of the cron expressions (default this machine's)", Example: "Europe/Berlin"},
		{Flag: "queue", Short: "q", Arg: "QUEUE", Value: settings.Text(&f.queue, app.CheckQueue), Doc: `queue for the tasks (default "default")`},
		{Flag: "prefix", Arg: "NAME", Value: settings.Text(&f.prefix, settings.Match("a name prefix", `[A-Za-z0-9][A-Za-z0-9_.-]{0,30}`)), Doc: `prefix for the schedule names, which identifies the crontab (default "cron")`},
		{Flag: "user", Arg: "USER", List: true, Value: settings.List(&f.users, settings.Match("a user name", `\S+`)), Doc: "import the lines of these users from a system crontab, to run as the worker's user (default your own)", Example: "root,www-data"},
		{Flag: "keep", Value: settings.Switch(&f.keep), Doc: "keep the schedules of lines that are no longer in the file"},
		dryRunRow(&f.dryRun),
	}
	return a.Command(app.Spec{
		Use: "crontab FILE|- [flags]", Short: "Create a schedule for each line of a crontab",
		Long: `Create a schedule for each line of a crontab. Lines that cannot be imported are reported, and
the exit code is then 1.

Like the crontab command, an import replaces the previous one with the same file name and
prefix: an edited line updates its schedule, and the schedule of a removed line is deleted.
An edited line is matched to the schedule with the most similar command, and a paused schedule
stays paused. Without --prefix, an import is rejected if it would delete or change the jobs
of what may be another crontab: one from another user or machine, or one that was not read from
the same path, unless the file still has most of its commands or has no others.

Each command runs once, without retries and for at most 30 days, through sh -c or the shell
named in SHELL. A worker must allow that shell: taskraft worker run --allow-command sh.
Commands run as the worker's user, with the crontab's environment variables. The working
directory is HOME, or else that user's home directory. CRON_TZ sets the time zone, and
RANDOM_DELAY the jitter. A line that names another user is imported only with --user.`,
		Example: "  crontab -l | taskraft import crontab - --dry-run\n  taskraft import crontab /etc/crontab --time-zone Europe/Berlin",
		Rows:    slices.Concat(rows, a.DataRows()),
		Args: func(_ *cobra.Command, args []string) []settings.Problem {
			if len(args) != 1 {
				return app.MissingArg("FILE", "crontab -l | taskraft import crontab -")
			}
			return nil
		},
		Run: func(ctx context.Context, args []string) error { return importCrontab(ctx, a, args[0], f) },
	})
}

func importCrontab(ctx context.Context, a *app.App, file string, f *crontabFlags) error {
	in, err := a.Open(file)
	if err != nil {
		return err
	}
	defer in.Close()
	text, err := records.NewTextReader(in)
	if err != nil {
		return exit.With(exit.Usage, "", "%w", submitcmd.Location{File: submitcmd.InputName(file)}.WrapError(err))
	}
	system := cmp.Or(f.crontabFormat, formatForPath(file)) == "system"
	jobs, skipped, err := crontab.Read(text, system)
	if err != nil {
		return exit.With(exit.Usage, "", "%w", submitcmd.Location{File: submitcmd.InputName(file)}.WrapError(err))
	}
	if f.crontabFormat == "" && !system && allStartWithUserName(jobs) {
		return exit.With(exit.Usage, "{same} --form system\n{same} --form user",
			"%s: every command starts with a user name: does the file have a user column, like /etc/crontab? If so, its form is system, otherwise user", submitcmd.InputName(file))
	}
	jobs, foreign := selectUsers(jobs, f.users)
	skipped = append(skipped, foreign...)
	zone := f.zone
	if zone == "" && slices.ContainsFunc(jobs, func(j crontab.Job) bool { return j.Zone == "" }) {
		if zone, err = localZone("/etc/localtime"); err != nil {
			return exit.With(exit.Usage, "set --time-zone, for example to Europe/Berlin", "%w", err)
		}
	}
	imported := importedCrontab{crontabFlags: f, file: file, localZone: zone, jobs: jobs}
	if f.prefix == "" {
		f.prefix = defaultPrefix
		imported.source = localSource(file)
	}
	skippedJobs := 0
	for _, l := range skipped {
		a.Warn("%s: %s", submitcmd.Location{File: submitcmd.InputName(file), Line: l.Line}, l.Why)
		imported.hasErrors = imported.hasErrors || l.Mistake
		if l.Job {
			skippedJobs++
		}
	}
	for _, j := range jobs {
		if warning := j.Warning(); warning != "" {
			a.Warn("%s: %s", submitcmd.Location{File: submitcmd.InputName(file), Line: j.Line}, warning)
		}
	}
	reportRequiredShells(a, jobs)
	if err := a.WithClient(ctx, func(ctx context.Context, c *client.Client) error { return replaceCrontab(ctx, a, c, &imported) }); err != nil {
		return err
	}
	if skippedJobs > 0 {
		return exit.With(exit.Error, "", "%s of %s cannot be imported", phrase.Plural(skippedJobs, "line"), submitcmd.InputName(file))
	}
	return nil
}

// selectUsers separates the jobs that may run as the worker's user from those that name a user who
// is not in users. By default, that list has only the caller.
func selectUsers(jobs []crontab.Job, users []string) (selected []crontab.Job, skipped []crontab.Skipped) {
	if len(users) == 0 {
		users = []string{currentUserName()}
	}
	for _, j := range jobs {
		if j.User == "" || slices.Contains(users, j.User) {
			selected = append(selected, j)
			continue
		}
		why := fmt.Sprintf("the line is for the user %q, but commands run as the worker's user: add --user %[1]q if that is intended", j.User)
		skipped = append(skipped, crontab.Skipped{Line: j.Line, Job: true, Why: cmp.Or(j.Warning(), why), Mistake: true})
	}
	return selected, skipped
}

// reportRequiredShells prints each shell that the crontab's SHELL selects, because workers must
// allow it by that exact name. A worker that allows sh does not even run /bin/sh.
func reportRequiredShells(a *app.App, jobs []crontab.Job) {
	reported := map[string]bool{"sh": true}
	for _, j := range jobs {
		if !reported[j.Shell] {
			reported[j.Shell] = true
			a.Info("the crontab sets SHELL, so its workers need --allow-command %q", j.Shell)
		}
	}
}

// formatForPath returns "system" for the paths at which cron requires the system format, and
// otherwise "".
func formatForPath(file string) string {
	path, err := filepath.Abs(file)
	if err == nil && (path == "/etc/crontab" || filepath.Dir(path) == "/etc/cron.d") {
		return "system"
	}
	return ""
}

// allStartWithUserName reports whether every command starts with the name of a local user, which
// suggests that the file has a user column.
func allStartWithUserName(jobs []crontab.Job) bool {
	return len(jobs) > 0 && !slices.ContainsFunc(jobs, func(j crontab.Job) bool {
		words := strings.Fields(j.Command)
		_, err := user.Lookup(words[0])
		return err != nil || len(words) == 1
	})
}

// localZone returns the name of the machine's time zone, from the target of a symbolic link such as
// /etc/localtime.
func localZone(link string) (string, error) {
	_, err := os.Lstat(link)
	if errors.Is(err, fs.ErrNotExist) && runtime.GOOS != "windows" {
		return "UTC", nil
	}
	if name := zones.LinkedName(link); name != "" {
		if _, err := zones.Load(name); err == nil {
			return name, nil
		}
	}
	return "", errors.New("cannot determine this machine's time zone")
}
