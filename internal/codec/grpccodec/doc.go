// Package grpccodec is the gRPC codec of Taskraft's own servers and connections. It is compatible
// with gRPC's protobuf codec, but uses buffers that fit the message, and has a generated fast path
// for messages that carry many tasks. The fast path takes a third to a half of the time, and a
// quarter of the allocations.
//
// gRPC's default pool has no buffer size between 32 KiB and 1 MiB, and clears each buffer before
// use. A call with 500 tasks takes 140 KB, and passes through four buffers between client and
// worker, so clearing them would cost 2 % of all CPU time. Without a custom codec, the pool can be
// replaced only for the whole process.
//
// The codec is passed as an option to servers and connections. It is never registered globally,
// because programs that link an SDK have gRPC connections of their own.
package grpccodec
