package snapshotcmd

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/mastercmd"
)

// CreateBackupFile calls write to produce a backup in a temporary file, reads that file back, and
// then renames it to name. It fails if name already exists. keys encrypts the file, unless it is
// nil. If dataDir is not empty, the file must leave room for the master with that data directory.
func CreateBackupFile(name, dataDir string, keys backup.Cipher, write func(io.Writer) error) (*BackupView, error) {
	if _, err := os.Lstat(name); err == nil {
		return nil, exit.With(exit.Conflict, "choose another file name", "%s already exists", name)
	}
	f, err := os.CreateTemp(filepath.Dir(name), "."+filepath.Base(name)+"-*")
	if err != nil {
		return nil, exit.With(exit.Data, "choose another directory", "%w", err)
	}
	defer func() {
		_ = f.Close()
		_ = os.Remove(f.Name())
	}()
	w, err := guardDiskSpace(f, dataDir)
	if err != nil {
		return nil, exit.With(exit.Data, "check --leave-room-for", "measure the free space of %s: %w", dataDir, err)
	}
	if err := backup.WriteEncrypted(w, keys, write); err != nil {
		return nil, err
	}
	v, err := readBack(f, keys)
	if err != nil {
		return nil, backupFailure(name, err)
	}
	if err := commitTempFile(f, name, os.Link); err != nil {
		return nil, exit.With(exit.Data, "choose another directory", "%w", err)
	}
	v.File = name
	return v, nil
}

// readBack verifies the backup that has just been written to f, without storing its plaintext.
func readBack(f *os.File, keys backup.Cipher) (*BackupView, error) {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, err
	}
	plaintext, keyID, err := backup.Decrypt(io.NewSectionReader(f, 0, size), keys)
	if err != nil {
		return nil, err
	}
	verifier := backup.NewStreamVerifier()
	if _, err := io.Copy(verifier, plaintext); err != nil {
		return nil, err
	}
	info, _, err := verifier.Finish()
	return &BackupView{Size: size, Key: keyID, Info: info}, err
}

// backupFile is an unencrypted backup to read from.
type backupFile interface {
	backup.File
	io.Closer
}

// verifiedBackup is an open backup whose checksum is valid.
type verifiedBackup struct {
	backupFile
	archive *backup.Archive
	view    *BackupView
}

// openBackup opens a backup file, or standard input, and verifies its checksum. It decrypts an
// encrypted file into a temporary file. The caller must close the result.
func openBackup(a *app.App, name string, config *mastercmd.BackupConfig) (*verifiedBackup, error) {
	f, err := openInput(a, name)
	if err != nil {
		return nil, err
	}
	v := &BackupView{File: name}
	archive, err := backup.Open(f)
	if errors.Is(err, backup.ErrEncrypted) {
		encrypted := f
		defer encrypted.Close()
		if f, err = decryptToTempFile(encrypted, config, v); err != nil {
			return nil, err
		}
		archive, err = backup.Open(f)
	}
	if err != nil {
		_ = f.Close()
		return nil, backupFailure(name, err)
	}
	v.Info = archive.Info
	if v.Key == "" {
		v.Size = archive.Size
	}
	return &verifiedBackup{backupFile: f, archive: archive, view: v}, nil
}

// openInput opens a file. It copies standard input to a temporary file, so that the backup can be
// verified completely before it is used.
func openInput(a *app.App, name string) (backupFile, error) {
	if name == StdioName {
		if app.IsTerminal(a.In) {
			return nil, exit.With(exit.Usage, "specify a file, or redirect standard input", "cannot read a backup from a terminal")
		}
		return copyToTempFile(name, a.In)
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, exit.With(exit.Data, "specify a file written by taskraft snapshot save", "%w", err)
	}
	return f, nil
}

// decryptToTempFile decrypts the file that v names, and sets v's size and key.
func decryptToTempFile(encrypted backupFile, config *mastercmd.BackupConfig, v *BackupView) (backupFile, error) {
	keys, err := config.ReadKeys()
	if err != nil {
		return nil, err
	}
	if v.Size, err = encrypted.Seek(0, io.SeekEnd); err != nil {
		return nil, backupFailure(v.File, err)
	}
	plaintext, keyID, err := backup.Decrypt(io.NewSectionReader(encrypted, 0, v.Size), keys)
	if err != nil {
		return nil, backupFailure(v.File, err)
	}
	v.Key = keyID
	return copyToTempFile(v.File, plaintext)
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

// copyToTempFile copies the backup with the given name from r to a temporary file.
func copyToTempFile(name string, r io.Reader) (backupFile, error) {
	f, err := os.CreateTemp("", "taskraft-backup-*")
	if err != nil {
		return nil, exit.With(exit.Data, "set TMPDIR to a writable directory", "%w", err)
	}
	// Unlink the file now, so that a killed process leaves nothing behind. On systems that cannot
	// remove an open file, Close removes it.
	_ = os.Remove(f.Name())
	_, err = io.Copy(f, r)
	if err == nil {
		return tempFile{f}, nil
	}
	_ = tempFile{f}.Close()
	if errors.Is(err, backup.ErrDamaged) {
		return nil, backupFailure(name, err)
	}
	return nil, exit.With(exit.Data, "set TMPDIR to a directory with enough free space", "read the backup: %w", err)
}

func backupFailure(name string, err error) error {
	if name == StdioName {
		name = "standard input"
	}
	switch {
	case errors.Is(err, backup.ErrNewer):
		return exit.With(exit.Identity, "check the program that wrote the input", "%s: %w", name, err)
	case errors.Is(err, backup.ErrEncrypted):
		return exit.With(exit.Usage, "set --backup-key-file to a file that has this key", "%s: %w", name, err)
	}
	return exit.With(exit.Data, "use another backup, and check it first with taskraft snapshot verify", "%s: %w", name, err)
}
