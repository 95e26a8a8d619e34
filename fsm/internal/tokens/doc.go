// Package tokens holds the cluster's tokens, identity providers and tombstones of removed tokens, with their hashes and
// their snapshot records. The commands that change them are in package fsm.
package tokens
