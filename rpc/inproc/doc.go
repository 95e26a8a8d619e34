// Package inproc provides a gRPC connection to a server in the same process. A call is a function
// call. It copies messages and runs interceptors like a real call, but has no encoding, transport
// goroutines or socket.
//
// Register services with a Conn as with a grpc.Server, and pass the Conn to the generated clients.
// The server's handlers get the client's context, so its deadline, its cancellation and its peer
// (peer.NewContext) reach them. Headers, trailers and call options have no effect. Conn.Serve runs
// a stream for a caller that has its own transport.
package inproc
