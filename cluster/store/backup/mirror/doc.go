// Package mirror copies the archive, stored output and the event log to a backup store.
//
// Each master has different files, and rewrites them after deletions. Masters do share the
// numbering of the archive's records, of an output file's blocks, and of log entries. The store
// therefore holds ranges of these numbered streams, and any leader can tell from the file names
// what remains to be uploaded:
//
//	CLUSTER_history/STREAM-FIRST-LAST-TIME-ERASED-SUM-KEY.history   blocks of package segment
//
// TIME is when the file's oldest content was read from the cluster, and ERASED is the number of
// deletions before then. Files are immutable. Small files are merged from their stored bytes, so a
// later deletion removes nothing from a backup. A range that is uploaded again omits the tasks that
// were deleted in between. The range's older file is therefore retained for as long as a restore
// can go back before the new upload, and a restore prefers it.
//
// A restore applies the deletions between a file's upload and the restore point. The state
// remembers only the latest deletions, so the store holds all of them in a separate stream.
//
// Once the last restore point before a deletion has expired, the deleted tasks are purged from the
// stored bytes.
//
// A manifest lists the stored ranges, so that Verify and a restore can detect a lost file.
package mirror
