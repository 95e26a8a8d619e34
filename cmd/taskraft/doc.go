// Command taskraft contains all of Taskraft in one binary: the master, a worker that runs programs,
// the client, a local cluster and a load generator.
//
// This package only wires the parts together and contains no task logic. The commands are in
// internal/cli. Package internal/settings resolves flags, environment variables and the
// configuration file, internal/show implements the output formats, and lab/loadgen implements
// `taskraft bench`.
package main
