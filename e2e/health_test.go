package e2e

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// TestHealth checks the output and exit code of taskraft cluster health while two masters are
// killed and restarted, one at a time.
func TestHealth(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	awaitHealth := func(code int, want string) {
		t.Helper()
		var out []byte
		var got int
		err := localcluster.Poll(withTimeout(t, time.Minute), 100*time.Millisecond, "health is as it should be", func() bool {
			cmd := exec.CommandContext(withTimeout(t, time.Minute), binary, "cluster", "health", "--masters", strings.Join(c.Addrs(), ","))
			out, _ = cmd.CombinedOutput()
			got = cmd.ProcessState.ExitCode()
			return got == code && strings.Contains(string(out), want)
		})
		if err != nil {
			t.Fatalf("%v: exit code %d, want %d and %q in:\n%s", err, got, code, want, out)
		}
	}
	awaitHealth(0, "healthy: 3 masters")
	followers, err := c.Followers(withTimeout(t, time.Minute))
	must(t, err)
	dead := followers[0]
	must(t, dead.Kill())
	awaitHealth(1, "problem  quorum: "+dead.Name+" does not answer the leader: the cluster cannot survive another failure")
	must(t, followers[1].Kill())
	awaitHealth(7, "problem  quorum: there is no leader: 1 of 3 masters respond")
	must(t, dead.Start())
	awaitHealth(1, followers[1].Name)
	must(t, followers[1].Start())
	awaitHealth(0, "healthy: 3 masters")
}
