package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TestTokenAfterPowerCut kills all masters, and restarts one long before the others. That master's
// state does not contain the token yet. It must respond with "unavailable" instead of rejecting the
// token, so that a worker survives the outage.
func TestTokenAfterPowerCut(t *testing.T) {
	t.Parallel()
	c, key := newLockedCluster(t)
	token := newToken(t, c, key, "app", "work")
	w := startWorker(t, c, "w1", c.Addrs(), "--queue", "jobs", "--slots", "4", "--token-file", token)
	load := startLoadWithClient(t, clientWithKey(t, c.Addrs(), key), "jobs", 25*time.Millisecond)
	tally := localcluster.NewTally()
	awaitProgress(t, c, tally)
	for _, m := range c.Masters() {
		must(t, m.Kill())
	}
	first := c.Masters()[0]
	must(t, first.Start())

	creds, err := trust.FromTokenFile(token, "")
	must(t, err)
	conn, err := grpc.NewClient(first.GRPC, grpc.WithTransportCredentials(credentials.NewTLS(creds.Client(trust.GRPC))))
	must(t, err)
	defer conn.Close()
	for range 10 { // takes three seconds, during which the worker also calls this master
		_, err := taskraftv1.NewClusterServiceClient(conn).GetStatus(withTimeout(t, time.Minute), &taskraftv1.GetStatusRequest{}, grpc.WaitForReady(true))
		if status.Code(err) != codes.Unavailable {
			t.Fatalf("a master that cannot know the token answers %v", err)
		}
	}
	web := http.Client{Transport: &http.Transport{TLSClientConfig: creds.Client(trust.HTTP), DisableKeepAlives: true}}
	for path, want := range map[string]int{"/v1/cluster/status": 503, "/ui/": 503, "/readyz": 503, "/livez": 200} {
		resp, err := web.Get("https://" + first.HTTP + path)
		must(t, err)
		must(t, resp.Body.Close())
		if leaderless := resp.Header.Get("Taskraft-Leaderless") != ""; resp.StatusCode != want || leaderless != (path == "/livez") {
			t.Errorf("%s: %s with %v, want %d", path, resp.Status, resp.Header, want)
		}
	}

	must(t, c.Start())
	awaitProgress(t, c, tally)
	load.finish(t)
	if !w.Running() {
		t.Errorf("the worker has exited: %s", w.Exit())
	}
}

// TestStaleReadAtFollowerFindsAcknowledgedTask checks that a stale read at a follower finds a task
// that was just acknowledged, even immediately after the follower has restarted.
func TestStaleReadAtFollowerFindsAcknowledgedTask(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	followers, err := c.Followers(withTimeout(t, time.Minute))
	must(t, err)
	m := followers[0]
	for i := range 10 {
		restart := i%5 == 4
		if restart {
			must(t, m.Kill())
		}
		r, err := cl.Submit(withTimeout(t, time.Minute), client.Task{Kind: "nobody-runs-this"})
		must(t, err)
		if restart {
			must(t, m.Start())
		}
		var a *jsonResponse
		err = localcluster.Poll(withTimeout(t, time.Minute), time.Millisecond, m.Name+" answers", func() bool {
			a, _ = doHTTP(t.Context(), http.MethodGet, fmt.Sprintf("http://%s/v1/tasks/%d?consistency=STALE", m.HTTP, r.ID), "")
			return a != nil && a.status != http.StatusServiceUnavailable
		})
		if err == nil && a.status != http.StatusOK {
			err = errors.New(a.stringField("detail"))
		}
		must(t, err)
	}
	mustHTTP(t, http.StatusNotFound, http.MethodGet, "http://"+m.HTTP+"/v1/tasks/999?consistency=STALE", "")
}

// TestCommandsWithAFrozenMaster checks that the commands that an operator uses after losing a
// machine return in time, whether a follower or the leader is frozen.
func TestCommandsWithAFrozenMaster(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	for _, role := range []string{"follower", "leader"} {
		m, err := c.Leader(withTimeout(t, time.Minute))
		must(t, err)
		if role == "follower" {
			followers, err := c.Followers(withTimeout(t, time.Minute))
			must(t, err)
			m = followers[0]
		}
		must(t, m.Process().Freeze())
		var wg sync.WaitGroup
		for _, line := range []string{"cluster members", "cluster health", "cluster status", "cluster digest", "cluster finalize", "worker list"} {
			wg.Go(func() {
				start := time.Now()
				args := append(strings.Fields(line), "--masters", strings.Join(c.Addrs(), ","))
				out, err := exec.CommandContext(withTimeout(t, time.Minute), binary, args...).CombinedOutput()
				t.Logf("%s, frozen %s: %v after %v", line, role, err, time.Since(start).Round(time.Millisecond))
				// Some commands report the frozen master with a nonzero exit status, but none may
				// reach its timeout of 30 s.
				if time.Since(start) > 25*time.Second || (line == "cluster members" && err != nil) {
					t.Errorf("%s with a frozen %s: %v\n%s", line, role, err, out)
				}
			})
		}
		wg.Wait()
		must(t, m.Process().Thaw())
		must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), m))
	}
}
