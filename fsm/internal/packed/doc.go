// Package packed is a compact store for the items of which there can be millions: tasks,
// idempotency keys and the chunks of blobs. It knows nothing about an item's type except what a
// Format tells it.
//
// An item has one of two forms:
//   - A record is an ordinary Go value. An item has this form if it has changed recently.
//   - A packed item is encoded as bytes in a block, together with other items. The store finds it
//     by an 8-byte location.
//
// A packed item has two parts: its payload, and a head that holds all of its other fields.
//
// A block is either in memory or on disk. This package does no I/O itself. It passes a block's
// bytes to a function in its Config, which writes them to disk and returns an io.ReaderAt for them.
// That reader is called an extent.
//
// The form of an item affects no decision, hash or self-contained snapshot. Masters therefore need
// not agree on it.
//
// The following sections describe how package fsm keeps its tasks in this store.
//
// # Freeing space
//
// A block is freed with its last task. If more than 64 blocks are half empty, the tasks of the
// oldest are repacked. Each snapshot moves the blocks out of files that are three quarters empty.
// So a few long-lived tasks do not keep the space of many.
//
// When a task on disk changes, its new block shares a payload of at least 512 bytes with the old
// one. The range is first read back and compared, so a replaced or damaged payload is never shared.
// A task that is a record while a snapshot is taken gets a new copy, so that a long attempt keeps no
// old file.
//
// # Indexes
//
// Indexes stay in memory. Ready order and due times are sorted arrays of ids. Idempotency keys and
// unique keys are indexed by 31 bits of their hash, and a match is confirmed by reading the head, so
// results are exact.
//
// Labels have an index for each range of 4,096 ids, which is built once and dropped with the range's
// last task. It has 19 bits of a label's hash, and groups the tasks that have the same label. A
// search confirms one task of each group. So a task leaves without touching the index, and a search
// reads one head for each range that has a match.
//
// A restart rebuilds the indexes from the heads, which a second core reads and decodes, or loads
// them from the index cache (fsm/snapshot_indexes.go). The cache covers idempotency keys and the
// packed tasks without rare fields, and stores the seeds of its hashes. Sets and lists are copied on
// write, so freezing them takes constant time for each queue. The hash index of the keys changes at
// random places, and a copy would double its memory. So it is written shard by shard under the read
// lock, and a restart reads the keys that were removed meanwhile. A restart does not verify the
// heads that it skips. As with payloads, the scrubber or the first read finds their damage.
//
// # Delayed and finished tasks
//
// A delayed task becomes ready by a mark in its row, and stays in its block. The row also names its
// options, so the task is not even read, unless it has run before, has a payload of 4 KiB or more,
// or has a field such as an expiry, a concurrency key, a unique key or a batch.
//
// A finished task is encoded once, and retention removes it without reading it. Its block keeps a
// summary of 16 bytes in memory: the task's hash and size, and numbers for its options and its last
// worker. That is all that the indexes, the state hash and the events need. Summaries share the
// memory limit of finished blocks. Retention reads the head of a task without one: a dead letter, a
// task of 4 KiB or more, one with a field such as a batch, a unique key or steps, and one that was
// packed before the last restart. The archive gets a reference to the task's block under the state's
// lock, so a reader finds a task in the state or in the archive.
//
// # Tasks that stay records
//
// Running tasks are about to change. Finished tasks wait five seconds if they all fit into memory,
// because a busy queue's retention removes them sooner. Broadcasts share one payload with their
// targets.
//
// Long tasks have more than 64 steps, waits and parents, each of which can read or change the task.
// They get a block each, once they have not changed for five seconds or exceed their own limit.
// Large tasks that were decoded for a read are cached for as long. Long tasks stay records in a
// replay below level 6.
package packed
