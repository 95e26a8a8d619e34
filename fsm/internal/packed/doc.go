// Package packed stores the items of which there can be millions: tasks, idempotency keys and the chunks of blobs. It
// knows nothing about them except their Format.
//
// An item has one of two forms:
//
//	record  a Go value, while the item has changed recently
//	packed  bytes in a block, and a location of 8 bytes that points to them
//
// A packed item consists of a head, which has its fields, and a payload. A block is in memory or on disk. Its bytes on
// disk are an extent, which is an io.ReaderAt from the Config, so this package does no I/O itself.
//
// The form of an item affects no decision, hash or whole snapshot. Masters therefore need not agree on it.
package packed
