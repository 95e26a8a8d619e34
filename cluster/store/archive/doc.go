// Package archive stores the finished tasks that retention has removed from the replicated state,
// in compressed files. It does not depend on Raft.
//
//	Record ─► batch ─► batch ─► writer ─► file  file  file     one row of files for each fsm.Series
//	                                        ▲
//	Search ─────────────────────────────────┤
//	maintainer: verify, erase; fetcher ─────┘
//
// Every master writes its own copy while it applies the log. The state machine numbers the records
// of each series, and each file lists the numbers that it covers. A master can therefore classify
// every record as present, gone from the whole cluster, or absent from its own copy. It fetches
// absent records from another master, and sends searches for them to that master in the meantime.
//
// [Archive.Record] never waits for the disk. If the writer is too far behind, it drops records,
// starting with succeeded tasks. A snapshot of the state waits for [Archive.Flush], so replaying
// the log restores any later records that a crash loses.
//
// Memory use does not grow with the number of records, because only a summary of each file stays in
// memory. A search reads the directories of the files that may have a match, then the Bloom filters
// of their blocks, and only then the records.
//
//	archive.go      the Archive type, and the methods that the node calls
//	batch.go        the records of one block
//	unread.go       tasks whose records the writer has yet to read
//	value.go        large values as records
//	index.go        block metadata, which lets a search skip a block
//	bloom.go        the Bloom filter of a block
//	file.go         the file format, and reading files
//	file_writer.go  writing a file
//	load.go         loading the files at startup
//	writer.go       the goroutine that writes batches
//	shrink.go       removing old files
//	ledger.go       tracking the records that are gone
//	search.go       queries; search_peers.go runs them on other masters
//	expiry.go       expired tasks
//	erased.go       deleted tasks
//	maintenance.go  verifying, rewriting and merging files
//	fetch.go        copying records from other masters; serve.go is the other side
//	backup.go       copying records to and from a backup store
package archive
