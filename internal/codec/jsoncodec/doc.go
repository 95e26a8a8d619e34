// Package jsoncodec writes and reads the API's most frequent messages as JSON, with code that
// devtools/gen generates. protojson visits every field by reflection, which for small tasks costs
// the leader more than its state machine does.
//
// The codec handles only the common forms that programs write. For anything else, including all
// invalid input, it returns false and the caller falls back to protojson. Whenever it returns true,
// its result equals that of protojson with UseProtoNames. Tests compare the two on random messages
// and on fuzzed text.
package jsoncodec
