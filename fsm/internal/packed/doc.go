// Package packed stores the items of which there can be millions: tasks, idempotency keys and the
// chunks of blobs. It knows nothing about them except their Format.
//
// An item has one of two forms:
//
//	record  a Go value, while the item has changed recently
//	packed  bytes in a block, and a location of 8 bytes that points to them
//
// A packed item consists of a head, which holds its encoded fields, and a payload. A block is
// either in memory or on disk. A block on disk is read through an extent, which is an io.ReaderAt
// that the Config provides, so this package does no I/O itself.
//
// The form of an item affects no decision, hash or self-contained snapshot. Masters therefore need
// not agree on it.
package packed
