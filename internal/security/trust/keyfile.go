package trust

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/taskraft/taskraft/internal/dirsync"
)

// maxKeys is how many cluster keys a file may hold: the current key and, during a rotation, a
// second one.
const maxKeys = 2

// ReadKeys reads a file of cluster keys, one per line. It ignores empty lines and lines that start
// with #. All the keys are trusted, and the first is the one that signs certificates by default. It
// rejects a world-readable file.
func ReadKeys(path string) ([]*Key, error) {
	s, err := keyFile.withPath(path).read()
	return s.keys, err
}

func parseKeys(text string) (secrets, error) {
	var keys []*Key
	for n, line := range secretLines(text) {
		k, err := ParseKey(line)
		if err != nil {
			return secrets{}, fmt.Errorf("line %d: %w", n, err)
		}
		if (secrets{keys: keys}).trusts(k.pin) {
			return secrets{}, fmt.Errorf("line %d: the same key again", n)
		}
		if len(keys) == maxKeys {
			return secrets{}, fmt.Errorf("line %d: a third key: at most %d may be in use", n, maxKeys)
		}
		keys = append(keys, k)
	}
	if len(keys) == 0 {
		return secrets{}, errors.New("it contains no cluster key: create one with taskraft key new")
	}
	return secrets{keys: keys}, nil
}

// WriteKey generates a cluster key and writes it to a new file that only this user can read.
func WriteKey(path string) (*Key, error) {
	line := NewKey()
	k, err := ParseKey(line)
	if err != nil {
		return nil, err
	}
	return k, WriteSecret(path, line+"\n")
}

// WriteSecret writes text to a new file that only this user can read. It fails if the file exists.
func WriteSecret(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err == nil {
		err = dirsync.Sync(filepath.Dir(path))
	}
	if err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}
