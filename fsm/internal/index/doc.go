// Package index has the containers from which the state machine builds its indexes. They hold ids instead of
// pointers, so that millions of tasks cost the garbage collector nothing. None is safe for concurrent use, but
// a frozen copy can be encoded while its original changes.
package index
