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

// WriteFull writes the snapshot as a full snapshot, which is the form that is sent to other
// masters.
func (t StateWriter) WriteFull(w io.Writer) error { return t.write(w, transferMaxCompressedPercent) }

// MinTrailingEntries is the minimum number of log entries that are retained before a snapshot.
const MinTrailingEntries = 128

// Config specifies when a Taker takes snapshots, and where it stores them.
type Config struct {
	Raft              *raft.Raft
	Self              raft.ServerID
	Store             *logstore.Store
	Snapshots         *Store
	Local             *LocalWriter
	LowDisk           func() bool // reports whether disk space is low, which a snapshot relieves by compacting the log
	RestoreInProgress func() bool // reports whether a restore is in progress, whose entries must stay in the log
	Log               *slog.Logger
	Bytes             int64         // the growth of the log that triggers a snapshot; see scaleThreshold
	Age               time.Duration // the time after which any new entry triggers a snapshot
	TailBytes         int64         // how much log to retain before a snapshot
	MinEntries        uint64        // the minimum number of entries to retain regardless of their size, or 0 for the default

	// ApplyBeyond makes the cluster write a log entry after index, and waits until this master has
	// applied it.
	ApplyBeyond func(ctx context.Context, index uint64) error
}

// Taker takes snapshots, triggered by the size of the log and by time.
type Taker struct {
	Config

	takeMu chanmutex.Mutex // serializes snapshots, because each one sets Raft's TrailingLogs
	taken  atomic.Uint64
}

// NewTaker returns a Taker. It takes snapshots only on request until Run is called.
func NewTaker(cfg Config) *Taker {
	cfg.MinEntries = cmp.Or(cfg.MinEntries, MinTrailingEntries)
	return &Taker{Config: cfg, takeMu: chanmutex.New()}
}

// Taken returns the number of snapshots that this process has taken.
func (s *Taker) Taken() uint64 { return s.taken.Load() }

// snapshotRetryDelay is the delay after a failed snapshot. The log is retained in the meantime, so
// the failure only costs space.
const snapshotRetryDelay = 10 * time.Second

// Run checks once per second whether a snapshot is due, and takes it, until ctx is done.
func (s *Taker) Run(ctx context.Context) {
	last, previousBytes := time.Now(), int64(0)
	for await.Sleep(ctx, aligned.Next(time.Second)) {
		logBytes := s.Store.BytesSince(peers.NewestSnapshot(s.Raft).Index)
		grown := logBytes - previousBytes
		previousBytes = logBytes
		if s.RestoreInProgress() || (!s.exceedsThreshold(logBytes, grown) && (logBytes == 0 || time.Since(last) < s.Age)) {
			continue
		}
		if err := s.Take(ctx); err != nil {
			if ctx.Err() == nil {
				s.Log.Warn("failed to take snapshot", slog.Any("err", err))
			}
			if !await.Sleep(ctx, snapshotRetryDelay) {
				return
			}
			continue
		}
		last = time.Now()
	}
}

// quietLogGrowthSeconds separates quiet masters from busy ones. A master counts as quiet if, at the
// current rate, its log would need more than this many seconds to grow by Config.Bytes.
const quietLogGrowthSeconds = 64

// exceedsThreshold reports whether logBytes of log since the last snapshot trigger the next one.
// grown is the growth of the log during the last second.
func (s *Taker) exceedsThreshold(logBytes, grown int64) bool {
	members := s.Raft.GetConfiguration().Configuration().Servers
	bytes := scaleThreshold(s.Bytes, s.Snapshots.newestBytesWithoutLinks.Load())
	if !s.canPostponeSnapshot(grown) {
		bytes = min(bytes, s.Bytes)
	}
	return logBytes >= staggerThreshold(bytes, members, s.Self)
}

// canPostponeSnapshot reports whether the next snapshot may wait for more log than Config.Bytes, as
// is worthwhile for a large state. grown is the growth of the log during the last second.
//
// A snapshot is not postponed if disk space is low. It is not postponed either if the master has
// little load and its snapshots refer to hard-linked files, because such a snapshot writes little
// data and shortens the next restart.
func (s *Taker) canPostponeSnapshot(grown int64) bool {
	cheap := 0 <= grown && grown < s.Bytes/quietLogGrowthSeconds && s.Local != nil && s.Local.lastWasLocal.Load()
	return !cheap && !s.LowDisk()
}

// scaleThreshold returns how many bytes of log trigger the next snapshot, given the configured
// threshold baseBytes and the number of bytes that the last snapshot wrote. Files that the snapshot
// only hard-linked do not count, because each of them is written only once.
//
// The result is three times lastSnapshotBytes, so that rewriting a large state does not cost more
// than the work that changed it. It is between half of baseBytes and four times baseBytes,
// because each snapshot has a fixed cost, and a restart after a crash replays all of that log.
func scaleThreshold(baseBytes, lastSnapshotBytes int64) int64 {
	return max(baseBytes/2, min(3*lastSnapshotBytes, 4*baseBytes))
}

// staggerThreshold lowers the threshold bytes by one eighth for each member before self, down to one
// half. All members apply the same entries at the same time, and a master that is writing a
// snapshot is slow to acknowledge entries and to take over from a dead leader. Staggering the
// snapshots keeps the other masters at full speed.
func staggerThreshold(bytes int64, members []raft.Server, self raft.ServerID) int64 {
	position := slices.IndexFunc(members, func(s raft.Server) bool { return s.ID == self })
	return bytes - int64(min(max(position, 0), 4))*(bytes/8)
}

// minStopSnapshotBytes is how much log justifies a snapshot when the master stops. Less log is
// replayed quickly.
const minStopSnapshotBytes = 8 << 20

// TakeBeforeStop takes a snapshot if that speeds up the next start, either because it saves the
// state's indexes or because it leaves much less log to replay. It takes none if the snapshot could
// not refer to the task data that is already on disk, because writing a large state in full would
// outlast a process supervisor's timeout.
func (s *Taker) TakeBeforeStop(ctx context.Context, level uint32) error {
	logBytes := s.Store.BytesSince(peers.NewestSnapshot(s.Raft).Index)
	helps := logBytes >= minStopSnapshotBytes || (logBytes > 0 && s.Snapshots.lacksIndexCache.Load())
	if !helps || s.RestoreInProgress() || s.LowDisk() || !s.Local.canWriteLocal(level) {
		return nil
	}
	return s.Take(ctx)
}

// Take takes a snapshot. Raft then compacts the log down to Config.TailBytes.
func (s *Taker) Take(ctx context.Context) error { return s.TakeWithTail(ctx, s.Trailing(s.TailBytes)) }

// Trailing returns how many of the newest log entries fit into the given number of bytes, but at
// least Config.MinEntries.
func (s *Taker) Trailing(bytes int64) uint64 { return max(s.Store.TailEntries(bytes), s.MinEntries) }

// TakeWithTail is like Take, but retains the given number of entries.
func (s *Taker) TakeWithTail(ctx context.Context, entries uint64) error {
	return s.takeWithPrepare(ctx, entries, func() {})
}

// takeWithPrepare is like TakeWithTail, and calls prepare just before the snapshot, once no other
// snapshot is in progress.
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

// requestSnapshot makes Raft take a snapshot. After a restart, Raft refuses to take one until it
// has applied a log entry. In that case, requestSnapshot makes the cluster write an entry, and
// tries again.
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

// Replace takes a snapshot, and then removes the older snapshots. For all task data that is both in
// memory and on disk, the new snapshot verifies the copy on disk.
func (s *Taker) Replace(ctx context.Context) error {
	s.Local.verifyAllDiskCopies.Store(true)
	defer s.Local.verifyAllDiskCopies.Store(false)
	if err := s.Take(ctx); err != nil {
		return err
	}
	return s.Snapshots.removeReplaced()
}
