// Package peerstest connects rosters over a network in memory, which works under testing/synctest.
// The test decides what each member answers.
package peerstest
