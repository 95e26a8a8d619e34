package chain

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

const (
	// auditInterval is how often the store is listed to detect lost files.
	auditInterval = 10 * time.Minute
	// A full backup is taken early when the log since the last one exceeds both
	// replayThresholdBytes and replayFactor times that backup's size. This bounds the duration of a
	// restore.
	replayThresholdBytes = 1 << 30
	replayFactor         = 4
	// maxBackoffIntervals is the longest delay after a failure, in units of Config.LogInterval.
	maxBackoffIntervals = 16
)

// runFullBackups takes full backups until ctx is done, and removes expired files after each backup.
func (s *Shipper) runFullBackups(ctx context.Context) {
	auditedAt, delay := time.Now(), time.Duration(0)
	for sleep.For(ctx, delay) == nil && ctx.Err() == nil {
		var err error
		switch {
		case s.isFullBackupDue():
			err = s.takeFullBackup(ctx)
		case time.Since(auditedAt) >= auditInterval:
			auditedAt = time.Now()
			err = errors.Join(s.audit(ctx), s.verifyInheritedBackup(ctx))
		}
		if s.reportFailure(ctx, err) {
			delay = min(max(2*delay, s.cfg.LogInterval), maxBackoffIntervals*s.cfg.LogInterval)
		} else {
			delay = min(s.cfg.LogInterval, s.cfg.FullInterval)
		}
	}
}

func (s *Shipper) isFullBackupDue() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.full.Last < s.shippedRangeStart || time.Since(s.fullAt) >= s.cfg.FullInterval || s.logBytes > max(replayThresholdBytes, replayFactor*s.full.Size)
}

func (s *Shipper) takeFullBackup(ctx context.Context) error {
	// Listing first avoids writing the whole state for a store that is down.
	files, err := s.cfg.List(ctx, s.cluster)
	if err != nil {
		return err
	}
	start := time.Now()
	f, err := s.uploadFullBackup(ctx)
	if err != nil {
		return fmt.Errorf("take a full backup: %w", err)
	}
	s.unverifiedFull = nil
	s.counters.Bytes.Add(uint64(f.Size))
	s.updateProgress(func() {
		s.full = f
		s.logBytes = 0
		s.fullAt = start
		s.restorableAt = laterTime(s.restorableAt, start)
	})
	s.log.Info("full backup stored", slog.Uint64("index", f.Last), slog.Int64("bytes", f.Size), slog.Duration("dur", time.Since(start)))
	for _, old := range expiredFiles(files, f, f.Time.Add(-s.cfg.Retention)) {
		if err := s.cfg.Remove(ctx, old); err != nil { // a bucket may lock its objects for longer than the retention
			s.log.Warn("failed to delete expired backup file; will retry", slog.Any("err", err))
			break
		}
	}
	return nil
}

// uploadFullBackup writes a snapshot of the state to a local file and then uploads the file, so
// that a slow store does not pin the snapshot in memory.
func (s *Shipper) uploadFullBackup(ctx context.Context) (File, error) {
	info, write, err := s.source.Freeze(ctx)
	if err != nil {
		return File{}, err
	}
	f := File{Cluster: s.cluster, Timeline: s.timeline, Kind: Full, Last: info.Index, Time: info.TakenAt}
	// The next leader compares this fingerprint with its own log. If the entry is unavailable, that
	// leader starts a new timeline instead of continuing from this backup.
	if e, err := s.source.Entry(f.Last); err == nil {
		f.Mark = e.fingerprint()
	}
	spool, err := s.source.Spool()
	if err != nil {
		return f, err
	}
	defer spool.Close()
	w := io.NewOffsetWriter(spool, 0)
	if err := s.cfg.encode(&f, w, write); err != nil {
		return f, err
	}
	if f.Size, err = w.Seek(0, io.SeekCurrent); err != nil {
		return f, err
	}
	return f, s.cfg.uploadAndVerify(ctx, f, spool)
}

// audit makes a full backup due if the store has lost a file of the current chain.
func (s *Shipper) audit(ctx context.Context) error {
	shipped := s.Shipped()
	files, err := s.cfg.List(ctx, s.cluster)
	if err != nil || slices.ContainsFunc(Chains(files), func(c Chain) bool { return c.Full.Timeline == s.timeline && c.End.Last >= shipped }) {
		return err
	}
	s.updateProgress(func() { s.full = File{} })
	return errors.New("files of the newest backup are missing from the store")
}

// verifyInheritedBackup verifies the checksum of the full backup that an earlier leader uploaded,
// and makes a new one due if it is corrupt.
func (s *Shipper) verifyInheritedBackup(ctx context.Context) error {
	if s.unverifiedFull == nil {
		return nil
	}
	err := s.cfg.Check(ctx, *s.unverifiedFull)
	switch {
	case err == nil:
		s.unverifiedFull = nil
	case errors.Is(err, backup.ErrDamaged):
		s.updateProgress(func() { s.full = File{} })
	}
	return err
}
