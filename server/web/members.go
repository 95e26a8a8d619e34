package web

import (
	"net/http"
	"strings"

	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/server/web/api"
)

// announceMembers adds headers with the cluster's id and members to the responses of the API and of
// /livez. The SDKs learn from them where to fail over. A caller that has not authenticated does not
// get these headers. /livez also names the leader, as the API's responses do, so that an SDK can
// learn from a follower that a silent leader has been replaced.
func announceMembers(cfg Config, next http.Handler) http.Handler {
	if cfg.Members == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		forSDK := r.URL.Path == "/livez" || strings.HasPrefix(r.URL.Path, "/v1/")
		if forSDK && auth.FromContext(r.Context()) != nil {
			if members := cfg.Members(); members != "" {
				w.Header().Set("Taskraft-Cluster", cfg.Node.ClusterID())
				w.Header().Set("Taskraft-Members", members)
			}
			if r.URL.Path == "/livez" {
				leader, _ := cfg.Node.Leader()
				api.SetLeaderHeader(w, r, leader)
			}
		}
		next.ServeHTTP(w, r)
	})
}
