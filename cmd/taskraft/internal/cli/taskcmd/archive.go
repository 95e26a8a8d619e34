package taskcmd

import (
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/survey"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// ArchiveCommand returns `taskraft archive`.
func ArchiveCommand(a *app.App) *cobra.Command {
	return a.Group("archive", "Inspect and export the history of finished tasks", archiveStatusCommand(a), archiveExportCommand(a))
}

// archiveView is the status of one master's copy of the archive.
type archiveView struct {
	Master  string          `json:"master"`
	Error   string          `json:"error,omitempty"` // why the master does not respond
	Archive json.RawMessage `json:"archive,omitempty"`

	status *taskraftv1.ArchiveStatus
}

func archiveStatusCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "status [flags]", Short: "Show how far back each master's archive reaches, and its size",
		Long: `Show each master's copy of the archive: the number of tasks that succeeded and failed, when
the oldest of each finished, the size of the files, and how many tasks the master lacks.

taskraft cluster retention --archive sets how long tasks are kept.`,
		Example: "  taskraft archive status",
		Rows:    a.DataRows(),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error { return printArchives(ctx, a, c) })
		},
	})
}

func printArchives(ctx context.Context, a *app.App, c *client.Client) error {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	if _, err := c.Leader(ctx); err != nil {
		return err
	}
	list := show.NewList(a.Printer(), "masters", func(v *archiveView) string { return v.Master }, archiveColumns())
	var retain time.Duration
	for _, m := range survey.Collect(ctx, a, c).Masters {
		v := &archiveView{Master: m.Name, Error: m.Error, status: m.Answer.GetArchive()}
		var err error
		if v.status != nil {
			retain = max(retain, v.status.GetRetain().AsDuration())
			v.Archive, err = show.Marshal(v.status)
		}
		if err := errors.Join(err, list.Add(v)); err != nil {
			return err
		}
	}
	err := list.Close()
	if a.Printer().IsHumanReadable() {
		a.Info("%s", phrase.ArchiveRetention(retain))
	}
	return err
}

func archiveColumns() []show.Column[*archiveView] {
	type V = *archiveView
	cell := func(text func(*taskraftv1.ArchiveStatus) string) func(V) string {
		return func(v V) string {
			if v.status == nil {
				return ""
			}
			return text(v.status)
		}
	}
	count := func(n func(*taskraftv1.ArchiveStatus) uint64) func(V) string {
		return cell(func(s *taskraftv1.ArchiveStatus) string { return strconv.FormatUint(n(s), 10) })
	}
	minute := func(t *timestamppb.Timestamp) string {
		if t == nil {
			return ""
		}
		return t.AsTime().Local().Format("2006-01-02 15:04")
	}
	return []show.Column[V]{
		{Head: "MASTER", Cell: func(v V) string { return v.Master }},
		{Head: "SUCCEEDED", Right: true, Cell: count((*taskraftv1.ArchiveStatus).GetSucceeded)},
		{Head: "SINCE", Cell: func(v V) string { return minute(v.status.GetOldestSucceeded()) }},
		{Head: "FAILED", Right: true, Cell: count((*taskraftv1.ArchiveStatus).GetFailed)},
		{Head: "SINCE", Drop: 1, Cell: func(v V) string { return minute(v.status.GetOldestFailed()) }},
		{Head: "SIZE", Right: true, Cell: cell(func(s *taskraftv1.ArchiveStatus) string { return formatRoundedSize(s.GetBytes()) })},
		{Head: "LIMIT", Drop: 2, Right: true, Cell: cell(func(s *taskraftv1.ArchiveStatus) string { return formatRoundedSize(s.GetLimit()) })},
		{Head: "MISSING", Right: true, Cell: count((*taskraftv1.ArchiveStatus).GetMissing)},
		{Head: "ERROR", Room: 24, Cell: func(v V) string { return v.Error + v.status.GetError() }},
	}
}

// formatRoundedSize formats n bytes, rounded up to whole KiB, or to whole MiB above 10 MiB.
func formatRoundedSize(n uint64) string {
	unit := uint64(1 << 10)
	if n > 10<<20 {
		unit = 1 << 20
	}
	return quantity.FormatSize(int64((n + unit - 1) / unit * unit))
}
