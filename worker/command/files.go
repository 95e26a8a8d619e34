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

// workDirName is the working directory of a command with files, within its place. It is not the place itself, which can
// be HOME: programs run code from their files in there.
const workDirName = "work"

// stageFiles creates the working directory with a task's files. No other user can enter the place yet.
func (r *runner) stageFiles(ctx context.Context, p *payload, ws *workspace) (err error) {
	dir := filepath.Join(ws.dir, workDirName)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if ws.work, err = os.OpenRoot(dir); err != nil {
		return err
	}
	// With one time for all, no index is older than its data. It is in the past, so that any write changes it.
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
		_ = ws.work.Chtimes(f.Name, time.Time{}, ws.stagedModTime) // not every file system can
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
