package web_test

import (
	"net/http"
	"testing"
)

func TestDebugPathsRequireTheAdminRole(t *testing.T) {
	k := startKeyedCluster(t, 1)
	operator := k.createToken("operator", "operate")
	admin := k.createToken("admin", "admin")
	for _, tt := range []struct {
		token, method, path string
		want                int
	}{
		{"", "GET", "/debug/pprof/heap", http.StatusUnauthorized},
		{operator, "GET", "/debug/pprof/heap", http.StatusForbidden},
		{operator, "GET", "/debug/log", http.StatusForbidden},
		{operator, "GET", "/%64ebug/pprof/heap", http.StatusForbidden},
		{admin, "GET", "/debug/pprof/heap", http.StatusOK},
		{admin, "GET", "/debug/pprof/goroutine?debug=1", http.StatusOK},
		{admin, "GET", "/debug/pprof/profile?seconds=0", http.StatusBadRequest},
		{admin, "GET", "/debug/pprof/cmdline", http.StatusNotFound},
		{admin, "POST", "/debug/pprof/heap", http.StatusMethodNotAllowed},
	} {
		resp := k.openRequest(k.anonClient, k.masters[0], tt.token, tt.method, tt.path, "")
		resp.Body.Close()
		if resp.StatusCode != tt.want {
			t.Errorf("%s %s as admin=%v: status %d, want %d", tt.method, tt.path, tt.token == admin, resp.StatusCode, tt.want)
		}
	}
}
