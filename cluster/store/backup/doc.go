// Package backup defines the backup file, which holds a snapshot of the replicated state and a
// description of its origin.
//
//	magic    8 bytes "taskback", 2 bytes version, big-endian
//	head     4 bytes length, JSON of Info
//	state    the canonical snapshot (package fsm), zstd
//	trailer  SHA-256 of everything before it
//
// An encrypted file wraps such a backup:
//
//	magic    8 bytes "taskback", 2 bytes version 2
//	key      4 bytes length, the id of the key
//	backup   ciphertext (package keyring), with the two fields above as associated data
//
// A backup is verified in full before any of it is used.
package backup
