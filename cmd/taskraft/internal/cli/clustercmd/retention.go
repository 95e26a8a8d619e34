package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// retentionView is the output of `cluster retention`.
type retentionView struct {
	Ended   *uint64 `json:"ended_tasks,omitempty"` // the number of finished task records; nil if the limit has just changed
	Retain  uint64  `json:"retain_count"`
	Archive int64   `json:"archive_seconds"` // 0 means that the archive is off

	BlobLimit   uint64      `json:"blob_bytes,omitempty"`
	BlobsUsed   uint64      `json:"blob_bytes_used"`
	BlobHolders []blobUsage `json:"blob_holders,omitempty"`
}

// retentionFlags holds the changes that `cluster retention` is asked to make.
type retentionFlags struct {
	count     uint64
	countSet  bool
	archive   archiveValue
	blobBytes int64 // 0 means unchanged
	app.DeadLetterLossFlags
}

// archiveValue parses --archive, which is a duration or "off".
type archiveValue struct {
	retain time.Duration
	isSet  bool
}

func (v *archiveValue) Set(texts []string) error {
	v.isSet = true
	if texts[0] == "off" || texts[0] == "0" {
		return nil
	}
	return settings.Duration(&v.retain, time.Minute, 10*365*24*time.Hour).Set(texts)
}

func (v *archiveValue) String() string {
	if v.retain == 0 {
		return ""
	}
	return settings.ShortDuration(v.retain)
}

func clusterRetentionCommand(a *app.App) *cobra.Command {
	f := new(retentionFlags)
	return a.Command(app.Spec{
		Use: "retention [flags]", Short: "Show or set how many finished tasks are kept, and how long they are archived",
		Long: `Without flags, show the number of finished task records, their cluster-wide limit, and how
long the archive keeps tasks. Above the limit, the queue with the most records loses
its oldest, regardless of its own limit (taskraft queue set --retain-count). Dead letters,
and the records that their retries need, are counted separately against the same limit.

Records that retention removes go to the archive. Shortening --archive deletes the archived
tasks that are older, so it asks for confirmation, or needs --yes.

--blob-bytes limits large payloads, large results and the files of runs. When a queue has
used its share, SUCCEEDED and CANCELLED records that have any are removed early. If that
makes no room, its producers get BLOBS_FULL, and it starts fewer tasks. Results are always
accepted. The output lists the tasks that have the most, by queue and state.`,
		Example: "  taskraft cluster retention\n  taskraft cluster retention --count 5000000\n  taskraft cluster retention --archive 90d",
		Rows: slices.Concat(a.DataRows(), settings.Table{
			{Flag: "count", Arg: "N", Value: settings.Int(&f.count, 0, 1<<40, &f.countSet), Doc: "keep at most N records; 0 for the default, which is 1,000,000 or the largest queue limit if that is higher"},
			{Flag: "archive", Arg: "DURATION|off", Value: &f.archive, Doc: "keep tasks in the archive for this long after they finish; a new cluster has 30d, and an upgraded one off", Example: "30d"},
			{Flag: "blob-bytes", Arg: "SIZE", Value: settings.Size(&f.blobBytes, 32<<20, 1<<50), Doc: "size of the large values and files up to which a queue accepts more; a new cluster has 2GiB", Example: "8GiB"},
		}, f.Rows()),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				if f.DryRun && !f.countSet {
					return exit.With(exit.Usage, "add --count N", "--dry-run shows the effect of --count")
				}
				if f.countSet {
					preview := func(ctx context.Context) (uint64, error) { return c.PreviewRetention(ctx, f.count) }
					if proceed, err := a.ConfirmDeadLetterLoss(ctx, f.DeadLetterLossFlags, "across all queues", preview); !proceed {
						return err
					}
				}
				v, err := applyRetention(ctx, a, c, f)
				if err != nil {
					return err
				}
				return a.Printer().PrintObject(v, strconv.FormatUint(v.Retain, 10), v.describe)
			})
		},
	})
}

// applyRetention makes the requested changes, and returns the resulting settings.
func applyRetention(ctx context.Context, a *app.App, c *client.Client, f *retentionFlags) (*retentionView, error) {
	status, err := leaderStatus(ctx, a, c)
	if err != nil {
		return nil, err
	}
	retain := status.GetArchive().GetRetain().AsDuration()
	if f.archive.isSet && f.archive.retain < retain && !f.Sure && !a.Confirm("delete the archived tasks that are no longer within the retention period?") {
		return nil, exit.With(exit.Error, "add --yes", "nothing was changed")
	}
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	v := &retentionView{Ended: new(status.GetEndedTasks()), Retain: status.GetRetainCount()}
	v.BlobLimit = status.GetBlobs().GetLimit()
	v.BlobsUsed = status.GetBlobs().GetUsed()
	if v.BlobsUsed > 0 {
		v.BlobHolders = topBlobUsage(ctx, a, c)
	}
	if f.blobBytes != 0 {
		v.BlobLimit, err = c.SetBlobBytes(ctx, uint64(f.blobBytes))
	}
	if f.archive.isSet && err == nil {
		retain, err = f.archive.retain, c.SetArchive(ctx, f.archive.retain)
	}
	v.Archive = int64(retain / time.Second)
	if f.countSet && err == nil {
		v.Ended = nil
		v.Retain, err = c.SetRetention(ctx, f.count)
	}
	return v, err
}

func leaderStatus(ctx context.Context, a *app.App, c *client.Client) (*taskraftv1.GetStatusResponse, error) {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	leader, err := c.Leader(ctx)
	if err != nil {
		return nil, err
	}
	return c.Status(ctx, leader.Addr)
}

func (v *retentionView) describe(w io.Writer) error {
	if v.Ended != nil {
		if _, err := fmt.Fprintf(w, "there are %d records of finished tasks\n", *v.Ended); err != nil {
			return err
		}
	}
	_, err := fmt.Fprintf(w, "at most %d are kept across all queues\n%s\n", v.Retain, phrase.ArchiveRetention(time.Duration(v.Archive)*time.Second))
	if err == nil && v.BlobLimit > 0 {
		_, err = fmt.Fprintf(w, "large values use %s of %s\n", phrase.Mebibytes(int64(v.BlobsUsed)), settings.FormatSize(int64(v.BlobLimit)))
	}
	return errors.Join(err, describeBlobUsage(w, v.BlobHolders))
}
