package schedulecmd

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/submitcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/crontab"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Without --prefix, only a file name identifies an import, and many crontabs have the same name.
// Such an import therefore records its source, and does not replace the jobs of another source.

const (
	defaultPrefix = "cron"
	// sourceLabel is the task label that holds the crontabSource of an import without --prefix.
	sourceLabel = "crontab-source"
)

// crontabSource tells where a crontab was read. Its zero value is an unknown source.
type crontabSource struct {
	account    string // USER@HOST
	pathDigest string // of the absolute path; empty for standard input
}

func localSource(file string) crontabSource {
	host, _ := os.Hostname() // without a host name, the user and the commands still identify the source
	source := crontabSource{account: fmt.Sprintf("%.100s@%.100s", currentUserName(), host)}
	if path, err := filepath.Abs(file); err == nil && file != "-" {
		source.pathDigest = fmt.Sprintf("%.4x", sha256.Sum256([]byte(path)))
	}
	return source
}

// currentUserName returns the caller's user name, or the user id if it has no name.
func currentUserName() string {
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return strconv.Itoa(os.Getuid())
}

func (s crontabSource) String() string { return s.account + ":" + s.pathDigest }

func scheduleSource(s *taskraftv1.Schedule) crontabSource {
	account, pathDigest, _ := strings.Cut(s.GetSpec().GetTask().GetLabels()[sourceLabel], ":")
	return crontabSource{account, pathDigest}
}

// checkSource rejects an import without --prefix that would delete or change a job of what may be
// another crontab.
func (t *importedCrontab) checkSource(existing []*taskraftv1.Schedule, change scheduleChange) error {
	if t.source.account == "" {
		return nil
	}
	earlier := slices.DeleteFunc(slices.Clone(existing), func(s *taskraftv1.Schedule) bool { return scheduleImportID(s) != t.importID() })
	shared := 0
	for _, s := range earlier {
		old := importedJob(s)
		if slices.ContainsFunc(t.jobs, func(j crontab.Job) bool { return sameCommand(old, j) }) {
			shared++
		}
	}
	// Unrelated crontabs often share a line. An edit keeps most commands, or adds none.
	isEdit := 2*shared > len(earlier) || shared >= len(t.jobs)
	for _, s := range earlier {
		if !t.replacesJob(s, change) {
			continue
		}
		source := scheduleSource(s)
		samePath := t.file != "-" && (source.account == "" || source.pathDigest == t.source.pathDigest)
		var origin string
		switch {
		case source.account != "" && source.account != t.source.account:
			origin = "the crontab of " + source.account
		case !samePath && !isEdit:
			origin = "a crontab whose commands mostly differ"
		default:
			continue
		}
		return exit.With(exit.Conflict, "add --prefix NAME to keep both crontabs\nadd --prefix "+defaultPrefix+" to replace the earlier one",
			"nothing was imported: %s would replace schedule %s, which comes from %s", submitcmd.InputName(t.file), s.GetName(), origin)
	}
	return nil
}

// replacesJob reports whether a change deletes a schedule, or gives it a different job.
func (t *importedCrontab) replacesJob(s *taskraftv1.Schedule, change scheduleChange) bool {
	i := slices.IndexFunc(change.apply, func(applied fileSchedule) bool { return applied.Name == s.GetName() })
	if i < 0 {
		return slices.Contains(change.remove, s)
	}
	old, j := importedJob(s), t.jobs[i]
	return old.Rule != j.Rule || !sameCommand(old, j) || !t.sameSettings(s, j)
}
