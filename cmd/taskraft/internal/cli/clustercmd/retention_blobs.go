package clustercmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
)

const maxBlobUsageRows = 10

// blobUsage is the total size of the blobs (large values that are stored separately) of the tasks
// in one queue and state.
type blobUsage struct {
	Queue string `json:"queue"`
	State string `json:"state"`
	Bytes uint64 `json:"bytes"`
}

// topBlobUsage returns the largest usages in the queues that the caller may see, in descending
// order.
func topBlobUsage(ctx context.Context, a *app.App, c *client.Client) (all []blobUsage) {
	queues, err := c.Queues(ctx)
	if err != nil {
		a.Warn("cannot list the queues with large values: %v", err)
	}
	for _, q := range queues {
		for _, b := range q.GetBlobs() {
			all = append(all, blobUsage{q.GetName(), b.GetState().String(), b.GetSize()})
		}
	}
	slices.SortStableFunc(all, func(x, y blobUsage) int { return cmp.Compare(y.Bytes, x.Bytes) })
	if len(all) > maxBlobUsageRows {
		a.Info("only the %d largest of %d uses of large values are listed: taskraft queue list -o json has all", maxBlobUsageRows, len(all))
	}
	return all[:min(len(all), maxBlobUsageRows)]
}

func describeBlobUsage(w io.Writer, all []blobUsage) error {
	if len(all) == 0 {
		return nil
	}
	var text strings.Builder
	for _, h := range all {
		fmt.Fprintf(&text, "%12s  %s tasks of queue %s\n", phrase.Mebibytes(int64(h.Bytes)), h.State, h.Queue)
	}
	_, err := fmt.Fprintf(w, "these tasks have the most; a shared value counts for each task:\n%s", &text)
	return err
}
