package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/chanmutex"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/store/logstore"
	"github.com/taskraft/taskraft/internal/clock/aligned"
)

// WriteFull writes the snapshot in the form that is sent to other masters.
func (t StateWriter) WriteFull(w io.Writer) error { return t.write(w, transferMaxRatio) }

// MinTrailingEntries is the least number of entries that stay behind a snapshot.
const MinTrailingEntries = 128

// Config says when snapshots are taken, and where they go.
type Config struct {
	Raft              *raft.Raft
	Self              raft.ServerID
	Store             *logstore.Store
	Snapshots         *Store
	Local             *LocalWriter
	LowDisk           func() bool // the disk is: a snapshot lets the log be cut
	RestoreInProgress func() bool // a restore is under way, whose entries must stay in the log
	Log               *slog.Logger
	Bytes             int64         // of log that trigger a snapshot
	Age               time.Duration // after which any new entry triggers one
	TailBytes         int64         // bytes of log that stay behind a snapshot
	MinEntries        uint64        // entries that stay behind a snapshot whatever their size; 0: MinTrailingEntries

	ApplyBeyond func(ctx context.Context, index uint64) error // has a later entry written and applied
}

// Taker takes snapshots by log bytes and by age.
type Taker struct {
	Config

	takeMu chanmutex.Mutex // one at a time, because each sets the length of the tail
	taken  atomic.Uint64
}

// NewTaker returns a Taker, which takes no snapshot by itself before Run.
func NewTaker(cfg Config) *Taker {
	cfg.MinEntries = cmp.Or(cfg.MinEntries, MinTrailingEntries)
	return &Taker{Config: cfg, takeMu: chanmutex.New()}
}

// Taken counts the snapshots of this process.
func (s *Taker) Taken() uint64 { return s.taken.Load() }

// snapshotRetryDelay is the pause after a snapshot that failed: the log is kept, so
// nothing is lost but space.
const snapshotRetryDelay = 10 * time.Second

// Run looks once a second until ctx ends.
func (s *Taker) Run(ctx context.Context) {
	last, previousBytes := time.Now(), int64(0)
	for await.Sleep(ctx, aligned.Next(time.Second)) {
		logBytes := s.Store.BytesSince(peers.NewestSnapshot(s.Raft).Index)
		grown := logBytes - previousBytes
		if previousBytes = logBytes; s.RestoreInProgress() || !s.exceedsThreshold(logBytes, grown) && (logBytes == 0 || time.Since(last) < s.Age) {
			continue
		}
		if err := s.Take(ctx); err != nil {
			if ctx.Err() == nil {
				s.Log.Warn("snapshot not taken", slog.Any("err", err))
			}
			if !await.Sleep(ctx, snapshotRetryDelay) {
				return
			}
			continue
		}
		last = time.Now()
	}
}

// quietSeconds is how long the log of a master with time to spare takes at least to grow by Config.Bytes.
const quietSeconds = 64

// exceedsThreshold reports whether so much log makes the next snapshot, after it has grown by so much in a second.
func (s *Taker) exceedsThreshold(logBytes, grown int64) bool {
	members := s.Raft.GetConfiguration().Configuration().Servers
	bytes := s.Bytes
	if s.canDefer(grown) {
		bytes = thresholdBytes(bytes, s.Snapshots.newestExclusiveBytes.Load())
	}
	return logBytes >= staggerBytes(bytes, members, s.Self)
}

// canDefer reports whether the snapshot of a large table may wait. On a quiet master a local one does not: it writes
// little of the table, and shortens the next restart.
func (s *Taker) canDefer(grown int64) bool {
	cheap := 0 <= grown && grown < s.Bytes/quietSeconds && s.Local != nil && s.Local.lastWasLocal.Load()
	return !cheap && !s.LowDisk()
}

// thresholdBytes is how much log makes the next snapshot after one that has written size bytes: three times that, so that
// writing a large table again and again does not cost more than the work on it. The files that a local snapshot names
// do not count, because each is written once. It is never less than bytes, and at most four times that: all of it is
// replayed when the master starts again.
func thresholdBytes(bytes, size int64) int64 { return max(bytes, min(3*size, 4*bytes)) }

// staggerBytes is how much log makes this member's next snapshot: an eighth less than for
// the member before it. All apply the same at the same time, and a master that writes a
// snapshot is slow to acknowledge and to take over from a leader that dies: one after
// the other leaves the others at full speed.
func staggerBytes(bytes int64, members []raft.Server, self raft.ServerID) int64 {
	position := slices.IndexFunc(members, func(s raft.Server) bool { return s.ID == self })
	return bytes - int64(min(max(position, 0), 4))*(bytes/8)
}

// minStopSnapshotBytes is how much log makes a snapshot worth it when the master stops. Less is replayed in a moment.
const minStopSnapshotBytes = 8 << 20

// TakeBeforeStop takes a snapshot, so that the next start has an index cache and little log to replay. It takes none if that
// would be a whole snapshot of a large table, which outlasts a supervisor's patience.
func (s *Taker) TakeBeforeStop(ctx context.Context, level uint32) error {
	logBytes := s.Store.BytesSince(peers.NewestSnapshot(s.Raft).Index)
	helps := logBytes >= minStopSnapshotBytes || (logBytes > 0 && s.Snapshots.lacksIndexCache.Load())
	if !helps || s.RestoreInProgress() || s.LowDisk() || !s.Local.canWriteLocal(level) {
		return nil
	}
	return s.Take(ctx)
}

// Take makes one snapshot; Raft then compacts the log down to the tail.
func (s *Taker) Take(ctx context.Context) error { return s.TakeWithTail(ctx, s.Trailing(s.TailBytes)) }

// Trailing returns how many entries make a tail of so many bytes.
func (s *Taker) Trailing(bytes int64) uint64 { return max(s.Store.TailEntries(bytes), s.MinEntries) }

// TakeWithTail is take with a tail of so many entries.
func (s *Taker) TakeWithTail(ctx context.Context, entries uint64) error {
	return s.takeWithPrepare(ctx, entries, func() {})
}

// takeWithPrepare is TakeWithTail, and calls prepare when it is this snapshot's turn.
func (s *Taker) takeWithPrepare(ctx context.Context, entries uint64, prepare func()) error {
	select {
	case s.takeMu <- struct{}{}:
		defer s.takeMu.Unlock()
	case <-ctx.Done():
		return ctx.Err()
	}
	rc := s.Raft.ReloadableConfig()
	rc.TrailingLogs = entries
	if err := s.Raft.ReloadConfig(rc); err != nil {
		return err
	}
	prepare()
	start := time.Now()
	if err := s.requestSnapshot(ctx); err != nil {
		return err
	}
	s.taken.Add(1)
	s.Log.Info("snapshot taken", slog.Uint64("index", peers.NewestSnapshot(s.Raft).Index), slog.Duration("dur", time.Since(start)))
	return nil
}

// requestSnapshot has Raft take a snapshot. After a restart, Raft takes none until it has applied an entry, which an idle
// cluster must be asked to write.
func (s *Taker) requestSnapshot(ctx context.Context) error {
	// Raft accepts the request only when the previous snapshot is done, which a hung disk delays forever.
	request := func() error { return s.Raft.Snapshot().Error() }
	if err := await.Call(ctx, request); !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return err
	}
	if err := s.ApplyBeyond(ctx, peers.NewestSnapshot(s.Raft).Index); err != nil {
		return fmt.Errorf("wait for the first entry since this master started: %w", err)
	}
	return await.Call(ctx, request)
}

// Replace takes a snapshot for which all copies of blocks in memory are read back, and removes the
// older snapshots.
func (s *Taker) Replace(ctx context.Context) error {
	s.Local.checkAll.Store(true)
	defer s.Local.checkAll.Store(false)
	if err := s.Take(ctx); err != nil {
		return err
	}
	return s.Snapshots.removeReplaced()
}
