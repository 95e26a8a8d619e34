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
	// auditEvery is how often the store is listed to find out whether it has lost a file.
	auditEvery = 10 * time.Minute
	// A full backup is taken early when the log since the last one exceeds replayBytes, and is
	// replayFactor times as large as that backup. This bounds the duration of a restore.
	replayBytes  = 1 << 30
	replayFactor = 4
	// maxBackoff is the longest pause after a failure, in log intervals.
	maxBackoff = 16
)

// keepFullBackups takes full backups, and removes expired files after each, until ctx ends.
func (s *Shipper) keepFullBackups(ctx context.Context) {
	audited, pause := time.Now(), time.Duration(0)
	for sleep.For(ctx, pause) == nil && ctx.Err() == nil {
		var err error
		switch {
		case s.fullDue():
			err = s.takeFull(ctx)
		case time.Since(audited) >= auditEvery:
			audited, err = time.Now(), errors.Join(s.audit(ctx), s.checkInherited(ctx))
		}
		if s.failed(ctx, err) {
			pause = min(max(2*pause, s.cfg.LogInterval), maxBackoff*s.cfg.LogInterval)
		} else {
			pause = min(s.cfg.LogInterval, s.cfg.FullInterval)
		}
	}
}

func (s *Shipper) fullDue() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.full.Last < s.since || time.Since(s.fullAt) >= s.cfg.FullInterval || s.logBytes > max(replayBytes, replayFactor*s.full.Size)
}

func (s *Shipper) takeFull(ctx context.Context) error {
	// Listing first avoids writing the whole state for a store that is down.
	files, err := s.cfg.List(ctx, s.cluster)
	if err != nil {
		return err
	}
	began := time.Now()
	f, err := s.storeFull(ctx)
	if err != nil {
		return fmt.Errorf("take a full backup: %w", err)
	}
	s.unchecked = nil
	s.counters.Bytes.Add(uint64(f.Size))
	s.update(func() { s.full, s.logBytes, s.fullAt, s.safeAt = f, 0, began, later(s.safeAt, began) })
	s.log.Info("full backup stored", slog.Uint64("index", f.Last), slog.Int64("bytes", f.Size), slog.Duration("dur", time.Since(began)))
	for _, old := range expired(files, f, f.Time.Add(-s.cfg.Retention)) {
		if err := s.cfg.Remove(ctx, old); err != nil { // a bucket may lock its objects for longer than the retention
			s.log.Warn("expired backup file not deleted yet", slog.Any("err", err))
			break
		}
	}
	return nil
}

// storeFull goes through a local file, so that a slow store does not keep the frozen state in memory.
func (s *Shipper) storeFull(ctx context.Context) (File, error) {
	info, write, err := s.source.Freeze(ctx)
	if err != nil {
		return File{}, err
	}
	f := File{Cluster: s.cluster, Timeline: s.timeline, Kind: Full, Last: info.Index, Time: info.TakenAt}
	if e, err := s.source.Entry(f.Last); err == nil { // without a mark, the next leader starts a new timeline
		f.Mark = e.mark()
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
	return f, s.cfg.put(ctx, f, spool)
}

// audit makes a full backup due if the store has lost a file of the current chain.
func (s *Shipper) audit(ctx context.Context) error {
	shipped := s.Shipped()
	files, err := s.cfg.List(ctx, s.cluster)
	if err != nil || slices.ContainsFunc(Chains(files), func(c Chain) bool { return c.Full.Timeline == s.timeline && c.End.Last >= shipped }) {
		return err
	}
	s.update(func() { s.full = File{} })
	return errors.New("files of the newest backup are missing from the store")
}

// checkInherited makes a full backup due if the one that this leader continues is damaged.
func (s *Shipper) checkInherited(ctx context.Context) error {
	if s.unchecked == nil {
		return nil
	}
	err := s.cfg.Check(ctx, *s.unchecked)
	switch {
	case err == nil:
		s.unchecked = nil
	case errors.Is(err, backup.ErrDamaged):
		s.update(func() { s.full = File{} })
	}
	return err
}
