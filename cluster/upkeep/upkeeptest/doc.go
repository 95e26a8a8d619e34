// Package upkeeptest provides the dependencies that the upkeep subsystems need in tests: a data
// directory, a log, a state machine and peers. It must be used under testing/synctest.
//
// The masters of a test are each other's peers, but replicate nothing, because each is the only
// voter of its own Raft. A test therefore controls exactly which master has which entries.
package upkeeptest
