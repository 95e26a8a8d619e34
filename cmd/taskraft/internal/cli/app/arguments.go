package app

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// ParseIDs parses task ids, each with an optional leading #. It returns a problem for each invalid
// argument.
func ParseIDs(args []string) ([]uint64, []settings.Problem) {
	var ids []uint64
	var problems []settings.Problem
	for _, s := range args {
		id, err := strconv.ParseUint(strings.TrimPrefix(s, "#"), 10, 64)
		if err != nil || id == 0 {
			problems = append(problems, settings.Problem{
				Where: "argument ID", Problem: "not a task id", Got: phrase.Quoted(s), Want: "a number like 1042", Do: "see taskraft task list",
			})
			continue
		}
		ids = append(ids, id)
	}
	return ids, problems
}

// MissingArg returns the usage problem for a required argument that is missing.
func MissingArg(arg, example string) []settings.Problem {
	return []settings.Problem{{Where: "argument " + arg, Problem: "missing", Want: arg, Do: "for example " + example}}
}

// QueueArgs returns an argument check that accepts 1 to maxCount queue names.
func QueueArgs(verb string, maxCount int) func(*cobra.Command, []string) []settings.Problem {
	return NameArgs("QUEUE", "queue", "taskraft queue "+verb+" mail", "taskraft queue list", maxCount)
}

// NameArgs returns an argument check that accepts 1 to maxCount names with the syntax of a queue
// name. The other parameters appear in its messages: arg is the placeholder in the usage line, kind
// is the noun for the named object, and listCommand lists the existing names.
func NameArgs(arg, kind, example, listCommand string, maxCount int) func(*cobra.Command, []string) []settings.Problem {
	return patternArgs(arg, kind, queueNamePattern, example, listCommand, maxCount)
}

// ScheduleArgs returns an argument check that accepts 1 to maxCount schedule names.
func ScheduleArgs(example string, maxCount int) func(*cobra.Command, []string) []settings.Problem {
	return patternArgs("SCHEDULE", "schedule", ScheduleNamePattern, example, "taskraft schedule list", maxCount)
}

// patternArgs is like NameArgs, for names that must match a regular expression.
func patternArgs(arg, kind, pattern, example, listCommand string, maxCount int) func(*cobra.Command, []string) []settings.Problem {
	return func(_ *cobra.Command, args []string) []settings.Problem {
		if len(args) == 0 {
			return MissingArg(arg, example)
		}
		var problems []settings.Problem
		for i, name := range args {
			switch {
			case i >= maxCount:
				return append(problems, settings.Problem{Where: "argument " + arg, Problem: "too many", Got: phrase.Quoted(strings.Join(args[i:], " ")), Want: phrase.Plural(maxCount, kind), Do: "remove the extra arguments"})
			case settings.Match("a name", pattern)(name) != nil:
				problems = append(problems, settings.Problem{Where: "argument " + arg, Problem: "not a valid " + kind + " name", Got: phrase.Quoted(name), Want: pattern, Do: "see " + listCommand})
			}
		}
		return problems
	}
}

const (
	queueNamePattern = `[a-z0-9][a-z0-9_.-]{0,63}`
	// ScheduleNamePattern is the regular expression for a schedule's name.
	ScheduleNamePattern = `[A-Za-z0-9][A-Za-z0-9_.-]{0,127}`
)

// CheckQueue validates a queue name. It suggests the lower-case spelling if that would be valid.
func CheckQueue(name string) error {
	match := settings.Match("a queue's name", queueNamePattern)
	err := match(name)
	if lower := strings.ToLower(strings.TrimSpace(name)); err != nil && match(lower) == nil {
		return &settings.Invalid{Problem: "not a valid queue name", Want: queueNamePattern, Do: "did you mean " + lower + "?", Wrong: name, Right: lower}
	}
	return err
}
