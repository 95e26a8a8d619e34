package findings

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// mostLag is how many entries behind the leader a healthy master may be.
const mostLag = 1000

// IsLagging reports whether a master is too many entries behind the leader.
func IsLagging(entries uint64) bool { return entries > mostLag }

// master checks one master's own status.
func (l *List) master(m *Master) {
	s := m.Status
	who := s.GetName()
	if IsLagging(m.Lag) {
		l.Add(Problem, "lag", who, "wait; if the lag grows, check its disk and its log", "is %d entries behind the leader", m.Lag)
	}
	switch s.GetRole() {
	case "isolated":
		l.Add(Problem, "isolated", who, "check its disk", "has isolated itself: its disk is not responding")
	case "forming", "joining":
		l.Add(Problem, "formed", who, "check its log", "is not in the cluster yet: it is %s", s.GetRole())
	}
	if n := s.GetArchive().GetMissing(); n > 0 && s.GetHistoryCopy() == nil {
		l.Add(Note, "archive", who, "wait while it fetches them; taskraft archive status shows every master", "lacks %s", plural(int(n), "archived task"))
	}
	if until := s.GetArchive().GetTasksRemovedUntil(); until != nil {
		l.shortArchive(s, "tasks", until.AsTime())
	}
	if until := s.GetArchive().GetValuesRemovedUntil(); until != nil {
		l.shortArchive(s, "large values", until.AsTime())
	}
	if n := s.GetBlobs().GetWaiting(); n > 0 {
		l.Add(Note, "blobs", who, "see taskraft cluster retention; raise --blob-bytes, or cancel some workflows", "has no room for the large values of %s", plural(int(n), "running task"))
	}
	if n := s.GetBlobs().GetHeldQueues(); n > 0 && s.GetRole() == "leader" {
		l.Add(Note, "blobs", who, "see taskraft cluster retention; raise --blob-bytes, or delete dead letters", "starts new tasks one at a time in %s, for lack of room for large values", plural(int(n), "queue"))
	}
	for _, alarm := range slices.Concat(s.GetAlarms(), s.GetWarnings()) {
		l.alarm(m, alarm)
	}
}

// shortArchive reports that a master has removed a part of its archive before its time.
func (l *List) shortArchive(s *taskraftv1.GetStatusResponse, what string, until time.Time) {
	l.Add(Note, "archive_reach", s.GetName(), "raise --archive-bytes, give it a larger disk, or shorten taskraft cluster retention --archive",
		"has room to archive %s for only %s of %s", what, quantity.FormatApproxDuration(time.Since(until)), quantity.FormatApproxDuration(s.GetArchive().GetRetain().AsDuration()))
}

// alarm says what an alarm of a master means.
func (l *List) alarm(m *Master, alarm string) {
	s := m.Status
	who := s.GetName()
	switch alarm {
	case "DISK_LOW":
		l.Add(Problem, "disk_space", who, "free some disk space", "has %s of %s free: it rejects submits", wholeMiB(s.GetDiskFree()), wholeMiB(s.GetDiskTotal()))
	case "MEMORY_LOW":
		l.Add(Problem, "memory", who, "give the masters more memory, or purge tasks that you do not need: taskraft queue list", "is nearly out of memory: it rejects submits")
	case "DISK_FILLING":
		l.Add(Note, "disk_filling", who, "free some disk space, or give it a larger disk", "has %s of %s free: it will reject submits if its disk keeps filling", wholeMiB(s.GetDiskFree()), wholeMiB(s.GetDiskTotal()))
	case "MEMORY_FILLING":
		l.Add(Note, "memory_filling", who, "give the masters more memory, or find what grows: taskraft queue list", "uses about half of its memory limit or more: it will reject submits at three quarters")
	case "SLOW_DISK":
		l.Add(Note, "disk_speed", who, "use a faster disk, or a slower --raft-timing on every master", "takes %s for a durable write (p99)", quantity.FormatApproxDuration(s.GetFsyncP99().AsDuration()))
	case "ARCHIVE_FAILED":
		l.Add(Problem, "archive", who, "check its disk; it fetches what it has missed from the other masters", "cannot write its archive: %s", s.GetArchive().GetError())
	case "BACKUP_STALE":
		do := "check the backup store; the master's log has the error"
		if slices.Contains(s.GetDifferingSettings(), "backup-store") {
			do = "give it the --backup-store of the other masters, and until then run taskraft cluster transfer"
		}
		l.Add(Problem, "backup", who, do, "has not been able to keep the backups up to date")
	case "HISTORY_COPYING":
		l.Add(Problem, "history_copy", who, "wait before you stop or replace another master", "is still copying history: %s", copyProgress(s.GetHistoryCopy()))
	case "HISTORY_AT_RISK":
		l.Add(Problem, "history_space", who, "free some disk space", "has %s free: its oldest stored output and archived tasks may be removed", wholeMiB(s.GetDiskFree()))
	case "HISTORY_UNSAVED":
		l.Add(Problem, "history_unsaved", who, "check its disk, and do not stop it until this clears",
			"has archived tasks or events that are only in memory, because its disk has failed or is too slow")
	case "HISTORY_LOST":
		l.Add(Note, "history_lost", who, "check its log, and compare the masters with taskraft archive status", "has lost archived tasks or stored output in the last 24 hours")
	case "SETTINGS_DIFFER": // no problem, or they could not be changed one master at a time
		l.Add(Note, "settings", who, "use the same values on every master", "differs from another master in --%s", strings.Join(s.GetDifferingSettings(), ", --"))
	case "CLOCK_SKEW":
		l.Add(Problem, "clock", who, "check its time synchronization", "has a clock that differs from the masters' median")
	case "CLUSTER_TIME":
		off := s.GetClusterTimeOffset().AsDuration()
		if off > 0 {
			l.Add(Problem, "time", "", "check the masters' time synchronization; the cluster's time runs slower until the clocks have caught up",
				"the cluster's time is %s ahead of the masters' clocks, which were set back: schedules and tasks that were already waiting start early", quantity.FormatApproxDuration(off))
		} else {
			l.Add(Problem, "time", "", "check the masters' time synchronization; the cluster's time catches up when a majority of the clocks agree",
				"the cluster's time is %s behind the masters' clocks, which were set forward or suspended: scheduled tasks start late", quantity.FormatApproxDuration(-off))
		}
	case "DATA_DAMAGED":
		l.Add(Problem, "damage", who, "check its log and its disk, and start any masters that are down; if the alarm stays, restart it", "has damaged data that it has not been able to repair yet")
	case "DIVERGED":
		l.Add(Problem, "tables", who, "run taskraft cluster digest, and start the masters that are down so that a majority can decide", "detects state divergence, and no majority agrees")
	case "TASKS_AT_RISK":
		l.Add(Problem, "tasks", who, "run taskraft cluster recover on the data directory of the master that exited, then let it rejoin", "may be missing acknowledged tasks that a permanently stopped master still has")
	case "AWAITING_RESTORE":
		l.Add(Problem, "restore", who, "restore a backup with taskraft snapshot restore, or restart the master without --await-restore", "accepts no work until a backup has been restored")
	case "CERT_BROKEN":
		l.Add(Problem, "certificate", who, "check its log, and fix the --tls-cert and --tls-key files, which it reloads automatically", "cannot use its new TLS certificate, and still serves the previous one")
	case "CERT_EXPIRING":
		l.Add(Problem, "certificate", who, "replace the --tls-cert and --tls-key files, which it reloads automatically", "has a TLS certificate that has expired or expires soon")
	case "ISSUER_KEYS_STALE":
		l.Add(Problem, "issuer", who, "find the issuer with taskraft issuer list, and run taskraft issuer set NAME to see why the leader cannot fetch them", "has signing keys of an identity provider that are more than a day old")
	case "ISSUER_KEY_UNKNOWN":
		issuers, name := s.GetUnknownKeyIssuers(), "NAME"
		if len(issuers) == 1 {
			name = issuers[0]
		}
		do := "fetch the keys with taskraft issuer set " + name + " --unset keys; if the masters cannot reach the issuer, give its new keys with --keys"
		l.Add(Problem, "issuer_key", who, do, "rejects JWTs that are signed with an unknown key, for the issuer %s", strings.Join(issuers, " and "))
	default: // of a newer version
		l.Add(Problem, "alarm", who, "see the documentation of the version that it runs", "raises the alarm %s, which this version does not recognize", alarm)
	}
}

func copyProgress(c *taskraftv1.HistoryCopy) string {
	var parts []string
	add := func(n uint64, text string) {
		if n > 0 {
			parts = append(parts, text+" left")
		}
	}
	add(c.GetArchivedTasks(), plural(int(c.GetArchivedTasks()), "archived task"))
	add(c.GetOutputBytes(), wholeMiB(c.GetOutputBytes()+1<<20-1)+" of output")
	add(c.GetEventEntries(), "the events of "+plural(int(c.GetEventEntries()), "commit"))
	add(c.GetBackupBytes(), wholeMiB(c.GetBackupBytes()+1<<20-1)+" of the backup")
	if c.GetError() != "" {
		parts = append(parts, c.GetError())
	}
	return cmp.Or(strings.Join(parts, ", "), "it is finding out what it lacks")
}

func wholeMiB(n uint64) string { return quantity.FormatSize(int64(n >> 20 << 20)) }
