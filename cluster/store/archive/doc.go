// Package archive keeps the finished tasks that retention has removed from the table, in compressed files.
// It knows nothing of Raft.
//
//	Record ─► batch ─► batch ─► writer ─► file  file  file     one row of files for each fsm.Series
//	                                        ▲
//	Search ─────────────────────────────────┤
//	keeper: verify, erase; fetcher ─────────┘
//
// Every master writes its own copy while it applies the log. The state machine numbers the records of each
// series, and a file says which numbers it covers. A record is therefore either there, gone for the whole
// cluster, or known to be lacking. Then it is fetched from another master, and until then searched there.
//
// Record never waits for the disk. If the writer is too far behind, records are dropped, successes first.
// A snapshot of the table waits for Flush. What a crash loses after that, the log brings again.
//
// Memory does not grow with the number of records. It holds a summary of each file. A search reads the
// directories of the files that can have a match, then the Bloom filters of their blocks, and only then records.
//
//	archive.go  the state, and what the node calls
//	batch.go    the records of one block
//	unread.go   tasks that the writer has yet to read
//	value.go    large values as records
//	index.go    what is known about a block without reading it
//	bloom.go    its Bloom filter
//	file.go     the file format; reading
//	output.go   writing a file
//	load.go     finding the files at the start
//	writer.go   the goroutine that writes batches
//	shrink.go   removing old files
//	ledger.go   which records are gone
//	search.go   queries; search_peers.go: on other masters
//	expiry.go   expired tasks
//	erased.go   deleted tasks
//	tidy.go     verifying, rewriting and merging files
//	fetch.go    copying records from other masters; serve.go: for them
//	backup.go   copying records to and from a backup store
package archive
