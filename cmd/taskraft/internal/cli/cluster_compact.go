package cli

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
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

func (a *app) clusterCompactCommand() *cobra.Command {
	return a.command(commandSpec{
		use: "compact [NAME...] [flags]", short: "Free the disk space that the masters no longer need",
		long: `Compact the data directories of the named masters, or of all masters, one after another. Each
master takes a snapshot, and deletes the log and the files that the snapshot replaces. The
cluster keeps working, and no task is deleted. A master that is down or lags behind may need
a snapshot afterwards to catch up.

Masters compact automatically after a large purge, so you rarely need this command.`,
		example: "  taskraft cluster compact\n  taskraft cluster compact n2",
		rows:    a.dataRows(),
		args:    func(*cobra.Command, []string) []settings.Problem { return nil },
		run: func(ctx context.Context, names []string) error {
			return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
				masters := a.clusterView(ctx, c).Masters
				if !slices.ContainsFunc(masters, func(m *masterView) bool { return m.Reachable }) {
					return cmp.Or(notLetIn(ctx, c), fail(exitNoLeader, "taskraft cluster status", "no master answered"))
				}
				for _, name := range names {
					if !slices.ContainsFunc(masters, func(m *masterView) bool { return m.Name == name }) {
						return fail(exitNotFound, "taskraft cluster members", "no master is named %q", name)
					}
				}
				return a.compact(ctx, c, slices.DeleteFunc(masters, func(m *masterView) bool { return len(names) > 0 && !slices.Contains(names, m.Name) }))
			})
		},
	})
}

// compact compacts every master, and returns the first error.
func (a *app) compact(ctx context.Context, c *client.Client, masters []*masterView) (failed error) {
	size := func(n uint64) string {
		if n == 0 {
			return ""
		}
		return quantity.FormatSize(int64((n + 1<<20 - 1) >> 20 << 20))
	}
	list := show.NewList(a.printer(), "masters", func(v compactView) string { return v.Name }, []show.Column[compactView]{
		{Head: "NAME", Cell: func(v compactView) string { return cmp.Or(v.Name, v.Address) }},
		{Head: "BEFORE", Right: true, Cell: func(v compactView) string { return size(v.Before) }},
		{Head: "AFTER", Right: true, Cell: func(v compactView) string { return size(v.After) }},
		{Head: "RESULT", Cell: compactView.result},
	})
	for _, m := range masters {
		callCtx, cancel := a.call(ctx)
		got, err := c.Compact(callCtx, m.Address)
		cancel()
		v := compactView{Name: m.Name, Address: m.Address, Before: got.GetBytesBefore(), After: got.GetBytesAfter()}
		if err != nil {
			v.Error, failed = brief(err, a.config.callTimeout), cmp.Or(failed, err)
		}
		if err := list.Add(v); err != nil {
			return err
		}
	}
	return cmp.Or(list.Close(), failed)
}
