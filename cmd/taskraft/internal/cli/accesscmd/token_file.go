package accesscmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/dirsync"
)

// checkPrivate rejects a regular file that all users of the machine can read or write. It accepts
// any file on Windows, which has no such permission bits.
func checkPrivate(name string, info fs.FileInfo) error {
	if mode := info.Mode(); mode.IsRegular() && mode.Perm()&0o006 != 0 && runtime.GOOS != "windows" {
		return fmt.Errorf("%s: all users can read the token (mode %04o): chmod 600 %s", name, mode.Perm(), name)
	}
	return nil
}

// tokenFile is the --out file, which receives a secret instead of the terminal. It is opened before
// the first request to the masters, so that a bad path cannot lose a secret that they have already
// accepted.
type tokenFile struct {
	name    string // empty without --out
	file    *os.File
	created bool
}

func (f *tokenFile) row(doc string) *settings.Row {
	return &settings.Row{Flag: "out", Arg: "FILE", Value: settings.Path(&f.name), Doc: doc, Example: "builder.token"}
}

// open creates the file. If the file exists, open fails unless replace is set. An existing file is
// overwritten in place, so that it keeps its owner and the clients that watch it switch to the new
// token.
func (f *tokenFile) open(replace bool) (err error) {
	if f.name == "" {
		return nil
	}
	f.file, err = os.OpenFile(f.name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	f.created = err == nil
	if errors.Is(err, fs.ErrExist) && !replace {
		return exit.With(exit.Conflict, "choose another file name, or rotate the token with taskraft token renew", "--out: %s already exists", f.name)
	}
	if errors.Is(err, fs.ErrExist) {
		if f.file, err = os.OpenFile(f.name, os.O_WRONLY, 0); err == nil {
			var info fs.FileInfo
			if info, err = f.file.Stat(); err == nil {
				err = checkPrivate(f.name, info)
			}
		}
	}
	if err != nil {
		return exit.With(exit.Data, "", "--out: %w", errors.Join(err, f.close()))
	}
	return nil
}

// write replaces the file's contents with line, and syncs the file.
func (f *tokenFile) write(line string) error {
	_, err := f.file.WriteAt([]byte(line+"\n"), 0)
	if err == nil {
		err = f.file.Truncate(int64(len(line) + 1))
	}
	if err == nil {
		err = f.file.Sync()
	}
	if err == nil && f.created {
		err = dirsync.Sync(filepath.Dir(f.name))
	}
	if err != nil {
		return exit.With(exit.Data, "generate a new secret with taskraft token renew", "write the token: %w", err)
	}
	return nil
}

// close closes the file, and removes it if open created it and nothing was written.
func (f *tokenFile) close() error {
	if f.file == nil {
		return nil
	}
	info, err := f.file.Stat()
	err = errors.Join(err, f.file.Close())
	if f.created && err == nil && info.Size() == 0 {
		err = os.Remove(f.name)
	}
	return err
}
