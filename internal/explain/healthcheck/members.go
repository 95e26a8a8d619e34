package healthcheck

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxClockOffset is how far a healthy master's clock may differ from the leader's.
const maxClockOffset = 2 * time.Second

// IsClockSkewed reports whether an offset from the leader's clock is too large.
func IsClockSkewed(offset time.Duration) bool { return offset.Abs() > maxClockOffset }

// checkMembers checks the members as the leader sees them: their clocks, voting status, versions
// and feature levels.
func (l *List) checkMembers(c *Cluster) {
	versions := map[string][]string{}
	for _, m := range c.Members {
		if offset := m.GetClockOffset().AsDuration(); IsClockSkewed(offset) {
			l.Add(Problem, "clock", m.GetName(), "check its time synchronization", "is %s off the leader's clock", quantity.FormatApproxDuration(offset.Abs()))
		}
		if !m.GetVoter() {
			l.Add(Problem, "membership", m.GetName(), "wait", "is not a voter until it has caught up")
		}
		if m.GetReachable() {
			versions[m.GetVersion()] = append(versions[m.GetVersion()], m.GetName())
		}
	}
	current, supported := c.Levels()
	if len(versions) > 1 {
		l.Add(Note, "versions", "", "finish the upgrade", "masters run different versions: %s", formatVersions(versions))
	} else if supported > current {
		l.Add(Note, "level", "", "taskraft cluster finalize", "the cluster is at feature level %d, and every master supports level %d%s",
			current, supported, c.DescribePlannedFinalize())
	}
}

// checkTimeZoneData reports masters whose tz databases differ. Older masters report no version, and
// checkMembers reports them.
func (l *List) checkTimeZoneData(c *Cluster) {
	versions := map[string][]string{}
	for _, m := range c.Masters {
		if version := m.Status.GetTzdataVersion(); version != "" {
			versions[version] = append(versions[version], m.Status.GetName())
		}
	}
	if len(versions) > 1 {
		l.Add(Note, "tzdata", "", "give the masters the same tzdata package, and restart them one at a time",
			"masters have different time zone data, so a schedule's times may depend on the leader: %s", formatVersions(versions))
	}
}

// formatVersions formats the names of masters by version, as in "n1, n2 v1; n3 v2".
func formatVersions(names map[string][]string) string {
	var texts []string
	for _, version := range slices.Sorted(maps.Keys(names)) {
		texts = append(texts, strings.Join(names[version], ", ")+" "+version)
	}
	return strings.Join(texts, "; ")
}

// Levels returns the cluster's current feature level, and the highest level that every member
// supports.
func (c *Cluster) Levels() (current, supported uint32) {
	for _, m := range c.Masters {
		current = max(current, m.Status.GetFeatureLevel())
	}
	if len(c.Members) == 0 {
		return current, current
	}
	oldest := slices.MinFunc(c.Members, func(a, b *taskraftv1.Member) int { return int(a.GetFeatureLevel()) - int(b.GetFeatureLevel()) })
	return current, max(oldest.GetFeatureLevel(), current)
}

// DescribePlannedFinalize returns what follows the feature levels in a note about an upgrade.
func (c *Cluster) DescribePlannedFinalize() string {
	for _, m := range c.Masters {
		if plan := DescribeFinalizePlan(m.Status); m.Status.GetServing() && plan != "" {
			return ": " + plan
		}
	}
	return ""
}

// DescribeFinalizePlan says whether and when the leader with this status will finalize the upgrade. It
// returns "" if the leader has no plan.
func DescribeFinalizePlan(leader *taskraftv1.GetStatusResponse) string {
	switch at := leader.GetFinalizeTime(); {
	case leader.GetUpgradeHeld():
		return "the upgrade is held"
	case at != nil:
		return "the upgrade will be finalized at " + at.AsTime().Format("2006-01-02 15:04 UTC") + ", if all masters respond"
	}
	return ""
}

// checkSecurity reports masters that lack the cluster key that others have, and a cluster that has
// a key but still accepts plaintext.
func (l *List) checkSecurity(c *Cluster) {
	mastersByMode := map[string][]string{}
	keys := map[string]bool{}
	for _, m := range c.Masters {
		if s := m.Status; s.GetSecurity() != "" {
			mastersByMode[s.GetSecurity()] = append(mastersByMode[s.GetSecurity()], s.GetName())
			keys[s.GetClusterKey()] = true
		}
	}
	switch {
	case len(mastersByMode["mixed"]) == 0 && len(keys) < 2:
	case len(mastersByMode["plain"]) > 0:
		l.Add(Problem, "security", "", "restart them with --cluster-key-file, or restart the others without it",
			"%s have no cluster key, but the other masters do", strings.Join(mastersByMode["plain"], ", "))
	case len(mastersByMode["mixed"]) > 0:
		l.Add(Problem, "security", "", "taskraft cluster lock", "the cluster is not locked: anyone who can reach a port has full access, in plaintext")
	}
}
