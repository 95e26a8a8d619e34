// Package preauth bounds the memory and the connections that a master holds for clients that have
// not authenticated.
//
// A master with a cluster key has one Budget for all its ports. A connection has a Claim on the
// budget from the moment it is accepted until it authenticates or closes. A claim is never rejected.
// When the budget is full, older claims are evicted instead, so a new client always gets its chance
// to authenticate.
//
// The sizes of claims are estimates. They hold because every protocol has tight limits on input that
// needs no credential. server/frontend has the test that compares the estimates with the heap.
//
//	budget.go  claims, and the order of eviction
//	conn.go    the claim of a connection
package preauth
