package cli

import (
	"context"
	"fmt"
	"io"
	"strconv"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/reason"
)

// deadLossFlags are the flags of a command that can make retention delete dead letters.
type deadLossFlags struct{ sure, dryRun bool }

func (f *deadLossFlags) rows() settings.Table {
	return settings.Table{
		{Flag: "yes", Short: "y", Value: settings.Switch(&f.sure), Doc: "do not ask for confirmation"},
		{Flag: "dry-run", Value: settings.Switch(&f.dryRun), Doc: "only print how many dead letters the change would delete"},
	}
}

// checkDeadLoss reports how many dead letters a change deletes, and returns whether to make it. It asks only
// on a terminal, so that scripts keep working. where completes the message, as in "in queue mail".
func (a *app) checkDeadLoss(ctx context.Context, f deadLossFlags, where string, preview func(context.Context) (uint64, error)) (proceed bool, err error) {
	ctx, cancel := a.call(ctx)
	defer cancel()
	n, err := preview(ctx)
	lost := plural(int(n), "dead letter") + " " + where
	switch {
	case hasReason(err, reason.LevelRefused) && !f.dryRun: // an older leader cannot count them
	case err != nil:
		return false, err
	case f.dryRun:
		return false, a.printer().Object(map[string]uint64{"dead_letters_deleted": n}, strconv.FormatUint(n, 10), func(w io.Writer) error {
			_, err := fmt.Fprintln(w, "this would delete", lost)
			return err
		})
	case n == 0:
	case f.sure || !isTerminal(a.In):
		a.warn("this deletes %s", lost)
	case !a.agreed("this deletes " + lost + ": continue?"):
		return false, fail(exitError, "retry them first (taskraft dead retry), or keep them (taskraft queue set --retain-dead)", "nothing was changed %s", where)
	}
	return true, nil
}

// checkResume is checkDeadLoss for queues whose retention a restore may have paused.
func (a *app) checkResume(ctx context.Context, c *client.Client, f deadLossFlags, queues []string) (proceed bool, err error) {
	where := "in queue " + queues[0]
	if len(queues) > 1 {
		where = "in these queues"
	}
	return a.checkDeadLoss(ctx, f, where, func(context.Context) (all uint64, err error) {
		for _, name := range queues {
			ctx, cancel := a.call(ctx)
			n, err := c.PreviewResumeQueue(ctx, name)
			if cancel(); err != nil {
				return 0, err
			}
			all += n
		}
		return all, nil
	})
}
