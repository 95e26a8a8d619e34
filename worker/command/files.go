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
	"time"

	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/worker"
)

// workDirName names the working directory of a command with files, inside its workspace. The
// workspace's own directory is not used for that, because it can be HOME, and programs load code
// from files in HOME.
const workDirName = "work"

// stageFiles creates the working directory and writes the task's files into it. No other user can
// enter the workspace yet.
func (r *runner) stageFiles(ctx context.Context, p *payload, ws *workspace) (err error) {
	dir := filepath.Join(ws.dir, workDirName)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if ws.work, err = os.OpenRoot(dir); err != nil {
		return err
	}
	// Give all files the same modification time, so that no index file looks older than its data.
	// The time is in the past, so that any write changes it.
	ws.stagedModTime = time.Now().Add(-time.Second).Truncate(2 * time.Second)
	for _, f := range p.Files {
		data, err := r.cache.fetch(ctx, f, worker.Attachment)
		if err != nil {
			return fmt.Errorf("%s: %w", f.Name, err)
		}
		if !r.allow.allowsAnyCode() {
			f.Mode &^= 0o111
		}
		if err := writeFile(ws.work, f, data); err != nil {
			return err
		}
		_ = ws.work.Chtimes(f.Name, time.Time{}, ws.stagedModTime) // not every file system supports this
	}
	for _, name := range p.Return {
		if err := ws.work.MkdirAll(path.Dir(name), 0o777); err != nil {
			return err
		}
	}
	return filepath.WalkDir(dir, func(name string, _ fs.DirEntry, err error) error { return cmp.Or(err, r.runAs.chown(name)) })
}

func writeFile(root *os.Root, f cmdpayload.File, data []byte) error {
	if err := root.MkdirAll(path.Dir(f.Name), 0o777); err != nil {
		return err
	}
	if f.Mode&0o111 != 0 { // a concurrently forked child would inherit the descriptor, and executing the file would fail with ETXTBSY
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

// checkFiles prevents a task from bypassing the allowlist with its files. Environment variables
// could make an allowed program load those files as code.
func (r *runner) checkFiles(p *payload) error {
	if len(p.Files) == 0 || r.allow.allowsAnyCode() {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(p.Env)) {
		if !strings.HasPrefix(name, "RUN_INPUT") {
			return fmt.Errorf("env: %.64q: not allowed together with files: a variable can make a program load them as code, and this worker allows only some commands", name)
		}
	}
	return nil
}
