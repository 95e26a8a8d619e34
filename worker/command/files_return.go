package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/internal/command/commandresult"
	"github.com/taskraft/taskraft/worker"
)

// maxFailureFileBytes limits the returned files of a failed command. Only a success can have
// attachments, so these files are embedded in the result.
const maxFailureFileBytes = 8 << 20

// finishWithFiles returns the result of a command with a private directory. Every file that the command has created or
// changed there is returned, or counted as discarded. failure is the command's error.
func (r *runner) finishWithFiles(ctx context.Context, p *payload, ws workspace, rec rawResult, failure error) (worker.Result, error) {
	encode := func(returned []commandresult.File) worker.Result {
		return r.encodeWithFiles(rec, commandresult.Files{Returned: returned, Discarded: listDiscarded(p, ws, returned)})
	}
	names, err := listReturned(p, ws)
	if failure == nil {
		var files []commandresult.File
		if err == nil {
			files, err = r.attachFiles(ctx, ws.work, names)
		}
		if err == nil {
			return encode(files), nil
		}
		failure = fmt.Errorf("return a file: %w", err)
	}
	final := worker.IsLastAttempt(ctx) || worker.IsPermanent(failure)
	if final && ctx.Err() == nil && p.Env[cmdpayload.ReturnVariable] != "" {
		for _, maxBytes := range []int{maxFailureFileBytes, r.maxOutputBytes} { // the smaller limit still fits a short log, and needs no blob storage
			res := encode(r.embedFiles(ws.work, names, maxBytes))
			if worker.ReserveResult(ctx, res) {
				return res, failure
			}
		}
	}
	return encode(nil), failure
}

// listReturned returns the names that the task asks to return. For each directory among them, it
// adds the new and changed contents. After an error it also returns the names found so far.
func listReturned(p *payload, ws workspace) (names []string, failure error) {
	visit := func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case slices.Contains(names, name), !entry.IsDir() && !entry.Type().IsRegular(), isUnchanged(p, ws, name):
			return nil
		case len(names) == blobref.MaxAttachments:
			return fmt.Errorf("%.200q: a task can return at most %d files and directories: pack them into an archive", name, blobref.MaxAttachments)
		}
		if err := cmdpayload.CheckName(name); err != nil {
			return err
		}
		names = append(names, name)
		return nil
	}
	names = slices.Clone(p.Return)
	for _, name := range p.Return {
		if info, err := ws.work.Lstat(name); err == nil && info.IsDir() {
			failure = cmp.Or(failure, fs.WalkDir(ws.work.FS(), name, visit))
		}
	}
	return names, failure
}

// attachFiles uploads the returned files of a successful command as attachments.
func (r *runner) attachFiles(ctx context.Context, work *os.Root, names []string) (files []commandresult.File, _ error) {
	for _, name := range names {
		f, err := r.readReturned(work, name)
		if err == nil && len(f.Data) > 0 {
			f.Blob, err = worker.Attach(ctx, f.Data)
		}
		if err != nil {
			return nil, err
		}
		f.Data = nil
		files = append(files, f)
	}
	return files, nil
}

// embedFiles reads those returned files of a failed command that exist and together fit into
// remaining bytes.
func (r *runner) embedFiles(work *os.Root, names []string, remaining int) (files []commandresult.File) {
	for _, name := range names {
		if f, err := r.readReturned(work, name); err == nil && len(f.Data) <= remaining {
			remaining -= len(f.Data)
			files = append(files, f)
		}
	}
	return files
}

// readReturned reads a returned file. It accepts only a regular file that belongs to the command,
// because a link could expose a file that only the worker may read.
func (r *runner) readReturned(work *os.Root, name string) (f commandresult.File, _ error) {
	named, err := work.Lstat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return f, fmt.Errorf("the command did not create %s", name)
	case err != nil:
		return f, err
	case named.IsDir():
		return describeFile(name+"/", named, nil), nil
	case !named.Mode().IsRegular():
		return f, fmt.Errorf("%s is not a regular file", name)
	}
	data, opened, err := cmdpayload.ReadFile(work.OpenFile, name)
	if err != nil {
		return f, err
	}
	dir, err := work.Stat(".")
	if err != nil {
		return f, err
	}
	if !os.SameFile(named, opened) || (r.isolatesCommands() && !belongsTo(opened, dir)) {
		return f, fmt.Errorf("%s is a link, or belongs to another user: return a copy", name)
	}
	return describeFile(name, opened, data), nil
}

func describeFile(name string, info fs.FileInfo, data []byte) commandresult.File {
	f := commandresult.File{Name: name, Mode: info.Mode().Perm(), Data: data}
	modified := info.ModTime().UTC()
	if _, err := modified.MarshalJSON(); err == nil { // JSON supports only four-digit years
		f.Modified = modified
	}
	return f
}
