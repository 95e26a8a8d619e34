// Package replica adapts Raft for package leader. It appends entries, and confirms the term for
// linearizable reads.
package replica
