// Command gen is the protoc plugin that derives Taskraft's own files from the .proto files.
// scripts/generate.sh runs it, and `make lint` fails if a committed file differs from its output.
//
// The codec files write the fast paths for protobuf in packages logcodec and grpccodec, and json.go
// writes the fast path for JSON in package jsoncodec. The options files write the limits and
// conversions of task options, their types in the Python and TypeScript SDKs, and the table in
// docs/reference/task-options.md. levels.go lists the feature level of each field of the log.
// records.go writes the TypeScript SDK's record types. The coverage files write
// docs/reference/coverage.md.
//
// The plugin runs in the root of the repository, where it reads the files that are only partly
// generated. It imports none of the product's packages, so it still builds while generated code is
// out of date.
package main
