// Package protofast writes and reads protobuf messages field by field. It is the runtime of the
// codecs that devtools/gen generates for the few messages that dominate under load. It takes a
// third of the time of protobuf's own encoder, and allocates less than half as often as its
// decoder.
//
// Other generators of fast code exist, but they do not check that strings are UTF-8, and a log
// entry with an invalid string would stop every master.
//
// A codec handles the common fields of a message, and falls back to protobuf for a message with
// other fields. Tests compare the two byte for byte. The wire format is described at
// https://protobuf.dev/programming-guides/encoding.
package protofast
