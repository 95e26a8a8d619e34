// Package rpc implements the gRPC API of a master. Each handler validates its request, makes one
// call into package cluster and converts the result to a response. All decisions about tasks are
// made by the state machine.
//
// Files are named by subject. The auth files authenticate and authorize every call, and
// auth_policy.go lists the permission that each method requires. The spec files convert a TaskSpec
// from its API form to its log form, and convert.go converts records back. status.go is the one
// place where errors and outcomes become gRPC statuses.
//
// The leader serves mutations, linearizable reads and worker streams. Any other master responds
// with NOT_LEADER and the leader's addresses, and the SDKs follow that redirect. Package rpc/reason
// lists the reason codes of all errors.
package rpc
