package segment

import (
	"errors"
	"os"
)

// UnfinishedSuffix marks a temporary file that is renamed once it is complete.
const UnfinishedSuffix = ".tmp"

// ReplaceFile atomically replaces a file's contents, so that a crash leaves either the old or the
// new. It does not sync the directory.
func ReplaceFile(path string, contents []byte) error {
	_ = os.Remove(path + UnfinishedSuffix) // if this fails, so does the exclusive create below
	w, err := os.OpenFile(path+UnfinishedSuffix, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = w.Write(contents)
	if err = errors.Join(err, w.Sync(), w.Close()); err == nil {
		err = os.Rename(w.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(w.Name()))
	}
	return nil
}
