package chain

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/taskraft/taskraft/fsm"
)

// shipLog uploads the entries that have been applied so far.
func (s *Shipper) shipLog(ctx context.Context) error {
	start := time.Now()
	applied, _, err := s.source.Applied(ctx)
	if err != nil {
		return err
	}
	for from := s.Shipped() + 1; from <= applied; from = s.Shipped() + 1 {
		f, content, err := s.buildLogFile(ctx, from, applied)
		if errors.Is(err, ErrEntryUnavailable) {
			s.log.Warn("backup needs a new full backup: the log was compacted or restored", slog.Uint64("index", from))
			s.updateProgress(func() { s.shippedRangeStart, s.shipped = applied, applied })
			break
		}
		if err == nil {
			f, err = s.cfg.Write(ctx, f, content)
		}
		if err != nil {
			return err
		}
		s.counters.Bytes.Add(uint64(f.Size))
		s.updateProgress(func() { s.shipped, s.logBytes = f.Last, s.logBytes+f.Size })
	}
	s.updateProgress(func() { s.shippedAt = start })
	return nil
}

// Flush uploads the log up to a committed entry, for a master that is no longer the leader. It may
// be called during or after Run. It is safe without leadership because, like a deposed leader's
// upload, it can only duplicate entries.
func (s *Shipper) Flush(ctx context.Context, to uint64) error {
	at := s.Shipped()
	for at > 0 && at < to {
		f, content, err := s.buildLogFile(ctx, at+1, to)
		if err != nil {
			return err
		}
		if _, err := s.cfg.Write(ctx, f, content); err != nil {
			return err
		}
		at = f.Last
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timeline == "" || s.full.Last < s.shippedRangeStart {
		return errors.New("this leader has not completed a backup")
	}
	return nil
}

// buildLogFile builds the log file for the entries in [from, to], or fewer if the file fills up. It
// works in memory, so that a full disk does not stop it.
func (s *Shipper) buildLogFile(ctx context.Context, from, to uint64) (File, []byte, error) {
	f := File{Cluster: s.cluster, Timeline: s.timeline, Kind: Log, First: from}
	var compressed bytes.Buffer
	z, err := zstd.NewWriter(&compressed, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(1<<20))
	if err != nil {
		return f, nil, err
	}
	var last Entry
	var record, lastData []byte
	for index, size := from, 0; index <= to && size < maxLogFileBytes; index++ {
		if err := ctx.Err(); err != nil {
			return f, nil, err
		}
		if last, err = s.source.Entry(index); err != nil {
			return f, nil, err
		}
		if len(last.Data) > 0 {
			lastData = last.Data
		}
		record = append(last.appendHeader(record[:0]), last.Data...)
		if _, err := z.Write(record); err != nil {
			return f, nil, err
		}
		size += len(record)
	}
	if err := z.Close(); err != nil {
		return f, nil, err
	}
	f.Last = last.Index
	f.Mark = last.fingerprint()
	f.Time = s.source.Now()
	if e, err := fsm.DecodeEntry(lastData); err == nil { // fails if no entry has a timestamp
		f.Time = time.Unix(0, e.Now)
	}
	return f, compressed.Bytes(), nil
}
