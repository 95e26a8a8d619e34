package fault

import "errors"

// The errors of a proposal or read. All are safe to repeat.
var (
	// ErrNoMember: no other voter has that name.
	ErrNoMember = errors.New("no other voter has this name")
	// ErrNoSuccessor: no other voter can lead at the moment.
	ErrNoSuccessor = errors.New("no other voter can take over")
	// ErrChangeInProgress: the members are being changed already, or an earlier one has
	// not become a voter yet. Nothing was changed.
	ErrChangeInProgress = errors.New("another membership change is in progress")
	// ErrMemberExists: the name or the address belongs to a member.
	ErrMemberExists = errors.New("a member has this name or address")
	// ErrNotRestored: the events from before a restore were asked for.
	ErrNotRestored = errors.New("the cluster has no events from before a restore")
	// ErrWouldLoseQuorum: too few voters would be left that answer.
	ErrWouldLoseQuorum = errors.New("the cluster would lose its quorum")
	// ErrUnreachable: the leader does not reach the master that should join.
	ErrUnreachable = errors.New("the leader cannot reach the master")
	// ErrCannotAdd: the master has data, another name, or too old a version.
	ErrCannotAdd = errors.New("the master cannot be added")
	// ErrCannotRaiseLevel: the feature level stays where it is; nothing was changed.
	ErrCannotRaiseLevel = errors.New("the feature level cannot be raised")
	// ErrNotEmpty: a backup is restored only where nothing was ever kept.
	ErrNotEmpty = errors.New("the cluster is not empty: restore into a newly formed cluster")
)

func (f *Error) Error() string { return f.Err.Error() }
func (f *Error) Unwrap() error { return f.Err }

// ErrCannotChangeLock: the cluster stays as it is, locked or not.
var ErrCannotChangeLock = errors.New("the cluster's lock cannot be changed")
