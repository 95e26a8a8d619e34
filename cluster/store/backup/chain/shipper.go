package chain

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

// ErrEntryUnavailable means that an entry cannot be shipped, so only a full backup can cover it.
var ErrEntryUnavailable = errors.New("the entry is no longer in the log")

// Source is the leader that is backed up.
type Source interface {
	// Applied confirms leadership and returns the index of the last applied entry. The used result
	// is false for a new cluster, whose state is empty and can still be replaced by a restore.
	Applied(ctx context.Context) (index uint64, used bool, err error)
	// Entry returns an applied entry, or ErrEntryUnavailable.
	Entry(index uint64) (Entry, error)
	// Freeze takes a snapshot of the state. It returns the snapshot's Info, and a function that
	// writes the snapshot as a backup file. Info.TakenAt is in cluster time, and is not earlier
	// than any entry in the snapshot.
	Freeze(ctx context.Context) (backup.Info, func(io.Writer) error, error)
	// Spool creates a temporary file.
	Spool() (*datadir.Spool, error)
	// Now returns the cluster's time.
	Now() time.Time
}

// Config specifies where and how often to back up. All durations must be positive.
type Config struct {
	Repository
	FullInterval, LogInterval time.Duration
	// Retention is how far back a restore can go.
	Retention time.Duration
	// History enables backups of the archive, stored output and events.
	History bool
}

// Counters holds backup metrics. A master's successive Shippers share them.
type Counters struct{ Bytes, Failures atomic.Uint64 }

// Shipper backs up a cluster during one term of a leader. It uploads the log and the full backups
// in separate goroutines, so that a long full backup does not delay the log.
type Shipper struct {
	cfg      Config
	source   Source
	cluster  string
	counters *Counters
	log      *slog.Logger
	// timeline is the ID shared by all backup files of one history of the Raft log. Only resume
	// sets it, once.
	timeline string

	// unverifiedFull is an earlier leader's full backup. That leader may have stopped before
	// reading it back. Once the resume method has set this field, only runFullBackups uses it.
	unverifiedFull *File

	mu                         sync.Mutex
	shippedRangeStart, shipped uint64 // the store has all entries in (shippedRangeStart, shipped]
	// shippedAt is the last time at which all applied entries were known to be in the store.
	shippedAt            time.Time
	full                 File      // the newest full backup of the timeline; zero if there is none
	logBytes             int64     // log bytes stored since that full backup
	restorableAt, fullAt time.Time // the times that Ages measures from
}

// NewShipper returns a Shipper for a master that has just become the leader.
func NewShipper(cfg Config, source Source, cluster string, counters *Counters, log *slog.Logger) *Shipper {
	now := time.Now()
	return &Shipper{cfg: cfg, source: source, cluster: cluster, counters: counters, log: log, restorableAt: now, fullAt: now}
}

// Ages returns the ages of the newest restorable state and of the newest full backup. While the
// Shipper knows of no backup, they count from its creation.
func (s *Shipper) Ages() (state, full time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.restorableAt), time.Since(s.fullAt)
}

// Shipped returns the index up to which the log needs no upload, because the entries are already
// stored or a full backup will cover them. The Shipper still needs the log from that entry onward.
// Shipped returns 0 if the index is not known yet.
func (s *Shipper) Shipped() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.shipped
}

// Run uploads backups until ctx is done. It logs and counts errors, and retries.
func (s *Shipper) Run(ctx context.Context) {
	for s.reportFailure(ctx, s.resume(ctx)) || s.timeline == "" {
		if sleep.For(ctx, s.cfg.LogInterval) != nil {
			return
		}
	}
	var wg sync.WaitGroup
	wg.Go(func() { s.runFullBackups(ctx) })
	for ctx.Err() == nil {
		start := time.Now()
		s.reportFailure(ctx, s.shipLog(ctx))
		_ = sleep.For(ctx, max(0, s.cfg.LogInterval-time.Since(start)))
	}
	wg.Wait()
}

// reportFailure logs and counts a non-nil error unless ctx is done, and reports whether err is
// non-nil.
func (s *Shipper) reportFailure(ctx context.Context, err error) bool {
	if err != nil && ctx.Err() == nil {
		s.counters.Failures.Add(1)
		s.log.Warn("backup failed and will be retried", slog.Any("err", err))
	}
	return err != nil
}

// resume selects the timeline (a series of backup files from one log history) that this leader
// appends to. It continues the store's newest timeline if it can, and otherwise starts a new one.
// It does neither while the state is still empty, so that a cluster that awaits a restore leaves
// nothing in the store.
func (s *Shipper) resume(ctx context.Context) error {
	files, err := s.cfg.List(ctx, s.cluster)
	if err != nil {
		return err
	}
	applied, used, err := s.source.Applied(ctx)
	if err != nil {
		return err
	}
	chains := Chains(files)
	canResume := used && len(chains) > 0 && chains[0].End.Last <= applied && s.canContinue(ctx, chains[0].End)
	now, clusterNow := time.Now(), s.source.Now()

	s.mu.Lock()
	defer s.mu.Unlock()
	if !used {
		s.restorableAt, s.fullAt = now, now
		return nil
	}
	s.timeline = datadir.NewID()
	s.shippedRangeStart = applied
	s.shipped = applied
	if len(chains) == 0 {
		return nil
	}
	c := chains[0]
	s.restorableAt = now.Add(min(0, c.Until.Sub(clusterNow)))
	s.fullAt = now.Add(min(0, c.Full.Time.Sub(clusterNow)))
	if canResume {
		s.timeline = c.Full.Timeline
		s.shippedRangeStart = c.Full.Last
		s.shipped = c.End.Last
		s.full = c.Full
		s.logBytes = c.LogBytes
		s.unverifiedFull = &c.Full
	}
	return nil
}

// canContinue reports whether a chain's last file matches this leader's log and encryption key. If
// it is a log file, canContinue also reads it back, because the previous leader may have stopped
// before doing so.
func (s *Shipper) canContinue(ctx context.Context, end File) bool {
	e, err := s.source.Entry(end.Last)
	return err == nil && e.fingerprint() == end.Mark && end.Key == s.cfg.KeyID() && (end.Kind == Full || s.cfg.Check(ctx, end) == nil)
}

// updateProgress calls change under the lock, and then advances restorableAt. Shipped entries are
// restorable only if a full backup precedes them without a gap.
func (s *Shipper) updateProgress(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	if s.full.Last >= s.shippedRangeStart {
		s.restorableAt = laterTime(s.restorableAt, s.shippedAt)
	}
}
