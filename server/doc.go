// Package server assembles a master: it binds the client ports, starts the Raft node, serves gRPC,
// and shuts everything down in order. It also closes the client ports while the node has isolated
// itself from the cluster because a disk write hangs.
//
//	listeners, err := server.Listen(ctx, server.Addrs{GRPC: "127.0.0.1:7400"})
//	s, err := server.Start(ctx, cfg, listeners)
//	…
//	err = s.Stop()
//
// Both `taskraft master` and package tasktest use it. HTTP and the Faktory protocol are in package
// frontend, so that a test which imports tasktest does not link them. Flags, signals and exit
// statuses stay with the caller.
package server
