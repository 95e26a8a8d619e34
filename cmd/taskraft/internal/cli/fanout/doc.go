// Package fanout makes the calls of a command that takes many ids or names. Calls that are in
// flight together share log entries and round trips. Their results are reported in the order of the
// arguments.
package fanout
