package fault

import (
	"errors"

	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/fsm"
)

// FromDecodeError says what bytes that cannot be read mean for the operator.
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
	NoLeader                 // exit 7: no cluster to join was reached
	Raft                     // exit 1: Raft takes no entries any more; a new start mends it
)

// Error is a fatal error: the node does not start, or stops.
type Error struct {
	Kind Kind
	Err  error
}

// FromDataDirError gives an error of the data directory its kind.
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
