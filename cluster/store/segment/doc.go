// Package segment defines the file format that the event log, the archive and stored output share.
// A segment is append-only. It consists of a header followed by blocks:
//
//	header  magic, version, length of the owner, owner, first position, CRC32C of these
//	block   CRC32C of what follows, length of the body, count, from, to, body
//
// Numbers are big-endian. Each kind of segment has its own [Format], and gives its own meaning to
// the positions, the count and the body. Reading a block that is truncated or fails its checksum
// returns [ErrDamaged].
package segment
