// Package spill stores parts of the replicated state on disk, so that a large backlog need not fit
// into memory.
//
// A piece is an immutable byte string. It consists of extents, which are byte ranges in segment
// files, and several pieces can share an extent (see [Join]). Segments are reference counted: a
// sealed segment is deleted once its last piece has been garbage collected, and the next start
// deletes any that remain. A snapshot keeps its segments alive with its own hard links (see
// [Links]). A [Sweep] frees the unused ranges of segments that are still referenced.
package spill
