// Package tunnel carries a connection to any master through the one address that a client can reach.
//
//	client ── WebSocket ──► proxy ──► any master ── TCP ──► the master that the client wants
//	client ── gRPC stream ─────────►
//
// The client speaks its usual protocol inside, including TLS. A proxy and the relaying master therefore see no
// credential, and calls, streams and errors are the same as on a direct connection.
// The target master tells the relay when the client has authenticated, which takes the tunnel out of
// the relay's budget for unauthenticated clients.
//
//	tunnel.go     opening a tunnel, and copying its bytes
//	grpc.go       through a master's gRPC port
//	websocket.go  through a master's HTTP port, or a proxy in front of it
package tunnel
