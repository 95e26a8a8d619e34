package taskview

import (
	"context"
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// LoadResult downloads a task's result if it is a blob.
func LoadResult(ctx context.Context, a *app.App, c *client.Client, t *taskraftv1.Task) (*taskraftv1.Task, error) {
	if t.GetResultBlob() == "" {
		return t, nil
	}
	ctx, cancel := a.TransferContext(ctx, blobref.Size(t.GetResultBlob()))
	defer cancel()
	return c.LoadResult(ctx, t)
}

// LoadBlobs downloads all large values of a task, and warns if retention has removed any of them.
func LoadBlobs(ctx context.Context, a *app.App, c *client.Client, t *taskraftv1.Task) (*taskraftv1.Task, error) {
	size := blobBytes(t)
	if size == 0 {
		return t, nil
	}
	ctx, cancel := a.TransferContext(ctx, size)
	defer cancel()
	t, err := c.Load(ctx, t)
	if err == nil && blobBytes(t) > 0 {
		a.Warn("task %d: retention has removed a large value, and only its reference is left", t.GetId())
	}
	return t, err
}

// LoadBlobsForStructuredOutput calls LoadBlobs if the output format is JSON, JSON Lines or YAML.
// The other formats do not print the contents of blobs, so it returns t unchanged for them.
func LoadBlobsForStructuredOutput(ctx context.Context, a *app.App, c *client.Client, t *taskraftv1.Task) (*taskraftv1.Task, error) {
	if p := a.Printer(); p.IsHumanReadable() || p.Format == show.Name {
		return t, nil
	}
	return LoadBlobs(ctx, a, c, t)
}

func blobBytes(t *taskraftv1.Task) int {
	size := blobref.Size(t.GetSpec().GetPayloadBlob()) + blobref.Size(t.GetResultBlob())
	for _, s := range t.GetSteps() {
		if !s.GetOmitted() {
			size += blobref.Size(s.GetResultBlob())
		}
	}
	return size
}

// DescribeBlobs returns the sizes and digests of blobs, or "" if there are none.
func DescribeBlobs(refs ...string) string {
	var texts []string
	for _, ref := range refs {
		if digest, size, ok := blobref.Parse(ref); ok {
			texts = append(texts, fmt.Sprintf("%d bytes (blob %.12s)", size, digest))
		} else if ref != "" {
			texts = append(texts, show.Clean(ref))
		}
	}
	return strings.Join(texts, ", ")
}
