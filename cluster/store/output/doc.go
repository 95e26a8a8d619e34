// Package output stores the output of task attempts outside the Raft log. It does not depend on
// Raft.
//
//	Add ─► batch ─► writer ─► block ─┬─► this master's copy of the file
//	                                 └─► the other masters' copies
//
// A chunk's task, fence and offset identify its position. Chunks may therefore be stored twice and
// in any order, and a reader knows exactly which bytes are missing.
//
// The master that receives chunks packs them into numbered blocks of a file, whose name no other
// master creates. A copy of a file may hold any subset of its blocks, in any order. Blocks are
// pushed to the peers as they are written, and masters compare their files to fetch the blocks that
// they have missed. Durable output is acknowledged once a quorum has synced it, so a reader that
// queries a quorum finds it, whichever master is the leader by then.
//
// Output is retained as long as its task's record, unless the store runs out of space. Memory holds
// a summary of each file, and a bounded cache of their indexes. No caller waits for a disk beyond
// its context's deadline.
//
//	store.go        the Store type and its life cycle
//	add.go          accepting chunks, and their limits
//	writer.go       writing blocks, and waiting for a quorum
//	syncer.go       syncing the output that no caller waits for
//	block.go        the format of a block
//	file.go         reading and appending blocks
//	index.go        file summaries and indexes
//	load.go         loading the files at startup
//	reader.go       locating a task's output, locally and on other masters
//	view.go         reading that output
//	grep.go         searching that output
//	peer.go         the calls between masters
//	fetch.go        catching up with other masters
//	backup.go       copying blocks to and from a backup store
//	maintenance.go  periodic work, and eviction
//	gc.go           removing corrupt blocks and the output of removed tasks
package output
