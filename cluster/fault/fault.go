package fault

import (
	"errors"

	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/fsm"
)

// FromDecodeError converts a failure to decode stored data into a fatal error. Data from a newer
// version is an Identity error, and anything else is a Disk error.
func FromDecodeError(err error) *Error {
	if errors.Is(err, fsm.ErrNewer) {
		return &Error{Kind: Identity, Err: err}
	}
	return &Error{Kind: Disk, Err: err}
}

// Kind groups fatal errors by what the operator must do.
type Kind uint8

// The kinds of fatal errors.
const (
	// Config means that the master's configuration is invalid. The process exits with code 2.
	Config Kind = iota + 1
	// Disk means a problem with the data directory or the disk, or corrupt data. The process exits
	// with code 10.
	Disk
	// Bind means that the master cannot listen, because the address is in use, a permission is
	// missing or a limit is reached. The process exits with code 12.
	Bind
	// Identity means a problem with the master's identity in the cluster, or with its version. The
	// process exits with code 13.
	Identity
	// NoLeader means that the cluster to join could not be reached. The process exits with code 7.
	NoLeader
	// Raft means that Raft has stopped accepting entries, which a restart fixes. The process exits
	// with code 1.
	Raft
)

// Error is a fatal error, which prevents the node from starting or stops it.
type Error struct {
	Kind Kind
	Err  error
}

// FromDataDirError wraps a [datadir.Error] in a fatal error of the matching kind. It returns other
// errors unchanged.
func FromDataDirError(err error) error {
	d, ok := errors.AsType[*datadir.Error](err)
	switch {
	case !ok:
		return err
	case d.Kind == datadir.Identity:
		return &Error{Kind: Identity, Err: err}
	default:
		return &Error{Kind: Disk, Err: err}
	}
}
