// Package cli is the command tree of taskraft: flags, signals, wiring, output and exit codes.
//
// Each group of commands has a package, and each subcommand has a file. For example,
// taskcmd/retry.go implements `taskraft task retry`. All commands are built on package app, and share the
// packages taskarg, taskview, taskwait and runs. The tests in this package run whole command lines.
//
// Data goes to stdout, and messages go to stderr. Commands get their streams and environment from
// the caller, so tests can run the real command tree in their own process.
package cli
