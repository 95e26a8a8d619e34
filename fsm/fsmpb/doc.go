// Package fsmpb defines the protobuf messages of the replicated log and of snapshots.
package fsmpb
