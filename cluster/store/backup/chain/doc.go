// Package chain maintains continuous backups in a store. A chain is a full backup and the log files
// that follow it without a gap.
//
// The store has no index and no lock. Files are immutable, hold only committed entries, and are
// described by their names:
//
//	CLUSTER/TIMELINE-FIRST-LAST-TIME-MARK-SUM-KEY.full   a file of package backup
//	CLUSTER/TIMELINE-FIRST-LAST-TIME-MARK-SUM-KEY.log    zstd of the entries FIRST to LAST
//
// An entry is an 8-byte index, an 8-byte term, a 4-byte length and the data, with big-endian
// integers.
//
// All files of a timeline belong to one log history, so a deposed leader's late upload can only
// duplicate entries that its successor writes. A leader continues a timeline only if it finds the
// last stored entry in its own log.
package chain
