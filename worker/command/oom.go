package command

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
)

// The kernel's OOM killer sends a plain SIGKILL, and counts its victims for each cgroup and for the
// machine. An increase in a command's own cgroup proves that the command was hit. Any other counter
// includes other processes, so it is used only for a command that shows signs of a SIGKILL.

// killedChildPattern matches how shells, make, xargs and Python report a child's SIGKILL.
var killedChildPattern = regexp.MustCompile(`\bKilled\b|SIGKILL|\bsignal 9\b|\bError 137\b`)

// oomCounter reads a kernel counter of OOM kills that covers all commands.
type oomCounter struct {
	file string // "" if the system has no such counter

	mu         sync.Mutex
	attributed uint64 // the count up to which kills have been attributed to commands
}

// readOOMKills returns the count in a file such as memory.events, and whether the file has one.
func readOOMKills(file string) (uint64, bool) {
	data, _ := os.ReadFile(file) // a missing file has no count
	for line := range strings.Lines(string(data)) {
		if digits, ok := strings.CutPrefix(line, "oom_kill "); ok {
			kills, err := strconv.ParseUint(strings.TrimSpace(digits), 10, 64)
			return kills, err == nil
		}
	}
	return 0, false
}

func (c *oomCounter) count() uint64 {
	kills, _ := readOOMKills(c.file)
	return kills
}

// claim attributes one OOM kill to the caller's command, and reports whether there was one to
// attribute. The argument is the counter's value when the command started. Only later kills count,
// and each kill is attributed to at most one command.
func (c *oomCounter) claim(before uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := max(before, c.attributed) + 1
	if c.count() < next {
		return false
	}
	c.attributed = next
	return true
}

// explainOOM describes the OOM kill of a command or of one of its children, or returns "" if there
// was none. The argument before is the value that r.oom, the counter for all commands, had when
// this command started.
func (r *runner) explainOOM(ws workspace, exitCode int, stderr []byte, before uint64) string {
	kills, counted := ws.oomKills()
	switch {
	case kills > 0 && r.limits.Memory > 0:
		return "out of memory: the command and its children exceeded the memory limit, or the worker's memory"
	case kills > 0:
		return "out of memory: the kernel killed the command or one of its children"
	case counted, r.oom.count() == before:
		return ""
	}
	killed := exitCode == 128+int(syscall.SIGKILL) || killedChildPattern.Match(stderr)
	if killed && r.oom.claim(before) {
		return "probably out of memory: the kernel's OOM killer ended a process while the command ran"
	}
	return ""
}
