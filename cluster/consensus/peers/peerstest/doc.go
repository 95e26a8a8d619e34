// Package peerstest connects rosters over an in-memory network, which works under testing/synctest.
// The test controls each member's responses.
package peerstest
