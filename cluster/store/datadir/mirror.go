package datadir

import (
	"bytes"
	"errors"
	"io/fs"
	"slices"
)

// mirrorSuffix names the mirror of a file. A master needs identity.json and security.json before it
// can talk to a peer, so no peer can repair them. Each has a local mirror instead. An intact
// original always wins, because older versions update only the original.

const mirrorSuffix = ".copy"

// replaceMirrored is replaceFile for a file and its mirror.
func replaceMirrored(path string, content []byte) error {
	if err := replaceFile(path, content); err != nil {
		return err
	}
	return replaceFile(path+mirrorSuffix, content)
}

// reconcileMirrors repairs the mirrored files, and brings their mirrors up to date.
func (d *Dir) reconcileMirrors() {
	// Skip identity.json if the identity, log and snapshots are all missing. The data was then
	// deleted or set aside, and restoring the file from its copy would bring back the old identity.
	if slices.ContainsFunc([]string{identityName, logName, walName, snapshotsName}, func(name string) bool { return existsNonEmpty(d.filePath(name)) }) {
		d.reconcile(identityName, func(b []byte) bool {
			_, err := decodeIdentity(identityName, b)
			e, failed := errors.AsType[*Error](err)
			return !failed || e.Kind == Identity // an Identity error means a newer format, which is not corruption
		})
	}
	d.reconcile(securityName, func(b []byte) bool {
		_, err := decodeSecurity(b)
		return err == nil
	})
}

// reconcile restores a corrupt file from its mirror, or updates the mirror from an intact file. It
// returns no error, because the file's reader reports a bad original, and the next scrub reports a
// bad mirror.
func (d *Dir) reconcile(name string, isIntact func([]byte) bool) {
	original, err := readFile(d.path, name, maxIdentityBytes+1)
	mirror, mirrorErr := readFile(d.path, name+mirrorSuffix, maxIdentityBytes+1)
	switch {
	case errors.Is(err, fs.ErrPermission): // the file cannot be read, but may be intact, so leave it alone
	case err == nil && isIntact(original):
		if !bytes.Equal(original, mirror) {
			_ = replaceFile(d.filePath(name+mirrorSuffix), original)
		}
	case mirrorErr == nil && isIntact(mirror):
		if replaceFile(d.filePath(name), mirror) == nil {
			d.repaired = append(d.repaired, diskError(d.filePath(name), "the file is missing or damaged"))
		}
	}
}

// Repaired returns an error for each file that Open has repaired from its mirror.
func (d *Dir) Repaired() []error { return d.repaired }

// checkMirror compares a mirror with its original, which the caller has checked.
func (d *Dir) checkMirror(name string) error {
	original, err := readFile(d.path, name, maxIdentityBytes+1)
	if mirror, _ := readFile(d.path, name+mirrorSuffix, maxIdentityBytes+1); err == nil && !bytes.Equal(original, mirror) {
		return diskError(d.filePath(name+mirrorSuffix), "the file is missing or has changed")
	}
	return nil
}
