// Package wal is an append-only log of Raft entries in segment files. One write and one fdatasync
// make a batch of any size durable.
//
//	wal/0000000000000007.wal   sealed: full and read-only
//	wal/0000000000000008.wal   the tail, which is appended to
//	wal/spare                  preallocated, to become the next tail
//	wal/begun                  the next tail, while its header is written
//	spool-log-5                a former segment, retained for reuse
//
// A segment is a header followed by frames. A frame holds a batch of entries or records a deletion.
// The log is the result of replaying the frames in order, so a deletion is as atomic as an append.
// Files that hold no live entries are reused.
//
//	segment  magic 8 · store id 16 · number 8 · first 8 · next 8 · size 8 · salt 4 · crc 4
//	frame    length 4 · kind 4 · tag 4 · crc 4 · payload, padded to 8 bytes
//	batch    first index 8 · count 4 · count × entry
//	entry    term 8 · appended at 8 · data length 4 · extensions length 4 · type 1 · extensions · data
//
// All numbers are little-endian. The tag combines the segment's random salt with the frame's
// offset, so the old contents of a reused file are never mistaken for a frame. Zeros are written
// ahead of small frames (see segment.fillAhead).
//
// # Torn writes and corruption
//
// An invalid frame ends the log only where a crash can have torn it: in the last segment, with no
// valid frame after it. Anywhere else it is corruption, and Open fails, because dropping
// acknowledged entries would break Raft's guarantees. Every segment but the last ends with a seal
// frame, so a missing last segment is detected too.
//
// A torn write looks the same as corruption of the very last frame. An empty frame, the end mark,
// is therefore written after the last batch when the log is closed or has been idle (see Log.Mark).
// By contrast, hashicorp/raft-wal ends its log at the first frame header that reads zero, and drops
// an invalid last batch. See docs/adr/0007-wal.md.
package wal
