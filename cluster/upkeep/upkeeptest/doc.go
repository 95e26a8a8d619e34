// Package upkeeptest provides what the Config of a subsystem asks for: a data directory, a log, a table
// and peers. It must be used under testing/synctest.
//
// The masters of a test are each other's peers, but replicate nothing: each is the only voter of its own
// Raft. So a test decides exactly which master has which entries.
package upkeeptest
