package runcmd

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// openReturnDir creates the directory for returned files, so that a wrong one is found before any task runs.
func openReturnDir(dir string) (root *os.Root, err error) {
	if err = os.MkdirAll(dir, 0o777); err == nil {
		root, err = os.OpenRoot(dir)
	}
	if err != nil {
		return nil, exit.With(exit.Usage, "", "--return-dir: %w", err)
	}
	return root, nil
}

// settle collects the files of finished tasks, and then frees their room. A failed task keeps its files for a retry.
func (f *feeder) settle(ctx context.Context, group []client.Ended) error {
	err := blobcall.Each(group, func(e client.Ended) error {
		err := f.fetch(ctx, e.Task, f.watched[e.ID].returned)
		if err != nil && !errors.Is(err, client.ErrOutputIncomplete) {
			return err
		}
		f.feed.Fetched(e, err)
		return nil
	})
	if err != nil {
		return err
	}
	var release []uint64
	for _, e := range group {
		if e.Task == nil || e.Task.GetState() == taskraftv1.TaskState_SUCCEEDED {
			release = append(release, e.ID)
			f.held.add(f.watched[e.ID].Attachments, -1)
		}
		delete(f.watched, e.ID)
	}
	return f.client.ReleaseAttachments(ctx, release...)
}

func (f *feeder) fetch(ctx context.Context, t *taskraftv1.Task, names []string) error {
	if len(names) == 0 || t.GetState() != taskraftv1.TaskState_SUCCEEDED {
		return nil
	}
	t, err := f.client.LoadResult(ctx, t)
	if err != nil {
		return err
	}
	return saveReturned(f.returnDir, names, t.GetResult(), func(ref string) ([]byte, error) { return f.client.Download(ctx, t.GetId(), ref) })
}

// saveReturned writes the files with these names. The result comes from a worker, and decides only their content. If
// some cannot be had, it writes the others and returns a client.ErrOutputIncomplete.
func saveReturned(root *os.Root, names []string, result []byte, download func(ref string) ([]byte, error)) (missing error) {
	var listed struct{ Files []cmdpayload.File }
	if json.Unmarshal(result, &listed) != nil {
		listed.Files = nil
	}
	for _, name := range names {
		at := slices.IndexFunc(listed.Files, func(f cmdpayload.File) bool { return f.Name == name && (f.Blob == "" || blobref.Size(f.Blob) > 0) })
		if at < 0 {
			missing = fmt.Errorf("%w: the worker did not return %s", client.ErrOutputIncomplete, name)
			continue
		}
		file := listed.Files[at]
		var data []byte
		var err error
		if file.Blob != "" {
			data, err = download(file.Blob)
		}
		if exit.HasReason(err, reason.BlobGone) || exit.HasReason(err, reason.Forgotten) { // an earlier client has collected it
			if data, _, _ = cmdpayload.ReadFile(root.OpenFile, name); blobOf(data) != file.Blob {
				missing = fmt.Errorf("%w: %s is no longer in the cluster, and the local file is missing or differs", client.ErrOutputIncomplete, name)
			}
			continue
		}
		if err == nil {
			err = replaceFile(root, name, data, file.Mode.Perm()|0o600)
		}
		if err != nil {
			return fmt.Errorf("save the returned file %s: %w", name, err)
		}
	}
	return missing
}

// replaceFile writes a file atomically and durably, because the cluster's copy is released next.
func replaceFile(root *os.Root, name string, data []byte, mode fs.FileMode) error {
	if err := root.MkdirAll(path.Dir(name), 0o777); err != nil {
		return err
	}
	temporary := path.Join(path.Dir(name), ".taskraft-"+rand.Text())
	f, err := root.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = root.Rename(temporary, name)
	}
	if err != nil {
		return errors.Join(err, root.Remove(temporary))
	}
	for name != "." {
		name = path.Dir(name)
		if dir, err := root.Open(name); err == nil {
			_ = errors.Join(dir.Sync(), dir.Close()) // not every system can sync a directory
		}
	}
	return nil
}
