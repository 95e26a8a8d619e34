package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/worker"
)

// workName is the working directory of a command with files, within its place. It is not the place itself, which can
// be HOME: programs run code from their files in there.
const workName = "work"

// receive creates the working directory with a task's files. No other user can enter the place yet.
func (r *runner) receive(ctx context.Context, p *payload, where *place) (err error) {
	dir := filepath.Join(where.dir, workName)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if where.work, err = os.OpenRoot(dir); err != nil {
		return err
	}
	for _, f := range p.Files {
		data, err := r.cache.fetch(ctx, f, worker.Attachment)
		if err != nil {
			return fmt.Errorf("%s: %w", f.Name, err)
		}
		if !r.allow.anyCode() {
			f.Mode &^= 0o111
		}
		if err := writeFile(where.work, f, data); err != nil {
			return err
		}
	}
	for _, name := range p.Return {
		if err := where.work.MkdirAll(path.Dir(name), 0o700); err != nil {
			return err
		}
	}
	return filepath.WalkDir(dir, func(name string, _ fs.DirEntry, err error) error { return cmp.Or(err, r.as.own(name)) })
}

func writeFile(root *os.Root, f cmdpayload.File, data []byte) error {
	if err := root.MkdirAll(path.Dir(f.Name), 0o700); err != nil {
		return err
	}
	if f.Mode&0o111 != 0 { // a child that is forked meanwhile would keep it open, and running it would fail with ETXTBSY
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
	}
	file, err := root.OpenFile(f.Name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, f.Mode|0o400)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	return errors.Join(err, file.Close())
}

// checkFiles keeps a task's files from getting around the list of allowed commands.
func (r *runner) checkFiles(p *payload) error {
	if len(p.Files) == 0 || r.allow.anyCode() {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(p.Env)) {
		if !strings.HasPrefix(name, "RUN_INPUT") {
			return fmt.Errorf("env: %.64q: not allowed together with files: a variable can make a program load them as code, and this worker allows only some commands", name)
		}
	}
	return nil
}

// sendBack attaches the files that a task asks for.
func (r *runner) sendBack(ctx context.Context, names []string, work *os.Root) (files []cmdpayload.File, _ error) {
	for _, name := range names {
		data, mode, err := r.readReturned(work, name)
		f := cmdpayload.File{Name: name, Mode: mode}
		if err == nil && len(data) > 0 {
			f.Blob, err = worker.Attach(ctx, data)
		}
		if err != nil {
			return nil, fmt.Errorf("return a file: %w", err)
		}
		files = append(files, f)
	}
	return files, nil
}

// readReturned reads only a file of the command itself, because the worker may have access to more.
func (r *runner) readReturned(work *os.Root, name string) ([]byte, fs.FileMode, error) {
	named, err := work.Lstat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, 0, fmt.Errorf("the command did not create %s", name)
	case err != nil:
		return nil, 0, err
	case !named.Mode().IsRegular():
		return nil, 0, fmt.Errorf("%s is not a regular file", name)
	}
	data, opened, err := cmdpayload.ReadFile(work.OpenFile, name)
	if err != nil {
		return nil, 0, err
	}
	dir, err := work.Stat(".")
	if err != nil {
		return nil, 0, err
	}
	if !os.SameFile(named, opened) || r.alone() && !belongsTo(opened, dir) {
		return nil, 0, fmt.Errorf("%s is a link, or belongs to another user: return a copy", name)
	}
	return data, opened.Mode().Perm(), nil
}

// listSize is about how many bytes of a result the returned files take.
func listSize(names []string) (size int) {
	for _, name := range names {
		size += len(name) + 112
	}
	return size
}
