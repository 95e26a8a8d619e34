// Package events is the event log. It stores the events of committed entries, in order, in memory
// and in segment files. It does not depend on Raft. The encoded bytes for an entry depend only on
// the entry's events, so they are the same on every master.
//
//	Append ─► chunk ─► chunk ─► chunk being filled      in memory: the newest 64 Ki events
//	             │        │
//	             └────────┴──► segment ─► segment       on disk: 256 MiB
//	                              ▲
//	Reader ───────────────────────┘ or from memory, at its own pace
//
// A background goroutine writes the segments. Append never waits for it, but each snapshot waits
// until the segments are synced. Replaying the log therefore restores the events that a crash
// loses, and Append skips the entries that the ring already has. The log cannot close a gap if the
// state came from another master, the disk failed or a file is corrupt. The ring then discards
// everything before the gap, and fetches it from other masters. Until that is done, a reader gets a
// CompactedError. It never sees a gap.
//
// A reader has no queue of its own. It pulls events when it is ready for more, first from segments
// and then from memory. Nothing waits for a slow reader, which eventually finds its position
// compacted.
//
//	event.go cursor.go   an event, and a position between two events
//	encode.go decode.go  a record: the events of one entry
//	filter.go            selecting events
//	ring.go chunk.go     the ring and its memory
//	disk.go segment.go   the writing goroutine and its files
//	load.go              loading the segments at startup
//	reader.go stream.go  reading from memory or disk
//	transfer.go fetch.go copies for other masters and for backups
//	erase.go             removing the texts of deleted tasks
package events
