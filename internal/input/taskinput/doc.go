// Package taskinput reads tasks, and the other messages of the API, from hand-written JSON. Every
// entry point that accepts a task uses this package, so that all of them accept the same forms.
//
// Input that protobuf's JSON mapping accepts has its standard meaning. Beyond that, a value may
// have any unambiguous form: "5m" and "1d" for a duration, run for AFTER_RUN, 7 or true for a
// string, "3" for a number. A number that stands for a string keeps its digits. An ambiguous value
// is rejected, or accepted with a warning that shows both readings.
//
//	read.go      the entry points: protobuf's decoder first, then the lenient reader
//	json.go      splits JSON into its raw values
//	message.go   fields: unknown and duplicate ones, lists, maps, messages
//	scalar.go    strings, numbers, booleans, enums
//	time.go      durations and times
//	payload.go   the keys that set a task's payload: payload, text, json, argv, cmd
//	warnings.go  base64 that looks like plain text
package taskinput
