package fault

import "errors"

// Errors with which a master rejects an administrative request, such as a membership change or a
// restore. A request that fails with one of them is safe to retry.
var (
	// ErrNoMember means that no other voter has the requested name.
	ErrNoMember = errors.New("no other voter has this name")
	// ErrNoSuccessor means that no other voter can currently become the leader.
	ErrNoSuccessor = errors.New("no other voter can take over")
	// ErrChangeInProgress means that another membership change is running, or that a member that
	// was added earlier is not yet a voter. Nothing was changed.
	ErrChangeInProgress = errors.New("another membership change is in progress")
	// ErrMemberExists means that a member already has the name or the address.
	ErrMemberExists = errors.New("a member has this name or address")
	// ErrNotRestored means that the caller requested the events from before a restore, and the
	// cluster has none.
	ErrNotRestored = errors.New("the cluster has no events from before a restore")
	// ErrWouldLoseQuorum means that too few responsive voters would remain after the change.
	ErrWouldLoseQuorum = errors.New("the cluster would lose its quorum")
	// ErrUnreachable means that the leader cannot reach the joining master.
	ErrUnreachable = errors.New("the leader cannot reach the master")
	// ErrCannotAdd means that the joining master already has data, has a different name, or runs
	// too old a version.
	ErrCannotAdd = errors.New("the master cannot be added")
	// ErrCannotRaiseLevel means that the feature level was not raised. Nothing was changed.
	ErrCannotRaiseLevel = errors.New("the feature level cannot be raised")
	// ErrNotEmpty means that the cluster has stored data before. A backup can only be restored into
	// a cluster that never has.
	ErrNotEmpty = errors.New("the cluster is not empty: restore into a newly formed cluster")
)

func (f *Error) Error() string { return f.Err.Error() }
func (f *Error) Unwrap() error { return f.Err }

// ErrCannotChangeLock means that a request to lock or unlock the cluster was rejected. Nothing was
// changed.
var ErrCannotChangeLock = errors.New("the cluster's lock cannot be changed")
