package snapshotcmd

import (
	"fmt"
	"io"

	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// StdioName is the FILE argument that means standard input or standard output.
const StdioName = "-"

// saveToStdout writes a backup to standard output, and its description to standard error.
func saveToStdout(a *app.App, keys backup.Cipher, save func(io.Writer) error) error {
	if app.IsTerminal(a.Out) {
		return exit.With(exit.Usage, "taskraft snapshot save monday.backup\nor redirect the output to a file or a pipe", "refusing to write a backup to a terminal")
	}
	verifier := backup.NewStreamVerifier()
	progress := &progressWriter{to: a.Out, line: a.StatusLine()}
	defer progress.line.Clear()
	err := backup.WriteEncrypted(progress, keys, func(w io.Writer) error { return save(io.MultiWriter(w, verifier)) })
	if err != nil {
		return fmt.Errorf("the output is not a valid backup: %w", err)
	}
	info, _, err := verifier.Finish()
	if err != nil {
		return backupFailure("standard output", err)
	}
	progress.line.Clear()
	v := &BackupView{File: StdioName, Size: progress.n, Info: info}
	if keys != nil {
		v.Key = keys.KeyID()
	}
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
