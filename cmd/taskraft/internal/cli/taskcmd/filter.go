package taskcmd

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/explain/scheduled"
)

// filterFlags are the flags that select tasks.
type filterFlags struct {
	filter          client.TaskFilter
	extraFilterExpr string
	table           settings.Table

	archived, archivedSet bool
	canSelectDead         bool
}

// rows returns the settings for the flags. states lists the task states that the command can
// select.
func (f *filterFlags) rows(states []string) settings.Table {
	state := func(s string) error {
		for _, reason := range scheduled.Reasons {
			if strings.EqualFold(s, reason.Label) || strings.EqualFold(s, reason.Name) {
				return fmt.Errorf("that is no state: use --scheduled-for %s", reason.Name)
			}
		}
		name := strings.ToUpper(s)
		if slices.Contains(taskStates, name) && !slices.Contains(states, name) { // a similar state would select other tasks
			return &settings.Invalid{
				Problem: "a filter of this command cannot select that state", Want: strings.Join(states, ", "),
				Do: "to act on such a task anyway, as on a DEAD workflow inside a saga, give its id",
			}
		}
		return settings.OneOf(states...)(name)
	}
	rows := settings.Table{
		{Flag: "state", Arg: "STATE,…", List: true, Among: lowercaseAll(states), Value: settings.List(&f.filter.States, state), Doc: "only tasks in these states: " + strings.Join(states, ", ")},
		{Flag: "queue", Short: "q", Arg: "QUEUE", Value: settings.Text(&f.filter.Queue, app.CheckQueue), Doc: "only tasks in this queue"},
		{Flag: "kind", Arg: "KIND", Value: settings.Text(&f.filter.Kind, nil), Doc: "only tasks of this kind"},
		{Flag: "label", Arg: "KEY=VALUE", List: true, Value: settings.Pairs(&f.filter.Labels, 16), Doc: "only tasks with this label; may be repeated", Example: "tenant=7"},
		{Flag: "batch", Arg: "ID", Value: settings.Int(&f.filter.Batch, 1, 1<<62, nil), Doc: "only tasks in this batch"},
		{Flag: "worker", Arg: "WORKER", Value: settings.Text(&f.filter.Worker, nil), Doc: "only tasks that are running, or last ran, on this worker"},
		{Flag: "waits-for", Arg: "NAME", Value: settings.Text(&f.filter.WaitsFor, nil), Doc: "only tasks suspended on this signal, sleep or call"},
		{Flag: "since", Arg: "TIME", Value: app.TimeOrAgoValue{P: &f.filter.Since}, Doc: "only tasks submitted at or after this time; 1h or 2d means that long ago", Example: "2026-01-31T09:00:00Z"},
		{Flag: "until", Arg: "TIME", Value: app.TimeOrAgoValue{P: &f.filter.Until}, Doc: "only tasks submitted before this time; 1h or 2d means that long ago"},
		{Flag: "text", Arg: "TEXT", Whole: true, Value: settings.Text(&f.filter.Text, checkNotBlank), Doc: "only tasks with this text in their payload, result, errors or keys, in any case", Example: "ada@example.org"},
		{Flag: "unique", Arg: "KEY", Whole: true, Value: settings.Text(&f.filter.UniqueKey, checkNotBlank), Doc: "only tasks that were submitted with this unique key"},
		{Flag: "request-id", Arg: "NAME", Whole: true, Value: settings.Text(&f.filter.RequestID, checkNotBlank), Doc: "only tasks that were created with this request id"},
		{Flag: "filter", Arg: "TERMS", Whole: true, Value: settings.Text(&f.extraFilterExpr, checkNotBlank), Doc: "additional filter terms, for example 'id>=1000 label.tenant=7'"},
	}
	var groupDocs []string
	f.canSelectDead = slices.Contains(states, "DEAD")
	if f.canSelectDead {
		groupDocs = append(groupDocs, "only DEAD tasks in this error group, as listed by taskraft dead groups")
	}
	if slices.Contains(states, "SCHEDULED") {
		groupDocs = append(groupDocs, "with --scheduled-for retry: only retrying tasks in this error group, as shown by taskraft task get")
		reasons := scheduled.Names()
		reason := func(s string) error { return settings.OneOf(reasons...)(strings.ToLower(s)) }
		rows = append(rows, &settings.Row{
			Flag: "scheduled-for", Arg: "REASON", Among: reasons, Value: settings.Text(&f.filter.ScheduledFor, reason), Doc: "only SCHEDULED tasks that wait for this reason: " + strings.Join(reasons, ", "),
		})
	}
	rows = append(rows, &settings.Row{
		Flag: "group", Short: "g", Arg: "GROUP", Value: settings.Text(&f.filter.Error, checkGroupID), Doc: strings.Join(groupDocs, "; "), Example: "9a3f01c2d4e5b687",
	})
	// Offer --archived only for commands that read or delete tasks, which are the ones that can
	// select SUCCEEDED. The masters' bulk operations do not accept that term.
	if slices.Contains(states, "SUCCEEDED") {
		rows = append(rows, &settings.Row{Flag: "archived", Value: settings.OptionalSwitch(&f.archived, &f.archivedSet), Doc: "only archived tasks; with =false, none of them"})
	}
	f.table = rows.MarkAsFilters()
	return rows
}

func lowercaseAll(words []string) []string {
	out := make([]string, len(words))
	for i, word := range words {
		out[i] = strings.ToLower(word)
	}
	return out
}

// check validates the combinations of flags.
func (f *filterFlags) check() []settings.Problem {
	since, until := f.filter.Since, f.filter.Until
	switch {
	case f.filter.Error != "" && !f.canSelectDead && f.filter.ScheduledFor == "":
		return []settings.Problem{{Where: "--group", Problem: "by itself selects DEAD tasks, which have finished", Do: "add --scheduled-for retry to select the tasks that will retry after this error"}}
	case time.Until(since) > time.Minute: // allow for clock skew
		return []settings.Problem{{Where: "--since", Problem: "is in the future: no task could match", Got: phrase.Quoted(since.Format(time.RFC3339)), Want: "an earlier time", Do: "correct it"}}
	case !since.IsZero() && !until.IsZero() && !since.Before(until):
		return []settings.Problem{{Where: "--until", Problem: "not after --since: no task could match", Want: "a later time", Do: "swap the two values"}}
	}
	return nil
}

// checkNotBlank rejects a value that is empty or only white space. The masters validate the rest.
func checkNotBlank(terms string) error {
	if strings.TrimSpace(terms) == "" {
		return &settings.Invalid{Problem: "given, but empty", Want: "some text", Do: "remove it or give it a value, and check for an unset shell variable"}
	}
	return nil
}

// hasStateTerm reports whether a filter expression selects states.
func hasStateTerm(filter string) bool { return strings.Contains(" "+filter, " state=") }

// checkGroupID validates the id of an error group of dead tasks.
var checkGroupID = settings.Match("an error group id", "[0-9a-f]{16}")

// String returns the filter expression, or "" if no flag is set.
func (f *filterFlags) String() string {
	filter := f.filter
	filter.States = nil
	if f.archivedSet {
		filter.Archived = &f.archived
	}
	for _, s := range f.filter.States {
		filter.States = append(filter.States, strings.ToUpper(s))
	}
	return strings.TrimSpace(filter.String() + " " + strings.TrimSpace(f.extraFilterExpr))
}
