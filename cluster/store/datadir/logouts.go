package datadir

import (
	"errors"
	"io/fs"
	"os"
)

// Logouts returns the data that SetLogouts last wrote, or nil.
func (d *Dir) Logouts() ([]byte, error) {
	b, err := os.ReadFile(d.filePath(logoutsName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, diskError(d.filePath(logoutsName), "read the dashboard's logouts: %w", err)
	}
	return b, nil
}

// SetLogouts durably writes the list of browser sessions that were logged out. Calls must not
// overlap.
func (d *Dir) SetLogouts(list []byte) error {
	if err := replaceFile(d.filePath(logoutsName), list); err != nil {
		return diskError(d.filePath(logoutsName), "write the dashboard's logouts: %w%s", err, errnoAdvice(err))
	}
	return nil
}
