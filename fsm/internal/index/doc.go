// Package index provides the containers from which the state machine builds its indexes. They hold
// ids instead of pointers, so that the garbage collector need not trace millions of tasks.
//
// No container is safe for concurrent use. However, a frozen copy, which is the copy-on-write
// snapshot that a Freeze method returns, can be encoded while the original changes.
package index
