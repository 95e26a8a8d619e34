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
	Config   Kind = iota + 1 // exit 2
	Disk                     // exit 10: data directory, disk, corruption
	Bind                     // exit 12: address in use, permission, limits
	Identity                 // exit 13: cluster identity or version
	NoLeader                 // exit 7: the cluster to join could not be reached
	Raft                     // exit 1: Raft has stopped accepting entries, which a restart fixes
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
