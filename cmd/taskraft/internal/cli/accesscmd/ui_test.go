package accesscmd

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

// A server that is not a master is recognized as such, and a master's rejection keeps its message.
func TestRequestLoginCode(t *testing.T) {
	for _, tt := range []struct {
		status     int
		body, says string
		code       int
	}{
		{http.StatusOK, `{"code": "abcd-efgh-jkmn"}`, "", exit.OK},
		{http.StatusForbidden, `{"reason": "NO_RIGHT", "detail": "ci may not watch all queues: taskraft token allow ci --may watch"}`, "ci may not watch all queues", exit.Conflict},
		{http.StatusUnauthorized, `{"reason": "TOKEN_REFUSED", "detail": "token ci expired"}`, "token ci expired", exit.NotTrusted},
		{http.StatusOK, `<html>`, "is not a master with a dashboard", exit.Error},
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodPost || r.URL.Path != "/ui/code" {
				t.Errorf("asked for %s %s", r.Method, r.URL.Path)
			}
			w.WriteHeader(tt.status)
			_, _ = w.Write([]byte(tt.body))
		}))
		code, err := requestLoginCode(t.Context(), new(app.App), strings.TrimPrefix(s.URL, "http://"), true)
		s.Close()
		if tt.code == exit.OK {
			if code != "abcd-efgh-jkmn" || err != nil {
				t.Errorf("got %q, %v", code, err)
			}
			continue
		}
		if err == nil || exit.Classify(err).Code != tt.code || !strings.Contains(err.Error(), tt.says) {
			t.Errorf("%s: got %v, want code %d", tt.body, err, tt.code)
		}
	}
}
