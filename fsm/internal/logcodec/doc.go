// Package logcodec encodes and decodes the entries of the Raft log, and knows which feature level has added each field.
//
// It rejects anything that this version does not know, in entries and in snapshot records, because a master that
// understood only a part of a command would diverge from the others. It therefore also defines the enums of commands.
package logcodec
