package findings

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// mostOffset is how far a healthy master's clock may be off.
const mostOffset = 2 * time.Second

// IsClockSkewed reports whether a clock is too far off the leader's.
func IsClockSkewed(offset time.Duration) bool { return offset.Abs() > mostOffset }

// members checks the leader's view of the others, and their versions.
func (l *List) members(c *Cluster) {
	versions := map[string][]string{}
	for _, m := range c.Members {
		if off := m.GetClockOffset().AsDuration(); IsClockSkewed(off) {
			l.Add(Problem, "clock", m.GetName(), "check its time synchronization", "is %s off the leader's clock", quantity.FormatApproxDuration(off.Abs()))
		}
		if !m.GetVoter() {
			l.Add(Problem, "membership", m.GetName(), "wait", "is not a voter until it has caught up")
		}
		if m.GetReachable() {
			versions[m.GetVersion()] = append(versions[m.GetVersion()], m.GetName())
		}
	}
	table, possible := c.Levels()
	if len(versions) > 1 {
		var texts []string
		for _, version := range slices.Sorted(maps.Keys(versions)) {
			texts = append(texts, strings.Join(versions[version], ", ")+" "+version)
		}
		l.Add(Note, "versions", "", "finish the upgrade", "masters run different versions: %s", strings.Join(texts, "; "))
	} else if possible > table {
		l.Add(Note, "level", "", "taskraft cluster finalize", "the cluster is at feature level %d, and every master supports level %d", table, possible)
	}
}

// Levels returns the table's feature level, and the newest one that every member knows.
func (c *Cluster) Levels() (table, possible uint32) {
	for _, m := range c.Masters {
		table = max(table, m.Status.GetFeatureLevel())
	}
	if len(c.Members) == 0 {
		return table, table
	}
	least := slices.MinFunc(c.Members, func(a, b *taskraftv1.Member) int { return int(a.GetFeatureLevel()) - int(b.GetFeatureLevel()) })
	return table, max(least.GetFeatureLevel(), table)
}

// security checks what the masters speak.
func (l *List) security(c *Cluster) {
	speaks := map[string][]string{}
	keys := map[string]bool{}
	for _, m := range c.Masters {
		if s := m.Status; s.GetSecurity() != "" {
			speaks[s.GetSecurity()] = append(speaks[s.GetSecurity()], s.GetName())
			keys[s.GetClusterKey()] = true
		}
	}
	switch {
	case len(speaks["mixed"]) == 0 && len(keys) < 2:
	case len(speaks["plain"]) > 0:
		l.Add(Problem, "security", "", "restart them with --cluster-key-file, or restart the others without it",
			"%s have no cluster key, but the other masters do", strings.Join(speaks["plain"], ", "))
	case len(speaks["mixed"]) > 0:
		l.Add(Problem, "security", "", "taskraft cluster lock", "the cluster is not locked: anyone who can reach a port has full access, in plaintext")
	}
}
