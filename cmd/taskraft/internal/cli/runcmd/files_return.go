package runcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/internal/command/commandresult"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// fetchAndRelease downloads the files that finished tasks have returned. It then tells the masters
// to free the storage of those tasks' files. A failed task keeps its files for a retry.
func (f *fileRunSubmitter) fetchAndRelease(ctx context.Context, group []client.Ended) error {
	err := blobcall.ForEachConcurrently(group, func(e client.Ended) error {
		err := f.fetchFiles(ctx, e.Task, f.awaitedTasks[e.ID].returned)
		if err != nil && !errors.Is(err, client.ErrOutputIncomplete) {
			return err
		}
		f.feed.MarkFetched(e, err)
		return nil
	})
	if err != nil {
		return err
	}
	var release []uint64
	for _, e := range group {
		if e.Task == nil || e.Task.GetState() == taskraftv1.TaskState_SUCCEEDED {
			release = append(release, e.ID)
			f.usage.add(f.awaitedTasks[e.ID].Attachments, -1)
		}
		delete(f.awaitedTasks, e.ID)
	}
	return f.client.ReleaseAttachments(ctx, release...)
}

// fetchFiles saves the returned files of a task that has succeeded or failed.
func (f *fileRunSubmitter) fetchFiles(ctx context.Context, t *taskraftv1.Task, names []string) error {
	if len(names) == 0 || t == nil || t.GetState() == taskraftv1.TaskState_CANCELLED {
		return nil
	}
	t, err := f.client.LoadResult(ctx, t)
	if exit.HasReason(err, reason.BlobGone) {
		return fmt.Errorf("%w: %w", client.ErrOutputIncomplete, err)
	} else if err != nil {
		return err
	}
	return f.returnDir.save(returnedFiles{
		task:       t.GetId(),
		failed:     t.GetState() != taskraftv1.TaskState_SUCCEEDED,
		requested:  names,
		fromWorker: commandresult.ParseFiles(t.GetResult()).Returned,
		download:   func(ref string) ([]byte, error) { return f.client.Download(ctx, t.GetId(), ref) },
	})
}
