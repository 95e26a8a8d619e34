package clustercmd

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/survey"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/input/quantity"
)

// compactView is one master's result of `cluster compact`.
type compactView struct {
	Name    string `json:"name,omitempty"`
	Address string `json:"address"`
	Before  uint64 `json:"bytes_before,omitempty,string"`
	After   uint64 `json:"bytes_after,omitempty,string"`
	Error   string `json:"error,omitempty"`
}

func (v compactView) result() string {
	if v.After >= v.Before+1<<20 {
		return "compacted; the new snapshot is larger than the space it freed"
	}
	return cmp.Or(v.Error, "compacted")
}

func clusterCompactCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "compact [NAME...] [flags]", Short: "Free the disk space that the masters no longer need",
		Long: `Compact the data directories of the named masters, or of all masters, one after another. Each
master takes a snapshot, and deletes the log and the files that the snapshot replaces. The
cluster keeps working, and no task is deleted. A master that is down or lags behind may need
a snapshot afterwards to catch up.

Masters compact automatically after a large purge, so you rarely need this command.`,
		Example: "  taskraft cluster compact\n  taskraft cluster compact n2",
		Rows:    a.DataRows(),
		Args:    func(*cobra.Command, []string) []settings.Problem { return nil },
		Run: func(ctx context.Context, names []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				masters := survey.Collect(ctx, a, c).Masters
				if !slices.ContainsFunc(masters, func(m *survey.Master) bool { return m.Reachable }) {
					return cmp.Or(survey.CheckTrust(ctx, c), exit.With(exit.NoLeader, "taskraft cluster status", "no master answered"))
				}
				for _, name := range names {
					if !slices.ContainsFunc(masters, func(m *survey.Master) bool { return m.Name == name }) {
						return exit.With(exit.NotFound, "taskraft cluster members", "no master is named %q", name)
					}
				}
				return compactMasters(ctx, a, c, slices.DeleteFunc(masters, func(m *survey.Master) bool { return len(names) > 0 && !slices.Contains(names, m.Name) }))
			})
		},
	})
}

// compactMasters compacts the masters one after another, prints the results, and returns the first
// error.
func compactMasters(ctx context.Context, a *app.App, c *client.Client, masters []*survey.Master) (firstErr error) {
	size := func(n uint64) string {
		if n == 0 {
			return ""
		}
		return quantity.FormatSize(int64((n + 1<<20 - 1) >> 20 << 20))
	}
	list := show.NewList(a.Printer(), "masters", func(v compactView) string { return v.Name }, []show.Column[compactView]{
		{Head: "NAME", Cell: func(v compactView) string { return cmp.Or(v.Name, v.Address) }},
		{Head: "BEFORE", Right: true, Cell: func(v compactView) string { return size(v.Before) }},
		{Head: "AFTER", Right: true, Cell: func(v compactView) string { return size(v.After) }},
		{Head: "RESULT", Cell: compactView.result},
	})
	for _, m := range masters {
		callCtx, cancel := a.CallContext(ctx)
		got, err := c.Compact(callCtx, m.Address)
		cancel()
		v := compactView{Name: m.Name, Address: m.Address, Before: got.GetBytesBefore(), After: got.GetBytesAfter()}
		if err != nil {
			v.Error = survey.ShortError(err, a.Config.CallTimeout)
			firstErr = cmp.Or(firstErr, err)
		}
		if err := list.Add(v); err != nil {
			return err
		}
	}
	return cmp.Or(list.Close(), firstErr)
}
