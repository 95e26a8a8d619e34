package schedulecmd

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/submitcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/crontab"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// crontabLabel is the task label that holds the import id of an imported schedule. A later import
// changes and deletes only the schedules with its own id.
const crontabLabel = "crontab"

// importedCrontab is a crontab that is being imported.
type importedCrontab struct {
	*crontabFlags
	file, localZone string
	jobs            []crontab.Job
	source          crontabSource // unknown if --prefix identifies the crontab
	hasErrors       bool          // some lines could not be parsed
}

// replaceCrontab creates, updates and deletes schedules so that they match a crontab.
func replaceCrontab(ctx context.Context, a *app.App, c *client.Client, t *importedCrontab) error {
	existing, err := listSchedules(ctx, a, c)
	if err != nil {
		return err
	}
	change := scheduleChange{dryRun: t.dryRun}
	for i, name := range assignScheduleNames(a, t, existing) {
		s, err := t.buildSchedule(t.jobs[i], name)
		if err != nil {
			return err
		}
		change.apply = append(change.apply, s)
	}
	if change.specs, err = checkSchedules(change.apply); err != nil {
		return err
	}
	unlabelled := regexp.MustCompile(`^` + regexp.QuoteMeta(t.prefix) + `-[a-z0-9_.-]{0,16}-[0-9a-f]{8}(-\d+)?$`)
	for _, s := range schedulesNotIn(existing, change.apply) {
		switch name := s.GetName(); {
		case scheduleImportID(s) == "" && unlabelled.MatchString(name):
			a.Warn("schedule %s was imported earlier and matches no line: if its line was edited or removed, run taskraft schedule delete %[1]s", name)
		case scheduleImportID(s) != t.importID() || t.keep:
		case t.hasErrors:
			a.Warn("schedule %s matches no line, but is kept because some lines have errors", name)
		case len(t.jobs) == 0: // for example, crontab -l has failed
			a.Warn("schedule %s is kept because the crontab is empty: to remove it, run taskraft schedule delete %[1]s", name)
		default:
			if s.GetPaused() {
				a.Warn("paused schedule %s matches no line and is deleted: if its line was rewritten, pause the new schedule", name)
			}
			change.remove = append(change.remove, s)
		}
	}
	if err := t.checkSource(existing, change); err != nil {
		return err
	}
	return changeSchedules(ctx, a, c, change)
}

// importID identifies the import by its prefix and file name. It omits the file's directory,
// because deployments unpack into new directories.
func (t *importedCrontab) importID() string {
	name := filepath.Base(t.file)
	if t.file == "-" {
		name = "stdin"
	}
	if sanitized := invalidNameChars.ReplaceAllString(name, ""); sanitized != name || len(name) > 24 {
		name = fmt.Sprintf("%.15s-%.4x", sanitized, sha256.Sum256([]byte(name)))
	}
	return t.prefix + "/" + name
}

func scheduleImportID(s *taskraftv1.Schedule) string {
	return s.GetSpec().GetTask().GetLabels()[crontabLabel]
}

// commandPayload is the payload of an imported schedule's task.
type commandPayload struct {
	Argv  []string          `json:"argv"`
	Dir   string            `json:"dir"`
	Env   map[string]string `json:"env"`
	Stdin string            `json:"stdin"`
}

func (t *importedCrontab) buildSchedule(j crontab.Job, name string) (fileSchedule, error) {
	script, env := j.Script()
	payload, err := json.Marshal(commandPayload{[]string{j.Shell, "-c", script}, j.Dir, env, j.Stdin})
	if err != nil {
		return fileSchedule{}, fmt.Errorf("encode the command: %w", err)
	}
	labels := map[string]string{crontabLabel: t.importID()}
	if t.source.account != "" {
		labels[sourceLabel] = t.source.String()
	}
	return fileSchedule{
		location: submitcmd.Location{File: submitcmd.InputName(t.file), Line: j.Line},
		Name:     name, Cron: j.Rule, TimeZone: cmp.Or(j.Zone, t.localZone), Jitter: j.Jitter, Replace: true,
		Overlap: taskraftv1.OverlapPolicy_OVERLAP_ALLOW, // as in cron
		Task: client.Task{
			Queue: t.queue, Kind: taskarg.ProgramKind, Payload: payload, ContentType: taskarg.JSONType,
			MaxAttempts: 1, Timeout: tasklimit.MaxTimeout, Labels: labels,
		},
	}, nil
}

// importedJob reconstructs the crontab job that a schedule runs. The job's command is empty if the
// payload is not a shell command.
func importedJob(s *taskraftv1.Schedule) crontab.Job {
	j := crontab.Job{Rule: s.GetSpec().GetCron()}
	var p commandPayload
	if json.Unmarshal(s.GetSpec().GetTask().GetPayload(), &p) == nil && len(p.Argv) == 3 {
		j.Command, j.Stdin = crontab.StripPrelude(p.Argv[2]), p.Stdin
	}
	return j
}

func sameCommand(imported, j crontab.Job) bool {
	return imported.Command == crontab.StripPrelude(j.Command) && imported.Stdin == j.Stdin
}

// sameSettings reports whether a schedule has the shell, directory, variables, time zone and queue of a job.
// Two applications can have the same line, and differ only in these.
func (t *importedCrontab) sameSettings(s *taskraftv1.Schedule, j crontab.Job) bool {
	task := s.GetSpec().GetTask()
	script, env := j.Script()
	var p commandPayload
	return json.Unmarshal(task.GetPayload(), &p) == nil &&
		slices.Equal(p.Argv, []string{j.Shell, "-c", script}) && p.Dir == j.Dir && maps.Equal(p.Env, env) &&
		strings.EqualFold(cmp.Or(s.GetSpec().GetTimeZone(), "UTC"), cmp.Or(j.Zone, t.localZone)) &&
		cmp.Or(task.GetQueue(), "default") == cmp.Or(t.queue, "default")
}

// isFromOtherFile reports whether a schedule was imported with the same prefix, but from another
// file.
func (t *importedCrontab) isFromOtherFile(s *taskraftv1.Schedule) bool {
	return scheduleImportID(s) != t.importID() && strings.HasPrefix(scheduleImportID(s), t.prefix+"/")
}

// matchSchedules returns the existing schedule of each job, or nil for a new job. A matched job
// keeps its schedule's history and paused state. Jobs with an unchanged command are matched first,
// even if their lines have moved. Edited jobs are then matched with the remaining schedules.
func (t *importedCrontab) matchSchedules(existing []*taskraftv1.Schedule) []*taskraftv1.Schedule {
	matches := make([]*taskraftv1.Schedule, len(t.jobs))
	taken := make([]bool, len(existing))
	old := make([]crontab.Job, len(existing))
	for k, s := range existing {
		old[k] = importedJob(s)
	}
	for _, pass := range []struct{ sameRule, sameSettings, otherFile bool }{
		{sameRule: true, sameSettings: true},
		{sameSettings: true},
		{sameRule: true},
		{},
		{sameRule: true, sameSettings: true, otherFile: true}, // a renamed file keeps its schedules
	} {
		for i, j := range t.jobs {
			digest := t.legacyName(j)
			for k, s := range existing {
				if matches[i] != nil || taken[k] || (pass.sameRule && old[k].Rule != j.Rule) {
					continue
				}
				isCandidate := scheduleImportID(s) == t.importID() || (scheduleImportID(s) == "" && strings.HasPrefix(s.GetName(), digest)) ||
					(pass.otherFile && t.isFromOtherFile(s))
				if isCandidate && sameCommand(old[k], j) && (!pass.sameSettings || t.sameSettings(s, j)) {
					matches[i], taken[k] = s, true
				}
			}
		}
	}
	var before, after []crontab.Job
	// scheduleIndexes[i] is the index in existing of before[i], and jobIndexes[i] is the index in
	// t.jobs of after[i].
	var scheduleIndexes, jobIndexes []int
	for k, s := range existing {
		if !taken[k] && scheduleImportID(s) == t.importID() {
			before = append(before, old[k])
			scheduleIndexes = append(scheduleIndexes, k)
		}
	}
	for i, j := range t.jobs {
		if matches[i] == nil {
			after, jobIndexes = append(after, j), append(jobIndexes, i)
		}
	}
	for to, from := range crontab.MatchEditedJobs(before, after) {
		matches[jobIndexes[to]] = existing[scheduleIndexes[from]]
	}
	return matches
}

// assignScheduleNames returns the name of each job's schedule. A new job never gets the name of an
// existing schedule, because it would inherit that schedule's history and paused state.
//
// It warns if an edited line belongs to a paused schedule, and if a line was also imported from
// another file.
func assignScheduleNames(a *app.App, t *importedCrontab, existing []*taskraftv1.Schedule) []string {
	names, taken := make([]string, len(t.jobs)), make(map[string]bool)
	for _, s := range existing {
		taken[s.GetName()] = true
	}
	for i, s := range t.matchSchedules(existing) {
		j, old := t.jobs[i], importedJob(s)
		edited := s != nil && !sameCommand(old, j)
		if s == nil || (edited && t.keep) { // with --keep, an edited line may be a different job, so the old schedule must stay
			base := t.prefix + "-" + j.Title()
			names[i] = base
			for n := 2; taken[names[i]]; n++ {
				names[i] = fmt.Sprintf("%s-%d", base, n)
			}
			taken[names[i]] = true
		} else {
			names[i] = s.GetName()
		}
		switch location := (submitcmd.Location{File: submitcmd.InputName(t.file), Line: j.Line}); {
		case s == nil:
			if k := slices.IndexFunc(existing, func(o *taskraftv1.Schedule) bool {
				return t.isFromOtherFile(o) && o.GetSpec().GetCron() == j.Rule && sameCommand(importedJob(o), j)
			}); k >= 0 {
				a.Warn("%s: schedule %s of another file has the same line: if it is the same job, run taskraft schedule delete %[2]s", location, existing[k].GetName())
			}
		case t.isFromOtherFile(s):
			a.Warn("%s: schedule %s has the same line, and moves here from the import %q: to run both, use another --prefix", location, s.GetName(), scheduleImportID(s))
		case !edited || !s.GetPaused():
		case t.keep:
			a.Warn("%s: the line resembles paused schedule %s, but because of --keep it gets the active schedule %s", location, s.GetName(), names[i])
		default:
			a.Warn("%s: paused schedule %s gets another command and stays paused: %q replaces %q", location, s.GetName(), commandText(j), commandText(old))
		}
	}
	return names
}

// commandText is a job's command, followed by its standard input as in a crontab.
func commandText(j crontab.Job) string {
	if j.Stdin == "" {
		return j.Command
	}
	return j.Command + "%" + j.Stdin
}

// invalidNameChars matches the characters that are removed when a name is derived from a file or
// program.
var invalidNameChars = regexp.MustCompile(`[^a-z0-9_.-]+`)

// legacyName returns the name that versions without crontabLabel gave to a job's schedule.
func (t *importedCrontab) legacyName(j crontab.Job) string {
	sum := sha256.Sum256([]byte(j.User + "\x00" + j.Command + "\x00" + j.Stdin))
	program := invalidNameChars.ReplaceAllString(strings.ToLower(filepath.Base(strings.Fields(j.Command)[0])), "")
	return fmt.Sprintf("%s-%s-%x", t.prefix, program[:min(len(program), 16)], sum[:4])
}
