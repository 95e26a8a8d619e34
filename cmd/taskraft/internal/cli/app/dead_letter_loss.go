package app

import (
	"context"
	"fmt"
	"io"
	"strconv"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/reason"
)

// DeadLetterLossFlags holds --yes and --dry-run, for a command that can cause retention to delete
// dead letters.
type DeadLetterLossFlags struct{ Sure, DryRun bool }

// Rows binds the flags.
func (f *DeadLetterLossFlags) Rows() settings.Table {
	return settings.Table{
		{Flag: "yes", Short: "y", Value: settings.Switch(&f.Sure), Doc: "do not ask for confirmation"},
		{Flag: "dry-run", Value: settings.Switch(&f.DryRun), Doc: "only print how many dead letters the change would delete"},
	}
}

// ConfirmDeadLetterLoss tells the user how many dead letters a change would delete, as counted by
// preview, and reports whether to proceed. It prompts only on a terminal, so that scripts keep
// working. where completes the message, as in "in queue mail".
func (a *App) ConfirmDeadLetterLoss(ctx context.Context, f DeadLetterLossFlags, where string, preview func(context.Context) (uint64, error)) (proceed bool, err error) {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	n, err := preview(ctx)
	lost := phrase.Plural(int(n), "dead letter") + " " + where
	switch {
	// An older leader cannot count the dead letters, so proceed without a confirmation.
	case exit.HasReason(err, reason.LevelRefused) && !f.DryRun:
	case err != nil:
		return false, err
	case f.DryRun:
		return false, a.Printer().PrintObject(map[string]uint64{"dead_letters_deleted": n}, strconv.FormatUint(n, 10), func(w io.Writer) error {
			_, err := fmt.Fprintln(w, "this would delete", lost)
			return err
		})
	case n == 0:
	case f.Sure || !IsTerminal(a.In):
		a.Warn("this deletes %s", lost)
	case !a.Confirm("this deletes " + lost + ": continue?"):
		return false, exit.With(exit.Error, "retry them first (taskraft dead retry), or keep them (taskraft queue set --retain-dead)", "nothing was changed %s", where)
	}
	return true, nil
}
