package app

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// ParseIDs parses task ids as the table prints them.
func ParseIDs(args []string) ([]uint64, []settings.Problem) {
	var ids []uint64
	var bad []settings.Problem
	for _, s := range args {
		id, err := strconv.ParseUint(strings.TrimPrefix(s, "#"), 10, 64)
		if err != nil || id == 0 {
			bad = append(bad, settings.Problem{
				Where: "argument ID", Problem: "not a task id", Got: phrase.Quoted(s), Want: "a number like 1042", Do: "see taskraft task list",
			})
			continue
		}
		ids = append(ids, id)
	}
	return ids, bad
}

// MissingArg is the problem of a command that needs arguments and got none.
func MissingArg(what, example string) []settings.Problem {
	return []settings.Problem{{Where: "argument " + what, Problem: "missing", Want: what, Do: "for example " + example}}
}

// QueueArgs checks the names of at most most queues.
func QueueArgs(verb string, most int) func(*cobra.Command, []string) []settings.Problem {
	return NameArgs("QUEUE", "queue", "taskraft queue "+verb+" mail", "taskraft queue list", most)
}

// NameArgs checks the names of at most most things of a kind, which have the form
// of queues' names.
func NameArgs(arg, kind, example, list string, most int) func(*cobra.Command, []string) []settings.Problem {
	return formArgs(arg, kind, queueForm, example, list, most)
}

// ScheduleArgs checks the names of at most most schedules.
func ScheduleArgs(example string, most int) func(*cobra.Command, []string) []settings.Problem {
	return formArgs("SCHEDULE", "schedule", ScheduleNamePattern, example, "taskraft schedule list", most)
}

// formArgs checks at most most names against the regular expression form.
func formArgs(arg, kind, form, example, list string, most int) func(*cobra.Command, []string) []settings.Problem {
	return func(_ *cobra.Command, args []string) []settings.Problem {
		if len(args) == 0 {
			return MissingArg(arg, example)
		}
		var bad []settings.Problem
		for i, name := range args {
			switch {
			case i >= most:
				return append(bad, settings.Problem{Where: "argument " + arg, Problem: "too many", Got: phrase.Quoted(strings.Join(args[i:], " ")), Want: phrase.Plural(most, kind), Do: "remove the extra arguments"})
			case settings.Match("a name", form)(name) != nil:
				bad = append(bad, settings.Problem{Where: "argument " + arg, Problem: "not a valid " + kind + " name", Got: phrase.Quoted(name), Want: form, Do: "see " + list})
			}
		}
		return bad
	}
}

const (
	queueForm = `[a-z0-9][a-z0-9_.-]{0,63}`
	// ScheduleNamePattern is the regular expression for a schedule's name.
	ScheduleNamePattern = `[A-Za-z0-9][A-Za-z0-9_.-]{0,127}`
)

// CheckQueue accepts what a queue can be called.
func CheckQueue(name string) error {
	form := settings.Match("a queue's name", queueForm)
	err := form(name)
	if small := strings.ToLower(strings.TrimSpace(name)); err != nil && form(small) == nil {
		return &settings.Invalid{Problem: "not a valid queue name", Want: queueForm, Do: "did you mean " + small + "?", Wrong: name, Right: small}
	}
	return err
}
