package cli

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/testing/testport"
)

// If no master responds, a command reports once on stderr what it is waiting for. It fails early if
// the address cannot belong to a master. Stdout stays empty.
func TestWaitingForAMaster(t *testing.T) {
	web := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(web.Close)
	for _, tt := range []struct {
		name, addr, timeout, why, end string
	}{
		{"refused", testport.Address(t), "3s", "connection refused", "deadline exceeded"},
		{"HTTP", web.Listener.Addr().String(), "1h", "answers HTTP, not gRPC", "none of the addresses belongs to a master"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			r := run(t, "queue", "list", "--masters", tt.addr, "--call-timeout", tt.timeout)
			// On a busy machine, the notice can be printed before the reason is known. The error
			// always includes the reason.
			waits := "taskraft: waiting for a master, up to " + tt.timeout + " for each call (--call-timeout): " + tt.addr + " "
			r.wantCode(t, exit.NoLeader, waits, tt.end+" ("+tt.addr+" "+tt.why)
			if n := strings.Count(r.errOut, "waiting for"); n != 1 || r.out != "" {
				t.Errorf("said %d times that it waits, want once; stdout %q, want none; stderr:\n%s", n, r.out, r.errOut)
			}
		})
	}
}
