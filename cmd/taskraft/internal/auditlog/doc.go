// Package auditlog appends JSON lines to a file that external tools rotate, ship and delete.
//
//	l, err := auditlog.Open(path, log)
//	slog.New(slog.NewJSONHandler(l, nil)).Info("call refused", …)
//
// Callers never wait for the disk. One goroutine writes the lines, and if it falls behind, excess
// lines are dropped and counted. The file is reopened for each write, so it can be renamed,
// truncated or removed at any time without signalling the process. If the disk is full, the
// buffered lines are written as soon as there is space again.
package auditlog
