package healthcheck

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxLagEntries is how many entries behind the leader a healthy master may be.
const maxLagEntries = 1000

// IsLagging reports whether a master is too many entries behind the leader.
func IsLagging(entries uint64) bool { return entries > maxLagEntries }

// checkMaster checks one master's own status.
func (l *List) checkMaster(m *Master) {
	s := m.Status
	subject := s.GetName()
	if IsLagging(m.Lag) {
		l.Add(Problem, "lag", subject, "wait; if the lag grows, check its disk and its log", "is %d entries behind the leader", m.Lag)
	}
	switch s.GetRole() {
	case "isolated":
		l.Add(Problem, "isolated", subject, "check its disk", "has isolated itself: its disk is not responding")
	case "forming", "joining":
		l.Add(Problem, "formed", subject, "check its log", "is not in the cluster yet: it is %s", s.GetRole())
	}
	if n := s.GetArchive().GetMissing(); n > 0 && s.GetHistoryCopy() == nil {
		l.Add(Note, "archive", subject, "wait while it fetches them; taskraft archive status shows every master", "lacks %s", plural(int(n), "archived task"))
	}
	if until := s.GetArchive().GetTasksRemovedUntil(); until != nil {
		l.addArchiveTruncated(s, "tasks", until.AsTime())
	}
	if until := s.GetArchive().GetValuesRemovedUntil(); until != nil {
		l.addArchiveTruncated(s, "large values", until.AsTime())
	}
	if n := s.GetBlobs().GetHeldQueues(); n > 0 && s.GetRole() == "leader" {
		l.Add(Note, "blobs", subject, "see taskraft cluster retention; raise --blob-bytes, or delete dead letters", "starts new tasks one at a time in %s, for lack of room for large values", plural(int(n), "queue"))
	}
	for _, f := range s.GetHandshakeFailures() { // only notes, because any stranger can cause them
		l.Add(Note, "handshake", subject, f.GetAdvice()+"; the master's log has the address",
			"could not serve a connection to its %s port %s ago: the peer %s", f.GetPort(), quantity.FormatApproxDuration(max(time.Since(f.GetLast().AsTime()), time.Second)), f.GetProblem())
	}
	for _, alarm := range slices.Concat(s.GetAlarms(), s.GetWarnings()) {
		l.addAlarm(m, alarm)
	}
}

// addArchiveTruncated reports that a master has removed part of its archive before the retention
// expired. what names the removed data, and until is the time up to which it was removed.
func (l *List) addArchiveTruncated(s *taskraftv1.GetStatusResponse, what string, until time.Time) {
	l.Add(Note, "archive_reach", s.GetName(), "raise --archive-bytes, give it a larger disk, or shorten taskraft cluster retention --archive",
		"has room to archive %s for only %s of %s", what, quantity.FormatApproxDuration(time.Since(until)), quantity.FormatApproxDuration(s.GetArchive().GetRetain().AsDuration()))
}

// addAlarm adds the finding that explains one of a master's alarms or warnings.
func (l *List) addAlarm(m *Master, alarm string) {
	s := m.Status
	subject := s.GetName()
	switch alarm {
	case "DISK_LOW":
		l.Add(Problem, "disk_space", subject, "free some disk space", "has %s of %s free: it rejects submits", formatWholeMiB(s.GetDiskFree()), formatWholeMiB(s.GetDiskTotal()))
	case "MEMORY_LOW":
		l.Add(Problem, "memory", subject, "give the masters more memory, or purge tasks that you do not need: taskraft queue list", "is nearly out of memory: it rejects submits")
	case "DISK_FILLING":
		l.Add(Note, "disk_filling", subject, "free some disk space, or give it a larger disk", "has %s of %s free: it will reject submits if its disk keeps filling", formatWholeMiB(s.GetDiskFree()), formatWholeMiB(s.GetDiskTotal()))
	case "MEMORY_FILLING":
		l.Add(Note, "memory_filling", subject, "give the masters more memory, or find what grows: taskraft queue list", "uses about half of its memory limit or more: it will reject submits at three quarters")
	case "SLOW_DISK":
		l.Add(Note, "disk_speed", subject, "use a faster disk, or a slower --raft-timing on every master", "takes %s for a durable write (p99)", quantity.FormatApproxDuration(s.GetFsyncP99().AsDuration()))
	case "ARCHIVE_FAILED":
		l.Add(Problem, "archive", subject, "check its disk; it fetches what it has missed from the other masters", "cannot write its archive: %s", s.GetArchive().GetError())
	case "BACKUP_STALE":
		advice := "check the backup store; the master's log has the error"
		if slices.Contains(s.GetDifferingSettings(), "backup-store") {
			advice = "give it the --backup-store of the other masters, and until then run taskraft cluster transfer"
		}
		l.Add(Problem, "backup", subject, advice, "has not been able to keep the backups up to date")
	case "HISTORY_COPYING":
		l.Add(Problem, "history_copy", subject, "wait before you stop or replace another master", "is still copying history: %s", formatCopyProgress(s.GetHistoryCopy()))
	case "HISTORY_AT_RISK":
		l.Add(Problem, "history_space", subject, "free some disk space", "has %s free: its oldest stored output and archived tasks may be removed", formatWholeMiB(s.GetDiskFree()))
	case "HISTORY_UNSAVED":
		l.Add(Problem, "history_unsaved", subject, "check its disk, and do not stop it until this clears",
			"has archived tasks or events that are only in memory, because its disk has failed or is too slow")
	case "HISTORY_LOST":
		l.Add(Note, "history_lost", subject, "check its log, and compare the masters with taskraft archive status", "has lost archived tasks or stored output in the last 24 hours")
	case "SETTINGS_DIFFER": // only a note, because settings are changed one master at a time
		l.Add(Note, "settings", subject, "use the same values on every master", "differs from another master in --%s", strings.Join(s.GetDifferingSettings(), ", --"))
	case "CLOCK_SKEW":
		l.Add(Problem, "clock", subject, "check its time synchronization", "has a clock that differs from the masters' median")
	case "CLUSTER_TIME":
		offset := s.GetClusterTimeOffset().AsDuration()
		if offset > 0 {
			l.Add(Problem, "time", "", "check the masters' time synchronization; the cluster's time runs slower until the clocks have caught up",
				"the cluster's time is %s ahead of the masters' clocks, which were set back: schedules and tasks that were already waiting start early", quantity.FormatApproxDuration(offset))
		} else {
			l.Add(Problem, "time", "", "check the masters' time synchronization; the cluster's time catches up when a majority of the clocks agree",
				"the cluster's time is %s behind the masters' clocks, which were set forward or suspended: scheduled tasks start late", quantity.FormatApproxDuration(-offset))
		}
	case "DATA_DAMAGED":
		l.Add(Problem, "damage", subject, "check its log and its disk, and start any masters that are down; if the alarm stays, restart it", "has damaged data that it has not been able to repair yet")
	case "DIVERGED":
		l.Add(Problem, "tables", subject, "run taskraft cluster digest, and start the masters that are down so that a majority can decide", "detects state divergence, and no majority agrees")
	case "TASKS_AT_RISK":
		l.Add(Problem, "tasks", subject, "run taskraft cluster recover on the data directory of the master that exited, then let it rejoin", "may be missing acknowledged tasks that a permanently stopped master still has")
	case "AWAITING_RESTORE":
		l.Add(Problem, "restore", subject, "restore a backup with taskraft snapshot restore, or restart the master without --await-restore", "accepts no work until a backup has been restored")
	case "CERT_BROKEN":
		l.Add(Problem, "certificate", subject, "check its log, and fix the --tls-cert and --tls-key files, which it reloads automatically", "cannot use its new TLS certificate, and still serves the previous one")
	case "CERT_EXPIRING":
		l.Add(Problem, "certificate", subject, "replace the --tls-cert and --tls-key files, which it reloads automatically", "has a TLS certificate that has expired or expires soon")
	case "ISSUER_KEYS_STALE":
		l.Add(Problem, "issuer", subject, "find the issuer with taskraft issuer list, and run taskraft issuer set NAME to see why the leader cannot fetch them", "has signing keys of an identity provider that are more than a day old")
	case "ISSUER_KEY_UNKNOWN":
		issuers, name := s.GetUnknownKeyIssuers(), "NAME"
		if len(issuers) == 1 {
			name = issuers[0]
		}
		advice := "fetch the keys with taskraft issuer set " + name + " --unset keys; if the masters cannot reach the issuer, give its new keys with --keys"
		l.Add(Problem, "issuer_key", subject, advice, "rejects JWTs that are signed with an unknown key, for the issuer %s", strings.Join(issuers, " and "))
	default: // an alarm from a newer version
		l.Add(Problem, "alarm", subject, "see the documentation of the version that it runs", "raises the alarm %s, which this version does not recognize", alarm)
	}
}

func formatCopyProgress(c *taskraftv1.HistoryCopy) string {
	var parts []string
	add := func(n uint64, text string) {
		if n > 0 {
			parts = append(parts, text+" left")
		}
	}
	add(c.GetArchivedTasks(), plural(int(c.GetArchivedTasks()), "archived task"))
	add(c.GetOutputBytes(), formatWholeMiB(c.GetOutputBytes()+1<<20-1)+" of output")
	add(c.GetEventEntries(), "the events of "+plural(int(c.GetEventEntries()), "commit"))
	add(c.GetBackupBytes(), formatWholeMiB(c.GetBackupBytes()+1<<20-1)+" of the backup")
	if c.GetError() != "" {
		parts = append(parts, c.GetError())
	}
	return cmp.Or(strings.Join(parts, ", "), "it is finding out what it lacks")
}

func formatWholeMiB(n uint64) string { return quantity.FormatSize(int64(n >> 20 << 20)) }
