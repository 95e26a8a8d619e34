package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
)

// Upgrade is what a master knows about an upgrade that is not finalized. The replicated state cannot hold
// it, because the previous release must still be able to read that state. Times are Unix nanoseconds.
type Upgrade struct {
	// Level is the feature level that the upgrade leads to.
	Level uint32 `json:"level"`
	// Since is when a member last began to support Level.
	Since int64 `json:"since"`
	// Held means that only an operator finalizes the upgrade.
	Held bool `json:"held"`
	// HoldChanged is when an operator last set Held.
	HoldChanged int64 `json:"hold_changed"`
}

// maxUpgradeBytes limits how much of upgrade.json is read.
const maxUpgradeBytes = 4 << 10

// Upgrade returns the value that SetUpgrade last wrote, or the zero value.
func (d *Dir) Upgrade() (u Upgrade, err error) {
	b, err := readFile(d.path, upgradeName, maxUpgradeBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return u, nil
	}
	if err == nil {
		err = json.Unmarshal(b, &u)
	}
	if err != nil {
		return Upgrade{}, diskError(d.filePath(upgradeName), "read the state of the upgrade: %w", err)
	}
	return u, nil
}

// SetUpgrade writes u durably. Calls must not overlap.
func (d *Dir) SetUpgrade(u Upgrade) error {
	b, err := json.Marshal(u)
	if err == nil {
		err = replaceFile(d.filePath(upgradeName), fmt.Appendln(b))
	}
	if err != nil {
		return diskError(d.filePath(upgradeName), "write the state of the upgrade: %w%s", err, errnoAdvice(err))
	}
	return nil
}
