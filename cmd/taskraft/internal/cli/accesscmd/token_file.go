package accesscmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// checkPrivate refuses a file that every user of the machine may read. Windows has no such bits.
func checkPrivate(name string, info fs.FileInfo) error {
	if mode := info.Mode(); mode.IsRegular() && mode.Perm()&0o006 != 0 && runtime.GOOS != "windows" {
		return fmt.Errorf("%s: all users can read the token (mode %04o): chmod 600 %s", name, mode.Perm(), name)
	}
	return nil
}

// tokenFile is the file that gets a secret in place of the terminal. It is opened before the masters are
// asked for anything: what they have been told must not be lost.
type tokenFile struct {
	name    string // "": there is none
	file    *os.File
	created bool
}

func (f *tokenFile) row(doc string) *settings.Row {
	return &settings.Row{Flag: "out", Arg: "FILE", Value: settings.Path(&f.name), Doc: doc, Example: "builder.token"}
}

// open makes the file. One that exists is written to only if it may be replaced: then it keeps its
// owner, and those who follow it change to the new token.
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

// write puts the line into the file.
func (f *tokenFile) write(line string) error {
	_, err := f.file.WriteAt([]byte(line+"\n"), 0)
	if err == nil {
		err = f.file.Truncate(int64(len(line) + 1))
	}
	if err == nil {
		err = f.file.Sync()
	}
	if err != nil {
		return exit.With(exit.Data, "generate a new secret with taskraft token renew", "write the token: %w", err)
	}
	return nil
}

// close closes the file, and removes what open has made but nothing was written to.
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
