package rpc

import (
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/rpc/reason"
)

// rejectUntilRestored rejects a call while the master is waiting for a restore. A mutation would
// make the cluster ineligible for the restore, and "not found" would be wrong for a task in the
// backup. Administrative calls and lists are allowed.
//
// The rejection has the reason NO_LEADER. Clients of every version retry such a call, so they
// continue after the restore.
func (s *Server) rejectUntilRestored(method string) error {
	if !s.node.AwaitsRestore() {
		return nil
	}
	service, name, _ := strings.Cut(strings.TrimPrefix(method, "/taskraft.v1."), "/")
	switch {
	case service == "", service == "ClusterService", service == "TokenService", service == "EventService", strings.HasPrefix(name, "List"):
		// The service name is empty for a method outside taskraft.v1, such as the health check.
		return nil
	}
	return statusError(codes.Unavailable, reason.NoLeader,
		"the cluster accepts no work until a backup has been restored: run taskraft snapshot restore FILE, or restart the masters without --await-restore",
		map[string]string{"awaiting": "restore"})
}
