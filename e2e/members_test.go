package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TestMembersChangeUnderLoad changes a cluster's membership while tasks are submitted and
// completed. It adds a master, transfers leadership, removes a follower, replaces a master that has
// lost its disk, and removes the leader. No acknowledged task may be lost or completed twice, and
// all masters must end with the same state.
func TestMembersChangeUnderLoad(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	initialAddrs := c.Addrs()
	for i := range 2 {
		startWorker(t, c, fmt.Sprintf("w%d", i+1), initialAddrs, "--queue", "load", "--slots", "4")
	}
	l := startLoad(t, initialAddrs, "load", 10*time.Millisecond)
	tally := localcluster.NewTally()
	awaitProgress(t, c, tally)

	fourth, err := c.Join("n4")
	must(t, err)
	mustRunCLI(t, c, "cluster", "add", "n4="+fourth.Raft)
	awaitVoters(t, c, "n1", "n2", "n3", "n4")
	awaitProgress(t, c, tally)
	checkSameHash(t, c, 4)

	t.Log(mustRunCLI(t, c, "cluster", "transfer", "n4"))
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	awaitProgress(t, c, tally)
	must(t, leader.Kill()) // the leader dies while the cluster has four members
	_, err = c.NextLeader(withTimeout(t, time.Minute), leader)
	must(t, err)
	must(t, leader.Start())
	must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), leader))

	followers, err := c.Followers(withTimeout(t, time.Minute))
	must(t, err)
	removeMaster(t, c, followers[0])
	awaitProgress(t, c, tally)
	leader, err = c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	remaining := c.Masters()
	for _, m := range remaining {
		must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), m))
	}

	followers, err = c.Followers(withTimeout(t, time.Minute))
	must(t, err)
	wiped := followers[0]
	must(t, wiped.Kill())
	must(t, wiped.Wipe())
	must(t, wiped.Start())
	mustRunCLI(t, c, "cluster", "add", wiped.Name+"="+wiped.Raft, "--replace")
	awaitProgress(t, c, tally)

	removeMaster(t, c, leader)
	awaitProgress(t, c, tally)
	l.finish(t)
	l.checkResults(t, c, tally, nil)
	must(t, c.StopWorkers())
	_, _, err = c.Digest(withTimeout(t, time.Minute))
	must(t, err)
}

// removeMaster removes a master with the CLI, and waits for its process to exit with status 13.
func removeMaster(t *testing.T, c *localcluster.Cluster, m *localcluster.Master) {
	t.Helper()
	t.Log(mustRunCLI(t, c, "cluster", "remove", m.Name))
	if err := m.Process().Wait(withTimeout(t, time.Minute)); err == nil || !strings.Contains(err.Error(), "exit status 13") {
		t.Errorf("%s was removed and ended with %v, want exit status 13", m.Name, err)
	}
	must(t, c.Forget(m))
}

// mustRunCLI runs a taskraft command against the cluster, and returns its combined output. It fails
// the test if the command fails.
func mustRunCLI(t *testing.T, c *localcluster.Cluster, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(withTimeout(t, time.Minute), binary, append(args, "--masters", strings.Join(c.Addrs(), ","))...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("taskraft %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return withoutWaitNotice(string(out))
}

// awaitVoters waits until the members are exactly the masters in want, and all of them are voters.
// want must be sorted.
func awaitVoters(t *testing.T, c *localcluster.Cluster, want ...string) {
	t.Helper()
	client := newClient(t, c.Addrs())
	ctx := withTimeout(t, time.Minute)
	must(t, localcluster.Poll(ctx, 50*time.Millisecond, fmt.Sprintf("the voters are %v", want), func() bool {
		members, err := client.Members(ctx)
		var got []string
		for _, m := range members {
			if !m.GetVoter() {
				return false
			}
			got = append(got, m.GetName())
		}
		slices.Sort(got)
		return err == nil && slices.Equal(got, want)
	}))
}

// TestUnsafeMembershipChangesAreRejected starts masters that must not be able to join. Each must
// exit promptly with the expected status and reason, and the membership must not change. A removal
// that would cost the cluster its quorum must be rejected too.
func TestUnsafeMembershipChangesAreRejected(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	live := c.Masters()[1]
	ports, err := localcluster.FreePorts(4)
	must(t, err)
	addr := func(i int) string { return fmt.Sprintf("127.0.0.1:%d", ports[i]) }
	tests := []struct {
		name string
		args []string
		code int
		want string
	}{
		{"name of a live member", []string{"--name", "n2", "--join", c.Addrs()[0], "--raft-addr", addr(0)}, 13, "n2 is n2@" + live.Raft},
		{"rejoin while it lives", []string{"--name", "n2", "--join", c.Addrs()[0], "--raft-addr", addr(0), "--rejoin"}, 13, "is alive at " + live.Raft},
		{"cannot be dialled back", []string{"--name", "n4", "--join", c.Addrs()[0], "--raft-addr", addr(0), "--advertise-raft", addr(3)}, 13, "cannot reach the master"},
		{"by a follower, name taken", []string{"--name", "n3", "--join", c.Addrs()[2], "--raft-addr", addr(0)}, 13, "n3 is n3@"},
		{"both ways at once", []string{"--name", "n4", "--join", c.Addrs()[0], "--peers", "n4=" + addr(0), "--raft-addr", addr(0)}, 2, "choose one of --join and --peers"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			args := append([]string{"master", "--data-dir", t.TempDir(), "--grpc-addr", addr(1), "--http-addr", addr(2)}, tt.args...)
			cmd := exec.CommandContext(withTimeout(t, 30*time.Second), binary, args...)
			out, _ := cmd.CombinedOutput()
			if code := cmd.ProcessState.ExitCode(); code != tt.code || !strings.Contains(string(out), tt.want) {
				t.Errorf("exit code %d, want %d and %q in:\n%s", code, tt.code, tt.want, out)
			}
		})
	}
	awaitVoters(t, c, "n1", "n2", "n3")
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	down := c.Masters()[0]
	if leader == down {
		down = live
	}
	must(t, down.Kill())
	for _, m := range c.Masters() {
		if m == down || m == leader {
			continue
		}
		out, err := exec.CommandContext(withTimeout(t, time.Minute), binary, "cluster", "remove", m.Name, "--masters", strings.Join(c.Addrs(), ",")).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "lose its quorum") {
			t.Errorf("the last follower that answers was removed: %v\n%s", err, out)
		}
	}
	if s := awaitStatus(t, leader); !s.GetServing() {
		t.Error("the leader does not serve any more")
	}
}

func awaitStatus(t *testing.T, m *localcluster.Master) *taskraftv1.GetStatusResponse {
	t.Helper()
	var s *taskraftv1.GetStatusResponse
	must(t, localcluster.Poll(withTimeout(t, time.Minute), 50*time.Millisecond, m.Name+" answers", func() bool {
		var err error
		s, err = m.Status(context.WithoutCancel(t.Context()))
		return err == nil
	}))
	return s
}

// checkSameHash checks that `debug hash` reports the same index and hash for n masters, even under
// load.
func checkSameHash(t *testing.T, c *localcluster.Cluster, n int) {
	t.Helper()
	found := map[string]int{}
	for line := range strings.Lines(mustRunCLI(t, c, "debug", "hash", "-o", "jsonl")) {
		var v struct{ Index, Hash string }
		must(t, json.Unmarshal([]byte(line), &v))
		found[v.Index+" "+v.Hash]++
	}
	if len(found) != 1 || slices.Max(slices.Collect(maps.Values(found))) != n {
		t.Errorf("debug hash of %d masters: %v", n, found)
	}
}

// TestDrill runs taskraft drill kill-leader on a cluster that the drill starts itself.
func TestDrill(t *testing.T) {
	cmd := exec.CommandContext(withTimeout(t, 2*time.Minute), binary, "drill", "kill-leader", "--n", "2", "--producers", "8", "--slots", "8", "--data-dir", scratchDir, "-o", "json")
	checkDrill(t, cmd, `"kills": 2`, `"gap_p50_ms"`, `"gap_p99_ms"`)
}

// checkDrill runs a drill, and checks that its JSON report has no violations and contains each of
// fields.
func checkDrill(t *testing.T, cmd *exec.Cmd, fields ...string) {
	t.Helper()
	out, err := cmd.Output()
	var report struct{ Violations []string }
	err = errors.Join(err, json.Unmarshal(out, &report))
	for _, v := range report.Violations {
		id, text, _ := strings.Cut(v, ": ")
		t.Error(invariant.Violation(id, "%s", text))
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, want := range append(fields, `"lost": 0`, `"duplicate_completions": 0`, `"violations": []`) {
		if !strings.Contains(string(out), want) {
			t.Errorf("no %s in:\n%s", want, out)
		}
	}
}

// TestDrillFreeze runs taskraft drill freeze-leader on an existing cluster, with freeze and thaw
// commands as an operator would supply them.
func TestDrillFreeze(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	signal := func(name string) string {
		var cases []string
		for _, m := range c.Masters() {
			cases = append(cases, fmt.Sprintf("%s) kill -%s %d;;", m.Name, name, m.Process().PID()))
		}
		return `case "$TASKRAFT_LEADER" in ` + strings.Join(cases, " ") + " esac"
	}
	cmd := exec.CommandContext(withTimeout(t, 2*time.Minute), binary, "drill", "freeze-leader", "--n", "1", "--producers", "4", "--slots", "4", "-o", "json",
		"--masters", strings.Join(c.Addrs(), ","), "--freeze-command", signal("STOP"), "--thaw-command", signal("CONT"))
	checkDrill(t, cmd, `"fault": "freeze"`, `"kills": 1`)
}
