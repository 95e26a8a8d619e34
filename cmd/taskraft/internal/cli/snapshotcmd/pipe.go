package snapshotcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// StdioName is the FILE argument that means standard input or standard output.
const StdioName = "-"

// saveToStdout writes a backup to standard output, and its description to standard error.
func saveToStdout(ctx context.Context, a *app.App, c *client.Client, from string, minIndex uint64) error {
	if app.IsTerminal(a.Out) {
		return exit.With(exit.Usage, "taskraft snapshot save monday.backup\nor redirect the output to a file or a pipe", "refusing to write a backup to a terminal")
	}
	verifier := backup.NewStreamVerifier()
	progress := &progressWriter{to: io.MultiWriter(a.Out, verifier), line: a.StatusLine()}
	defer progress.line.Clear()
	if err := c.SaveSnapshot(ctx, from, minIndex, progress); err != nil {
		return fmt.Errorf("the output is not a valid backup: %w", err)
	}
	info, size, err := verifier.Finish()
	if err != nil {
		return backupFailure("standard output", err)
	}
	progress.line.Clear()
	v := &BackupView{File: StdioName, Size: size, Info: info}
	p := a.Printer()
	p.Out, p.Color = a.Err, a.UseColor(a.Err)
	return p.PrintObject(v, v.File, v.describe)
}

// progressWriter shows the number of bytes written on a status line.
type progressWriter struct {
	to   io.Writer
	line *app.StatusLine
	n    int64
}

func (w *progressWriter) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	if before := w.n; before>>20 != (before+int64(n))>>20 { // update the line once per MiB
		w.line.Set(fmt.Sprintf("%s written", settings.FormatSize((before+int64(n))>>20<<20)))
	}
	w.n += int64(n)
	return n, err
}

// backupFile is a backup to read from.
type backupFile interface {
	backup.File
	io.Closer
}

// tempFile is a file that is removed when it is closed.
type tempFile struct{ *os.File }

func (f tempFile) Close() error {
	err := f.File.Close()
	if removeErr := os.Remove(f.Name()); !errors.Is(removeErr, os.ErrNotExist) {
		err = errors.Join(err, removeErr)
	}
	return err
}

// spoolStdin copies a backup from standard input to a temporary file, so that it can be verified
// completely before it is used.
func spoolStdin(a *app.App) (backupFile, error) {
	if app.IsTerminal(a.In) {
		return nil, exit.With(exit.Usage, "specify a file, or redirect standard input", "cannot read a backup from a terminal")
	}
	f, err := os.CreateTemp("", "taskraft-backup-*")
	if err != nil {
		return nil, exit.With(exit.Data, "set TMPDIR to a writable directory", "%w", err)
	}
	// Unlink the file now, so that a killed process leaves nothing behind. On systems that cannot
	// remove an open file, Close removes it.
	_ = os.Remove(f.Name())
	if _, err := io.Copy(f, a.In); err != nil {
		return nil, errors.Join(exit.With(exit.Data, "set TMPDIR to a directory with enough free space", "read the backup: %w", err), tempFile{f}.Close())
	}
	return tempFile{f}, nil
}
