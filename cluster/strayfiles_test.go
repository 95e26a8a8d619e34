package cluster

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

// Files that other programs leave in the data directory must not prevent a start, and a master must
// never follow a symlink out of the directory.
func TestStrayFilesInDataDirectory(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := newTestCluster(t, 1, withFrequentSnapshots)
	c.startAll()
	c.submitBulk(snapshots.MinTrailingEntries + 30)
	eventually(t, "a snapshot", func() bool { return c.nodes[0].Status().Counters["snapshots"] > 0 })
	task := c.submit("before")
	outside := filepath.Join(t.TempDir(), "outside")
	if err := os.WriteFile(outside, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	for round := range 2 {
		c.stop(0)
		dir := c.cfgs[0].DataDir
		for _, sub := range []string{"", "wal", "snapshots", "events"} {
			createStrayFiles(t, filepath.Join(dir, sub), outside, round)
		}
		c.startAll()
		c.leader() // once it serves, the master has applied its log
		if !hasTask(c.nodes[0], task) {
			t.Error(invariant.Violation("S1", "an acknowledged task is lost"))
		}
		before := c.nodes[0].Status().Counters["snapshots"]
		c.submitBulk(snapshots.MinTrailingEntries + 30)
		eventually(t, "another snapshot", func() bool { return c.nodes[0].Status().Counters["snapshots"] > before })
	}
	if b, err := os.ReadFile(outside); err != nil || string(b) != "precious" {
		t.Errorf("a file outside of the data directory is %q now: %v", b, err)
	}
}

// createStrayFiles creates files of every type in dir, some of them with names that a master uses.
// The symlinks point to outside.
func createStrayFiles(t *testing.T, dir, outside string, round int) {
	t.Helper()
	var problems []error
	do := func(err error) { problems = append(problems, err) }
	name := func(format string) string { return filepath.Join(dir, fmt.Sprintf(format, round)) }
	links := []string{"link%d", "permTest%.0d", "condemned%.0d", "identity.json.tmp%.0d", "spool-%d", "%016x.wal", "spare%.0d", "%020d.events"}
	for _, link := range links {
		if _, err := os.Lstat(name(link)); errors.Is(err, os.ErrNotExist) {
			do(os.Symlink(outside, name(link)))
		}
	}
	do(syscall.Mkfifo(name("00000000000f000%d.wal"), 0o600))
	do(os.MkdirAll(name("00000000000e000%d.wal/x"), 0o700))
	do(os.MkdirAll(name("spool-dir%d/x"), 0o700))
	do(os.MkdirAll(name("lost+found%d"), 0))
	do(os.MkdirAll(filepath.Join(dir, ".snapshot"), 0o700))
	do(os.MkdirAll(name(".snapshot/hourly.%d"), 0o500))
	do(os.MkdirAll(name("9-9-%d"), 0o700))
	do(syscall.Mkfifo(name("9-9-%d/meta.json"), 0o600))
	do(os.WriteFile(name("0000000000000001.wal~%d"), []byte("a backup"), 0))
	do(os.WriteFile(name(".nfs00000000%d"), nil, 0o600))
	l, err := net.Listen("unix", name("s%d"))
	do(err)
	if err == nil {
		l.(*net.UnixListener).SetUnlinkOnClose(false)
		do(l.Close())
	}
	if err := errors.Join(problems...); err != nil {
		t.Fatal(err)
	}
}
