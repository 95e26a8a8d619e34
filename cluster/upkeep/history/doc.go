// Package history connects the archive, stored output and the event log to the cluster. It copies
// the parts that this master is missing from its peers or from the backup store, and serves the
// same data to the peers.
package history
