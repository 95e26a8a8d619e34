// Package mirror keeps the archive, stored output and the event log in a backup store.
//
// Every master has other files, and rewrites them after deletions. What all masters share is the numbering: of the
// archive's records, of an output file's blocks, and of log entries. The store therefore has ranges of such streams,
// and any leader can tell from the names what is still to be uploaded:
//
//	CLUSTER_history/STREAM-FIRST-LAST-TIME-ERASED-SUM-KEY.history   blocks of package segment
//
// TIME is when the oldest content was read from the cluster, and ERASED the number of deletions before that. A file never
// changes. Small files are merged from their stored bytes, so a later deletion takes nothing out of a backup. A range
// that is uploaded again lacks the tasks that were deleted meanwhile. Its older file therefore stays for as long as a
// restore can go back before that upload, and a restore prefers it.
//
// A restore applies the deletions between a file's upload and the restore point. The state remembers only the latest,
// so the store has them all, in a stream of their own.
//
// When the last restore point before a deletion has expired, the deleted tasks are purged from the stored bytes.
//
// A manifest lists the ranges, so that Verify and a restore notice a lost file.
package mirror
