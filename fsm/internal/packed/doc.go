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
package packed
