package e2e

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// TestSyncedBeforeAcknowledged traces the masters' system calls, and checks that a submit is
// acknowledged only after a quorum has written its entry to the log and completed an fsync of that
// write (S18).
func TestSyncedBeforeAcknowledged(t *testing.T) {
	requireStrace(t)
	acks, unsynced := auditSyncs(t, binary)
	for _, u := range unsynced {
		t.Error(invariant.Violation("S18", "%s", u))
	}
	t.Logf("%d acknowledgements, each with its entry synced on a majority of the masters before", acks)
}

// TestAuditSeesMissingSyncs runs the same audit against a mutant that never syncs its log. If the
// audit missed that bug, TestSyncedBeforeAcknowledged would prove nothing.
func TestAuditSeesMissingSyncs(t *testing.T) {
	requireStrace(t)
	mutant := filepath.Join(t.TempDir(), "taskraft-nosync")
	must(t, goBuild(t.Context(), "./cmd/taskraft", mutant, "-trimpath", "-tags", "mutant",
		"-ldflags", "-X github.com/taskraft/taskraft/cluster/mutant.name=M2"))
	if acks, unsynced := auditSyncs(t, mutant); len(unsynced) != acks {
		t.Errorf("the log is never synced, and only %d of %d acknowledgements were found to come too early", len(unsynced), acks)
	}
}

// requireStrace skips the test if strace cannot trace processes on this machine.
func requireStrace(t *testing.T) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "strace", "-f", "-e", "trace=fdatasync", "true").CombinedOutput(); err != nil {
		t.Skipf("S18 is not audited: strace does not work here: %v %.200s", err, out)
	}
}

// auditSyncs submits tasks one at a time to three masters under strace. It returns the number of
// acknowledgements, and a description of each one that came before a quorum had synced the entry.
func auditSyncs(t *testing.T, binary string) (acks int, unsynced []string) {
	t.Helper()
	c := newClusterWithBinary(t, binary)
	traces := make(map[string]string)
	for _, m := range c.Masters() {
		traces[m.Name] = attachStrace(t, m)
	}
	cl := newClient(t, c.Addrs())
	var calls []timedSubmit
	for i := range 80 {
		s := timedSubmit{marker: fmt.Sprintf("audited-submit-%03d.", i), sentAt: time.Now()}
		_, err := cl.Submit(withTimeout(t, 30*time.Second), client.Task{Queue: "audit", Kind: "none", Payload: []byte(s.marker)})
		must(t, err)
		s.ackedAt = time.Now()
		calls = append(calls, s)
	}
	must(t, c.Close()) // the traces are complete once the masters have exited
	logs := make(map[string][]syscallLine)
	for name, prefix := range traces {
		logs[name] = readTrace(t, prefix)
	}
	for _, s := range calls {
		var synced []string
		for name, log := range logs {
			if s.isSyncedIn(log) {
				synced = append(synced, name)
			}
		}
		if len(synced) < len(logs)/2+1 {
			unsynced = append(unsynced, fmt.Sprintf("%q was acknowledged when its entry was synced on %d of %d masters %v", s.marker, len(synced), len(logs), synced))
		}
	}
	return len(calls), unsynced
}

// timedSubmit records one submit: a marker that identifies its log entry, and the times of the call
// and of the acknowledgement.
type timedSubmit struct {
	marker          string
	sentAt, ackedAt time.Time
}

// isSyncedIn reports whether a master's trace shows a write of the submit's entry to the log,
// followed by a sync of that file that finished before the acknowledgement.
func (s timedSubmit) isSyncedIn(log []syscallLine) bool {
	for _, w := range log {
		if w.name != "pwrite64" || !strings.HasSuffix(w.file, ".wal") || !strings.Contains(w.text, s.marker) {
			continue
		}
		for _, sync := range log {
			if sync.name != "pwrite64" && sync.file == w.file && !sync.start.Before(w.end) && sync.end.Before(s.ackedAt) {
				return true
			}
		}
	}
	return false
}

// attachStrace traces a running master until it exits. It returns the path prefix of the output
// files, of which there is one for each thread. A follower may write many entries in one call, so
// the trace includes up to 16 KiB of each write.
func attachStrace(t *testing.T, m *localcluster.Master) string {
	t.Helper()
	prefix := filepath.Join(t.TempDir(), m.Name)
	p, err := localcluster.Start(localcluster.Spec{
		Name: "strace-" + m.Name, Path: "strace", Log: prefix + ".log",
		Args: []string{"-ff", "-o", prefix, "-ttt", "-T", "-y", "-s", "16384", "-e", "trace=pwrite64,fdatasync,fsync", "-p", strconv.Itoa(m.Process().PID())},
	})
	must(t, err)
	t.Cleanup(func() {
		if err := p.Kill(); err != nil {
			t.Error(err)
		}
	})
	must(t, localcluster.Poll(withTimeout(t, 30*time.Second), 10*time.Millisecond, "strace is attached to "+m.Name, func() bool {
		return strings.Contains(p.LogTail(4096), "attached")
	}))
	return prefix
}

// syscallLine is one finished system call.
type syscallLine struct {
	name, file, text string
	start, end       time.Time
}

// straceLinePattern matches a line of strace -ttt -T -y. It captures the start time, the call's
// name, the descriptor's file, the remaining text and the duration.
var straceLinePattern = regexp.MustCompile(`^(\d+\.\d+) (\w+)\(\d+<([^>]*)>(.*) <(\d+\.\d+)>$`)

func readTrace(t *testing.T, prefix string) []syscallLine {
	t.Helper()
	paths, err := filepath.Glob(prefix + ".[0-9]*")
	must(t, err)
	var lines []syscallLine
	for _, path := range paths {
		f, err := os.Open(path)
		must(t, err)
		in := bufio.NewScanner(f)
		in.Buffer(nil, 1<<20)
		for in.Scan() {
			p := straceLinePattern.FindStringSubmatch(in.Text())
			if p == nil {
				continue // a signal, or a call that was interrupted by the process's exit
			}
			start := parseSecondsAsNanos(t, p[1])
			duration := parseSecondsAsNanos(t, p[5])
			lines = append(lines, syscallLine{name: p[2], file: p[3], text: p[4], start: time.Unix(0, start), end: time.Unix(0, start+duration)})
		}
		must(t, in.Err())
		must(t, f.Close())
	}
	return lines
}

// parseSecondsAsNanos converts a number of seconds with six decimals to nanoseconds, without
// floating-point rounding.
func parseSecondsAsNanos(t *testing.T, text string) int64 {
	t.Helper()
	whole, micros, _ := strings.Cut(text, ".")
	a, err := strconv.ParseInt(whole, 10, 64)
	must(t, err)
	b, err := strconv.ParseInt(micros, 10, 64)
	must(t, err)
	return a*1e9 + b*1e3
}
