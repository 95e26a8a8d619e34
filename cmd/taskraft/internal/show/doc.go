// Package show prints data on stdout in the format that -o selects: table and wide for humans, and
// json, jsonl, yaml and name for programs. The structured formats use the API's field names, in
// snake_case.
//
//	printer.go   formats, and single objects
//	list.go      lists, which are streamed if the format allows it
//	table.go     columns, widths and colours
//	fit.go       choosing the columns that fit into a terminal
//	yaml.go      YAML output in which strings stay strings
//	screen.go    a writer that keeps untrusted text from controlling the terminal
//	control.go   the filter for control characters and escape sequences
package show
