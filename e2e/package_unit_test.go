package e2e

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// TestPackageUnits checks that systemd accepts the units and rates them as well sandboxed, and that
// the master's SystemCallFilter allows every system call that the master makes.
func TestPackageUnits(t *testing.T) {
	root := newPackageMachine(t)
	if root.run(t, "command -v systemd-analyze || true") == "" {
		t.Skip("systemd is not installed")
	}
	root.run(t, "dpkg --no-triggers --install "+debPath("old", "0.0.1"))
	root.expectOutput(t, "cd /usr/lib/systemd/system; systemd-analyze verify taskraft-* 2>&1", "")
	root.expectOutput(t, "XDG_RUNTIME_DIR=/tmp systemd-analyze --user verify /usr/lib/systemd/user/taskraft-* 2>&1", "")
	root.run(t, `systemd-analyze security --offline=true --threshold=20 taskraft-master.service
		systemd-analyze security --offline=true --threshold=30 taskraft-worker.service`)

	root.run(t, configureMasterScript)
	master := root.startUnit(t, "taskraft-master", "strace -D -f -qq -c -U name -o /tmp/made ")
	master.expectNotification(t, "READY=1")
	root.run(t, "TASKRAFT_CONFIG=/etc/taskraft/master.yaml taskraft submit -- true")
	root.stop(t, master.Process)
	var syscalls []string
	must(t, localcluster.Poll(withTimeout(t, commandTimeout), 50*time.Millisecond, "strace to end", func() bool {
		syscalls = strings.Fields(root.run(t, "cat /tmp/made"))
		return len(syscalls) > 0
	}))

	u := parseUnit(root.run(t, "cat /usr/lib/systemd/system/taskraft-master.service"))
	allowed := expandSyscallFilter(t, root, strings.Fields(u["SystemCallFilter"]))
	counted := 0
	for _, call := range syscalls {
		if strings.Trim(call, "-") == "" || call == "syscall" || call == "total" {
			continue
		}
		counted++
		if !slices.Contains(allowed, call) {
			t.Errorf("the master calls %s, for which SystemCallFilter= has it killed", call)
		}
	}
	if counted < 30 {
		t.Errorf("strace saw only %d system calls: %q", counted, syscalls)
	}
}

// expandSyscallFilter returns the system calls that the names in a SystemCallFilter= stand for. It
// expands nested @sets.
func expandSyscallFilter(t *testing.T, root *packageMachine, names []string) []string {
	t.Helper()
	sets := map[string][]string{}
	set := ""
	for line := range strings.Lines(root.run(t, "systemd-analyze syscall-filter --no-pager")) {
		name := strings.TrimSpace(line)
		switch {
		case name == "" || strings.HasPrefix(name, "#"):
		case strings.HasPrefix(line, "@"):
			set = name
		default:
			sets[set] = append(sets[set], name)
		}
	}
	var calls []string
	for i := 0; i < len(names); i++ { // names grows during the loop
		if strings.HasPrefix(names[i], "@") {
			names = append(names, sets[names[i]]...)
			continue
		}
		calls = append(calls, names[i])
	}
	return calls
}
