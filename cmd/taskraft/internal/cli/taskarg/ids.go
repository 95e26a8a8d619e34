package taskarg

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// IDArgs returns a parser that stores a command's arguments in ids. example is suggested if there
// are no arguments.
func IDArgs(ids *[]uint64, example string) func(*cobra.Command, []string) []settings.Problem {
	return func(_ *cobra.Command, args []string) []settings.Problem {
		if len(args) == 0 {
			return app.MissingArg("ID", example)
		}
		var bad []settings.Problem
		*ids, bad = app.ParseIDs(args)
		return bad
	}
}

// SingleIDArg is like IDArgs, but accepts exactly one id.
func SingleIDArg(ids *[]uint64, example string) func(*cobra.Command, []string) []settings.Problem {
	return func(cmd *cobra.Command, args []string) []settings.Problem {
		if len(args) > 1 {
			return []settings.Problem{{Where: "argument ID", Problem: "given more than once", Got: fmt.Sprintf("%q", args), Want: "one task", Do: "see taskraft task list"}}
		}
		return IDArgs(ids, example)(cmd, args)
	}
}
