package transport

import (
	"errors"
	"fmt"
)

// Errors of a Port's methods.
var (
	// ErrClosed means that the port was closed.
	ErrClosed = errors.New("the raft port is closed")
	// ErrIsolated means that the port is isolated. See Port.Isolate.
	ErrIsolated = errors.New("this node is isolated")
	// ErrNotAdopted means that this node has no identity yet, so it can dial only identify
	// connections.
	ErrNotAdopted = errors.New("this node belongs to no cluster yet")
	// ErrConnLost means that the connection was closed before the reply arrived. The peer may have
	// executed the call.
	ErrConnLost = errors.New("connection lost before the answer")
)

// Reason is the reason for which a handshake was rejected.
type Reason uint8

// The values of Reason. Their numbers are part of the wire format.
const (
	// WrongVersion means that the two sides use different handshake versions.
	WrongVersion Reason = iota + 1
	// NotAdopted means that the callee does not belong to a cluster yet.
	NotAdopted
	// WrongCluster means that the callee belongs to another cluster.
	WrongCluster
	// WrongServer means that a different server is listening at that address.
	WrongServer
	// Duplicate means that another live process uses the caller's server id.
	Duplicate
	// NotReady means that the callee's Raft is not running yet.
	NotReady
	// OtherUser means that the two processes belong to different users of the machine.
	OtherUser
)

func (r Reason) String() string {
	switch r {
	case WrongVersion:
		return "it speaks another handshake version"
	case NotAdopted:
		return "it belongs to no cluster yet"
	case WrongCluster:
		return "it belongs to another cluster"
	case WrongServer:
		return "another server answers there"
	case Duplicate:
		return "another live process uses this node's identity"
	case NotReady:
		return "its raft is not running yet"
	case OtherUser:
		return "it answers another user"
	}
	return fmt.Sprintf("reason %d", uint8(r))
}

// RefusedError reports a failed handshake: either the callee rejected the connection, or its reply
// came from an unexpected server. The ids are the callee's own, and are empty if it has none or
// uses another handshake version. With the reason OtherUser, ServerID holds an explanation instead.
type RefusedError struct {
	Kind      Kind
	Peer      Peer // the server that was dialled
	Reason    Reason
	ClusterID string
	ServerID  string
	Boot      string
}

func (e *RefusedError) Error() string {
	if e.Reason == OtherUser {
		return fmt.Sprintf("%s connection to %s refused: %s", e.Kind, e.Peer, e.ServerID)
	}
	return fmt.Sprintf("%s connection to %s refused: %s (cluster %q, server %q)",
		e.Kind, e.Peer, e.Reason, e.ClusterID, e.ServerID)
}

// RemoteError reports that the called method returned an error, or does not exist.
type RemoteError struct {
	Method  string
	Message string
	Unknown bool // the callee has no such method, or none for this caller
}

func (e *RemoteError) Error() string { return fmt.Sprintf("call %s: %s", e.Method, e.Message) }
