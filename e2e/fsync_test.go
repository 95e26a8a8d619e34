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

// TestSyncedBeforeAcknowledged holds every acknowledgement of a submit against what
// the masters asked of their kernels (S18): within the call a majority has written
// the entry to the log and has seen that write synced.
func TestSyncedBeforeAcknowledged(t *testing.T) {
	requireStrace(t)
	acks, unsynced := auditSyncs(t, binary)
	for _, u := range unsynced {
		t.Error(invariant.Violation("S18", "%s", u))
	}
	t.Logf("%d acknowledgements, each with its entry synced on a majority of the masters before", acks)
}

// TestAuditSeesMissingSyncs holds the same against masters that do not sync their
// log (a seeded bug): an audit that misses that proves nothing.
func TestAuditSeesMissingSyncs(t *testing.T) {
	requireStrace(t)
	mutant := filepath.Join(t.TempDir(), "taskraft-nosync")
	must(t, goBuild(t.Context(), "./cmd/taskraft", mutant, "-trimpath", "-tags", "mutant",
		"-ldflags", "-X github.com/taskraft/taskraft/cluster/mutant.name=M2"))
	if acks, unsynced := auditSyncs(t, mutant); len(unsynced) != acks {
		t.Errorf("the log is never synced, and only %d of %d acknowledgements were found to come too early", len(unsynced), acks)
	}
}

// requireStrace skips the test where no process can be traced.
func requireStrace(t *testing.T) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "strace", "-f", "-e", "trace=fdatasync", "true").CombinedOutput(); err != nil {
		t.Skipf("S18 is not audited: strace does not work here: %v %.200s", err, out)
	}
}

// auditSyncs submits tasks to three traced masters, one after the other, and returns how
// many were acknowledged, and what is wrong with those that came too early.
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
	must(t, c.Close()) // the traces are whole when their processes have ended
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

// timedSubmit is one call: what its entry contains, and when it was made and answered.
type timedSubmit struct {
	marker          string
	sentAt, ackedAt time.Time
}

// isSyncedIn reports whether a trace has a write of the entry to the log and then,
// before the acknowledgement, a whole sync of that file.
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

// attachStrace attaches strace to a running master until the master ends, and returns the
// prefix of its output, one file for each thread. A follower may write many entries at once,
// so much of each write is shown.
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

// straceLinePattern is a line of strace -ttt -T -y: time, call, file of the descriptor, the
// rest, and how long it took.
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
				continue // a signal, or a call that the end of the process cut off
			}
			start, duration := parseSecondsAsNanos(t, p[1]), parseSecondsAsNanos(t, p[5])
			lines = append(lines, syscallLine{name: p[2], file: p[3], text: p[4], start: time.Unix(0, start), end: time.Unix(0, start+duration)})
		}
		must(t, in.Err())
		must(t, f.Close())
	}
	return lines
}

// parseSecondsAsNanos reads a number of seconds with six decimals, exactly.
func parseSecondsAsNanos(t *testing.T, text string) int64 {
	t.Helper()
	whole, micros, _ := strings.Cut(text, ".")
	a, err := strconv.ParseInt(whole, 10, 64)
	must(t, err)
	b, err := strconv.ParseInt(micros, 10, 64)
	must(t, err)
	return a*1e9 + b*1e3
}
