package snapshotcmd

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

// chainView is a row of `snapshot list`.
type chainView struct {
	ClusterID string    `json:"cluster_id"`
	File      string    `json:"file"`
	TakenAt   time.Time `json:"taken_at"`
	Until     time.Time `json:"until"`
	LastIndex uint64    `json:"last_index"`
	Size      int64     `json:"size"`
	LogSize   int64     `json:"log_size"`
	Key       string    `json:"key"`
}

var chainColumns = []show.Column[chainView]{
	{Head: "CLUSTER", Full: true, Cell: func(v chainView) string { return v.ClusterID }},
	{Head: "TAKEN", Full: true, Cell: func(v chainView) string { return v.TakenAt.Local().Format(time.RFC3339) }},
	{Head: "UNTIL", Full: true, Cell: func(v chainView) string { return v.Until.Local().Format(time.RFC3339) }},
	{Head: "BYTES", Right: true, Drop: 1, Cell: func(v chainView) string { return strconv.FormatInt(v.Size, 10) }},
	{Head: "LOG BYTES", Right: true, Drop: 2, Cell: func(v chainView) string { return strconv.FormatInt(v.LogSize, 10) }},
	{Head: "KEY", Drop: 3, Cell: func(v chainView) string { return v.Key }},
	{Head: "FILE", Wide: true, Cell: func(v chainView) string { return v.File }},
}

func snapshotListCommand(a *app.App) *cobra.Command {
	var from storeFlags
	rows := slices.Concat(storeRows(&from), a.Config.OutputRows())
	rows.Find("store").Required = true
	return a.Command(app.Spec{
		Use: "list --store STORE [flags]", Short: "List the backups in a backup store",
		Long: `List the full backups in a store, newest first. With the log that follows it, each one
can restore any time from TAKEN to UNTIL. The command needs no running cluster. It exits
with status 10 if it finds no backup.`,
		Example: "  taskraft snapshot list --store /mnt/backups",
		Rows:    rows,
		Run: func(ctx context.Context, _ []string) error {
			_, files, err := listStore(ctx, a, from)
			if err != nil {
				return err
			}
			if len(chain.Chains(files)) == 0 {
				return exit.With(exit.Data, "compare --store and --cluster-id with the masters' --backup-store", "%s has no backups", from.location)
			}
			list := show.NewList(a.Printer(), "backups", func(v chainView) string { return v.File }, chainColumns)
			for _, c := range chain.Chains(files) {
				if err := list.Add(chainView{c.Full.Cluster, c.Full.Name(), c.Full.Time, c.Until, c.End.Last, c.Full.Size, c.LogBytes, c.Full.Key}); err != nil {
					return err
				}
			}
			return list.Close()
		},
	})
}
