// Package logcodec encodes and decodes the entries of the Raft log, and knows which feature level
// added each field.
//
// It rejects any field or value that this version does not know, in entries and in snapshot
// records, because a master that understood only part of a command would diverge from the others.
// For that check it also defines the enums that commands use.
package logcodec
