package segment

import (
	"errors"
	"os"
)

// UnfinishedSuffix is the suffix of a file that takes its name when it is complete.
const UnfinishedSuffix = ".tmp"

// ReplaceFile gives a file new contents: after a crash it has either these or the old ones.
func ReplaceFile(path string, contents []byte) error {
	_ = os.Remove(path + UnfinishedSuffix) // if it stays, the next line fails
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
