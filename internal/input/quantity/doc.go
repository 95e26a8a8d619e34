// Package quantity parses durations, sizes, rates, times and booleans as users type them, or as
// other programs print them.
//
// Each function accepts every unambiguous form. It rejects ambiguous input, such as 10M or a time
// without a zone, with a [*ParseError] that names the problem and the expected form. The command
// line, the configuration file, environment variables and API queries all use this package, so that
// they accept the same syntax.
//
//	duration.go  90m, 1d 12h, 2 weeks
//	size.go      64KiB, 1.5 GiB, 10mb
//	amount.go    2, 64GiB
//	rate.go      100/s, 10/min, 5 per minute
//	time.go      RFC 3339, the output of date, and relative times
//	bool.go      true, no, on, 0
//	weights.go   which of many weights to display
//	format.go    formatting sizes and durations for the command line and the dashboard
package quantity
