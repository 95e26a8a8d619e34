// Package events keeps what happened: the events of committed entries, in order, in
// memory and in segment files. It knows nothing of Raft. Its bytes for an entry are a
// function of the entry's events alone: they are the same on every master.
//
//	Append ─► chunk ─► chunk ─► chunk being filled      in memory: the newest 64 Ki events
//	             │        │
//	             └────────┴──► segment ─► segment       on disk: 256 MiB
//	                              ▲
//	Reader ───────────────────────┘ or from memory, at its own pace
//
// A goroutine that Append never waits for writes the segments, and each snapshot waits
// until they are synced. What a crash takes from them, the log brings again: Append passes over what
// the ring has. Where that cannot close a gap (the table came from another master, the
// disk failed, a file is damaged), the ring forgets everything before it, and fetches
// that from other masters. Meanwhile a reader gets a CompactedError: never a gap.
//
// A reader has no buffer: it fetches when it is ready for more, first from segments,
// then from memory. One that is too slow finds its place compacted; nothing waits for it.
//
//	event.go cursor.go   what an event says, a place between two
//	encode.go decode.go  a record: the events of one entry
//	filter.go            which events a reader wants
//	ring.go chunk.go     the ring, its memory
//	disk.go segment.go   the goroutine that writes, the files
//	load.go              what is there at the start
//	reader.go stream.go  reading on, from wherever that is
//	transfer.go fetch.go copies for other masters and for backups
//	erase.go             removing the texts of deleted tasks
package events
