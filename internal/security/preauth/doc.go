// Package preauth bounds the memory and the connections that a master holds for unauthenticated
// clients.
//
// A master with a cluster key has one Budget for all its ports. A connection has a Claim on the
// budget from the moment it is accepted until it authenticates or closes. A claim is never
// rejected. When the budget is full, older claims are evicted instead, so a new client always gets
// its chance to authenticate.
//
// The sizes of claims are estimates. They are valid because every protocol tightly limits the input
// that it accepts without a credential. A test in server/frontend compares the estimates with the
// heap.
//
//	budget.go  claims, and the order of eviction
//	conn.go    the claim of a connection
package preauth
