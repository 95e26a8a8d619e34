package chain

import (
	"cmp"
	"iter"
	"slices"
	"time"
)

// Chain is a full backup and the log that follows it. It can restore any time from Full.Time to
// Until.
type Chain struct {
	Full     File
	End      File // the last log file, or Full if there is none
	Until    time.Time
	LogBytes int64

	files []File
}

// Chains returns a chain for each full backup in files, which must be ordered as by List. The chain
// that reaches furthest comes first. Ties go to the chain with the least log to replay.
func Chains(files []File) []Chain {
	var all []Chain
	for _, f := range files {
		if f.Kind != Full {
			continue
		}
		c := Chain{Full: f, End: f, Until: f.Time, files: files}
		for l := range c.logFiles() {
			c.End = l
			c.Until = laterTime(c.Until, l.Time)
			c.LogBytes += l.Size
		}
		all = append(all, c)
	}
	slices.SortFunc(all, func(a, b Chain) int {
		return cmp.Or(b.Until.Compare(a.Until), cmp.Compare(b.End.Last, a.End.Last), b.Full.Time.Compare(a.Full.Time))
	})
	return all
}

// logFiles yields the chain's log files in order. They may overlap.
func (c Chain) logFiles() iter.Seq[File] {
	return func(yield func(File) bool) {
		at := c.Full.Last
		for _, f := range c.files {
			if !c.continuesWith(f, at) {
				continue
			}
			if !yield(f) {
				return
			}
			at = f.Last
		}
	}
}

// continuesWith reports whether f is a log file of the chain's timeline that has the entry after at.
func (c Chain) continuesWith(f File, at uint64) bool {
	return f.First <= at+1 && at < f.Last && f.Kind == Log && f.Timeline == c.Full.Timeline && f.Cluster == c.Full.Cluster
}

// expiredFiles returns the files of one cluster that no restore to cutoff or later needs. fresh is
// a full backup that has just been verified. It is always retained regardless of timestamps, and so
// is one other full backup.
func expiredFiles(files []File, fresh File, cutoff time.Time) []File {
	// base is the full backup from which a restore to the cutoff would start. It need not be the
	// newest one before the cutoff, because a newer one can belong to a timeline that no leader has
	// continued.
	var base File
	for _, c := range Chains(files) {
		if c.Full.Sum != fresh.Sum && c.Full.Time.Before(cutoff) {
			base = c.Full
			break
		}
	}
	var out []File
	neededAfter := map[string]uint64{fresh.Timeline: fresh.Last} // by timeline: the log after this index is needed
	for _, f := range files {
		if f.Kind != Full {
			continue
		}
		if f.Sum != fresh.Sum && f.Time.Before(base.Time) {
			// List full backups before log files, so that an interrupted deletion leaves no full
			// backup without its log.
			out = append(out, f)
		} else if from, ok := neededAfter[f.Timeline]; !ok || f.Last < from {
			neededAfter[f.Timeline] = f.Last
		}
	}
	for _, f := range files {
		if from, ok := neededAfter[f.Timeline]; f.Kind == Log && f.Time.Before(cutoff) && (!ok || f.Last <= from) {
			out = append(out, f)
		}
	}
	return out
}
