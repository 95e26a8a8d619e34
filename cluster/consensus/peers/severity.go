package peers

// Severity ranks the problems that can make a master unready. Clients are better served by a master
// with a lower Severity. Masters of different versions compare the values, so they are frozen.
type Severity int

// The values of Severity. The gaps leave room for further problems.
const (
	// Healthy means that the master passes all readiness checks.
	Healthy Severity = 10
	// LowOnDisk means that the master rejects submits if it is the leader. Its responses are
	// complete.
	LowOnDisk Severity = 20
	// MissingHistory means that the master is still copying the archive, stored output or events.
	MissingHistory Severity = 30
	// Lagging means that the master has many committed entries left to apply. Lag comes and goes
	// with the load. It ranks above the lasting problems, so that it cannot shift clients to a
	// master with one of those while any better master keeps up.
	Lagging Severity = 40
	// OutOfQuorum means that the master is not a voter that has caught up with a current leader.
	OutOfQuorum Severity = 50
)
