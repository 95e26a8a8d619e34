// Package mirror copies the archive, stored output and the event log to a backup store.
//
// # Streams and files
//
// The masters' local files cannot be copied as they are: each master has different files, and
// rewrites them after deletions. All masters do number the contents in the same way: the archive's
// records, the blocks of each output file, and log entries. Each such numbered sequence is a
// stream, and a number in it is a position. A file in the backup store holds a range of one stream,
// so any leader can tell from the file names what remains to be uploaded:
//
//	CLUSTER_history/STREAM-FIRST-LAST-TIME-ERASED-SUM-KEY.history   blocks of package segment
//
// TIME is when the file's oldest content was read from the cluster, and ERASED is the number of
// deletions before then. Files are immutable.
//
// A manifest lists the stored ranges, so that Verify and a restore can detect a lost file.
//
// # Deleted tasks
//
// Deleting a task does not remove it from the backup at once, because a restore may go back to
// before the deletion. Small files are therefore merged from their stored bytes, and not exported
// again.
//
// A range that is uploaded again omits the tasks that were deleted since its first upload. The
// range's older file is therefore retained for as long as a restore can go back before the new
// upload, and a restore prefers it.
//
// A restore applies the deletions between a file's upload and the restore point. The replicated
// state retains only the latest deletions, so the backup store holds all of them in a separate
// stream. Until it has them, every master keeps them in a [DeletionSpool].
//
// Once the last restore point before a deletion has expired, the deleted tasks are purged from the
// stored files.
package mirror
