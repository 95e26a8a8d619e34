package runcmd

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/internal/command/commandresult"
	"github.com/taskraft/taskraft/rpc/reason"
)

// returnDir is the directory that receives the returned files. Several goroutines can use it.
type returnDir struct {
	root    *os.Root
	sources map[string]string // maps the real path of each transferred file to its name in the task

	mu     sync.Mutex
	saved  map[string]string // maps each name that a successful task has returned to the blob reference of its content
	failed map[string]bool   // the names that failed tasks have returned
}

// returnedFiles describes the files that one task has returned.
type returnedFiles struct {
	task       uint64
	failed     bool
	requested  []string             // the names from --return
	fromWorker []commandresult.File // the files that the worker lists in the result
	download   func(ref string) ([]byte, error)
}

// openReturnDir creates and opens the directory for returned files, so that a bad path is detected
// before any task runs.
func openReturnDir(dir string, sources map[string]string) (*returnDir, error) {
	d := &returnDir{sources: sources, saved: make(map[string]string), failed: make(map[string]bool)}
	dir, err := filepath.Abs(dir)
	if err == nil {
		err = os.MkdirAll(dir, 0o777)
	}
	if err == nil {
		d.root, err = os.OpenRoot(dir)
	}
	if err != nil {
		return nil, exit.With(exit.Usage, "", "--return-dir: %w", err)
	}
	return d, nil
}

// save writes the files that a task has returned. The worker is not trusted, so save ignores every
// file that is neither requested by --return nor inside a requested directory. If some files cannot
// be stored under their names, save writes the others and returns an error that wraps
// client.ErrOutputIncomplete.
func (d *returnDir) save(r returnedFiles) (missingErr error) {
	var found []string
	var created []commandresult.File // the directories that this call has created
	for _, file := range r.fromWorker {
		name := strings.TrimSuffix(file.Name, "/")
		if !slices.ContainsFunc(r.requested, func(requested string) bool { return strings.HasPrefix(name+"/", requested+"/") }) {
			continue
		}
		found = append(found, name)
		var err error
		switch {
		case cmdpayload.CheckName(name) != nil, file.Blob != "" && blobref.Size(file.Blob) == 0:
			err = fmt.Errorf("%w: the worker has returned the invalid file %.200q", client.ErrOutputIncomplete, name)
		case !file.IsDir():
			err = d.saveFile(r, file)
		case !d.exists(name):
			created = append(created, file)
			err = d.root.MkdirAll(name, file.Mode.Perm()|0o700)
		}
		if errors.Is(err, client.ErrOutputIncomplete) {
			missingErr = errors.Join(missingErr, err)
		} else if err != nil {
			return fmt.Errorf("save the returned file %.200q: %w", name, withoutPaths(err))
		}
	}
	for _, dir := range created {
		_ = d.root.Chtimes(path.Clean(dir.Name), time.Time{}, dir.Modified) // not every file system supports this
	}
	for _, name := range r.requested {
		if !r.failed && !slices.Contains(found, name) {
			missingErr = errors.Join(missingErr, fmt.Errorf("%w: the worker did not return %s", client.ErrOutputIncomplete, name))
		}
	}
	return missingErr
}

// withoutPaths strips the file names from an error, because a worker's names can have control characters.
func withoutPaths(err error) error {
	if e, ok := errors.AsType[*os.PathError](err); ok {
		return withoutPaths(e.Err)
	}
	if e, ok := errors.AsType[*os.LinkError](err); ok {
		return withoutPaths(e.Err)
	}
	return err
}

func (d *returnDir) saveFile(r returnedFiles, file commandresult.File) (err error) {
	if file.Blob != "" {
		file.Data, err = r.download(file.Blob)
	}
	// If the cluster no longer has the file, assume that an earlier invocation has downloaded it
	// and freed its storage.
	alreadyCollected := exit.HasReason(err, reason.BlobGone) || exit.HasReason(err, reason.Forgotten)
	switch {
	case alreadyCollected && !d.hasContent(file.Name, file.Blob):
		return fmt.Errorf("%w: %q is no longer in the cluster, and the local file is missing or differs", client.ErrOutputIncomplete, file.Name)
	case err != nil && !alreadyCollected:
		return err
	}
	if r.failed {
		return d.saveFailed(r.task, file)
	}
	var suffix, cause string
	switch {
	case d.isInput(file.Name):
		suffix = fmt.Sprint(".task", r.task)
		cause = "it would overwrite a transferred file"
	case !d.claim(file):
		suffix = fmt.Sprint(".task", r.task)
		cause = "another task has returned that name"
	}
	if alreadyCollected {
		return nil
	}
	if err := replaceFile(d.root, file.Name+suffix, file); err != nil || suffix == "" {
		return err
	}
	return fmt.Errorf("%w: %q is saved as %q, because %s", client.ErrOutputIncomplete, file.Name, file.Name+suffix, cause)
}

// saveFailed writes a failed task's file, with a suffix if it would replace a different file. It
// returns client.ErrOutputIncomplete even on success, because the file may be truncated.
func (d *returnDir) saveFailed(task uint64, file commandresult.File) error {
	d.mu.Lock() // no other task's file may arrive between the check and the write
	defer d.mu.Unlock()
	name := file.Name
	switch {
	case !d.exists(name) || d.hasContent(name, blobRef(file.Data)):
	case d.failed[name]:
		name += fmt.Sprint(".task", task)
	default:
		name += ".failed"
	}
	d.failed[file.Name] = true
	if err := replaceFile(d.root, name, file); err != nil {
		return err
	}
	return fmt.Errorf("%w: %q comes from a failed task", client.ErrOutputIncomplete, name)
}

func (d *returnDir) exists(name string) bool {
	_, err := d.root.Lstat(name)
	return err == nil
}

// hasContent reports whether a local file has the content with the given blob reference.
func (d *returnDir) hasContent(name, ref string) bool {
	data, _, err := cmdpayload.ReadFile(d.root.OpenFile, name)
	return err == nil && blobRef(data) == ref
}

func (d *returnDir) isInput(name string) bool {
	local, err := filepath.EvalSymlinks(filepath.Join(d.root.Name(), name))
	return err == nil && d.sources[local] != ""
}

// claim reserves a file's name. It returns false if another task has returned different content
// under that name.
func (d *returnDir) claim(file commandresult.File) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if earlier, ok := d.saved[file.Name]; ok {
		return earlier == file.Blob
	}
	d.saved[file.Name] = file.Blob
	return true
}

// replaceFile writes a file atomically and durably, because the cluster's copy is deleted once the
// file has been saved.
func replaceFile(root *os.Root, name string, file commandresult.File) error {
	if err := root.MkdirAll(path.Dir(name), 0o777); err != nil {
		return err
	}
	temporary := path.Join(path.Dir(name), ".taskraft-"+rand.Text())
	f, err := root.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, file.Mode.Perm()|0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(file.Data)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		_ = root.Chtimes(temporary, time.Time{}, file.Modified) // not every file system supports this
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
