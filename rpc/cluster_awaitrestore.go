package rpc

import (
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/rpc/reason"
)

// rejectUntilRestored rejects a call while the master waits for a restore: a change would make the cluster
// unfit for it, and "not found" would be untrue of a task in the backup. Administration and lists work.
// The reason is one that clients of every version retry, so they continue after the restore.
func (s *Server) rejectUntilRestored(method string) error {
	if !s.node.AwaitsRestore() {
		return nil
	}
	service, name, _ := strings.Cut(strings.TrimPrefix(method, "/taskraft.v1."), "/")
	switch {
	case service == "", service == "ClusterService", service == "TokenService", service == "EventService", strings.HasPrefix(name, "List"):
		return nil // "": not of this API, such as the health check
	}
	return statusError(codes.Unavailable, reason.NoLeader,
		"the cluster accepts no work until a backup has been restored: run taskraft snapshot restore FILE, or restart the masters without --await-restore",
		map[string]string{"awaiting": "restore"})
}
