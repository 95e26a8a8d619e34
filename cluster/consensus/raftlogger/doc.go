// Package raftlogger forwards the log messages of hashicorp/raft to log/slog, and rate-limits
// repeated messages.
package raftlogger
