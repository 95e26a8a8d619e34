package restore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/chanmutex"
	"github.com/taskraft/taskraft/cluster/consensus/apply"
	"github.com/taskraft/taskraft/cluster/consensus/replica"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/spill"
	"github.com/taskraft/taskraft/cluster/upkeep/pressure"
	"github.com/taskraft/taskraft/fsm"
)

// This file implements the leader's side of a restore: it verifies the backup, and appends it to
// the log (apply/restoreentry.go). It does not use Raft's own Restore, which replaces the leader's
// state before any other master has the backup. A leader that crashed at that point would return
// with a state that was never committed.

const (
	// restorePartsInFlight is how many parts of a backup may be uncommitted at the same time.
	restorePartsInFlight = 16
)

// Config holds the dependencies of a Service. The settings in the first group are documented in
// cluster.Config.
type Config struct {
	AwaitRestore  bool
	PayloadMemory int64
	Log           *slog.Logger

	Dir          *datadir.Dir
	Disk         *pressure.Disk
	Replica      *replica.Replica
	State        *leader.State
	Transferring sync.Locker // excludes leadership handovers

	Read     func(context.Context, leader.ReadOptions, func(*fsm.Machine)) (leader.Position, error)
	Now      func() int64 // returns the cluster time in Unix nanoseconds
	Finalize func(ctx context.Context, level uint32, dryRun bool) error
}

// Service restores backups while this master is the leader.
type Service struct {
	Config
	restoring chanmutex.Mutex // serializes restores
}

// New returns a Service.
func New(cfg Config) *Service {
	return &Service{Config: cfg, restoring: chanmutex.New()}
}

// Options controls a restore. The tasks, queues and schedules of the backup are always restored.
type Options struct {
	// KeepTokens also restores the backup's tokens, which may include tokens that were revoked
	// after it was taken.
	KeepTokens bool
	// Paused pauses every queue and every schedule.
	Paused bool
	// ID makes the restore safe to retry: if a restore with this id has taken effect, the retry
	// succeeds and changes nothing. If ID is zero, a random one is generated.
	ID apply.RestoreID
}

// Restored describes the backup that a restore has read.
type Restored struct {
	backup.Info
	// The queues and schedules that were paused when the backup was taken.
	PausedQueues, PausedSchedules []string
	// ExpiredDead is the number of the backup's dead letters that retention deletes, either
	// immediately or once retention is resumed.
	ExpiredDead     uint64
	RetentionPaused bool
}

// RestoreWith replaces the state of this cluster, which must be unused, with a backup.
// fsm.Machine.Rebase describes how the backup is adapted. The restore takes effect on all masters
// or on none. The cluster keeps its members, its lock and its tokens.
//
// After *NotLeaderError, ErrNotEmpty, ErrCannotRaiseLevel or an error of package backup, nothing
// has changed. After ErrUncertain, a retry with the same ID reveals the outcome.
func (s *Service) RestoreWith(ctx context.Context, r io.Reader, o Options) (Restored, error) {
	if o.ID == (apply.RestoreID{}) {
		rand.Read(o.ID[:])
	}
	restored, err := s.restore(ctx, r, o)
	if err != nil {
		return restored, fmt.Errorf("restore a backup: %w", err)
	}
	restored.RetentionPaused = o.Paused
	return restored, nil
}

func (s *Service) restore(ctx context.Context, r io.Reader, o Options) (Restored, error) {
	select {
	case s.restoring <- struct{}{}:
		defer s.restoring.Unlock()
	case <-ctx.Done():
		return Restored{}, ctx.Err()
	}
	var retry, unused bool
	if _, err := s.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) {
		retry, unused = m.RestoreID() == string(o.ID[:]), m.NeverUsed()
	}); err != nil {
		return Restored{}, err
	}
	if !retry && !unused {
		return Restored{}, fault.ErrNotEmpty
	}
	file, err := s.spool(ctx, r)
	if err != nil {
		return Restored{}, err
	}
	defer file.Close()
	restored, size, err := s.checkBackup(ctx, file)
	if err != nil || retry {
		return restored, err
	}
	if s.State.FeatureLevel() < restored.Level {
		if err := s.Finalize(ctx, restored.Level, false); err != nil {
			return restored, err
		}
	}
	if err := s.AppendBackup(ctx, o.ID, io.NewSectionReader(file, 0, size)); err != nil {
		return restored, err
	}
	if err := s.commitRestore(ctx, o, size); err != nil {
		return restored, err
	}
	s.Log.Warn("state restored from a backup", slog.String("of", restored.ClusterID), slog.Uint64("index", restored.Index))
	return restored, nil
}

// AwaitsRestore reports whether this master is rejecting work for the sake of a restore: its state
// is unused, and it was started with Config.AwaitRestore or is restoring a backup.
func (s *Service) AwaitsRestore() bool {
	if !s.AwaitRestore && len(s.restoring) == 0 {
		return false
	}
	var unused bool
	s.State.View(func(m *fsm.Machine) { unused = m.NeverUsed() })
	return unused
}

// spool copies the uploaded backup to a temporary file, so that it can be verified in full before
// the restore.
func (s *Service) spool(ctx context.Context, r io.Reader) (*datadir.Spool, error) {
	f, err := s.Dir.Spool()
	if err != nil {
		return nil, err
	}
	if _, err := io.Copy(await.Writer{Ctx: ctx, To: f}, r); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// checkBackup verifies a backup by loading its state once and discarding it. An unreadable backup
// must not reach the log, where it would stop every master.
func (s *Service) checkBackup(ctx context.Context, file backup.File) (restored Restored, size int64, err error) {
	a, err := backup.Open(file)
	if err != nil {
		return restored, 0, err
	}
	scratch := spill.NewScratch(s.Dir.Spool)
	defer scratch.Close()
	machine, err := a.LoadState(ctx, &fsm.Spill{Above: s.PayloadMemory, Keep: scratch.Keep})
	if err != nil {
		return restored, 0, err
	}
	restored.Info = a.Info
	restored.Level = uint32(machine.FeatureLevel())
	level := max(restored.Level, s.State.FeatureLevel())
	for _, lost := range machine.DeadLossAt(uint16(level), s.Now()) {
		restored.ExpiredDead += lost
	}
	for q := range machine.QueuesAfter("") {
		if q.Paused {
			restored.PausedQueues = append(restored.PausedQueues, q.Name)
		}
	}
	for schedule := range machine.SchedulesAfter("") {
		if schedule.Paused {
			restored.PausedSchedules = append(restored.PausedSchedules, schedule.Name)
		}
	}
	return restored, a.Size, nil
}

// AppendBackup appends the backup to the log in parts, which do not change the state. If it fails,
// the restore has not taken effect, regardless of which parts were committed.
func (s *Service) AppendBackup(ctx context.Context, id apply.RestoreID, file *io.SectionReader) error {
	var inFlight []leader.Future
	var err error
	part := make([]byte, apply.RestorePartBytes)
	for offset := int64(0); err == nil && (offset < file.Size() || len(inFlight) > 0); {
		if offset == file.Size() || len(inFlight) == restorePartsInFlight {
			_, err = inFlight[0].Wait()
			inFlight = inFlight[1:]
			continue
		}
		data := part[:min(apply.RestorePartBytes, file.Size()-offset)]
		if _, err = io.ReadFull(file, data); err == nil {
			inFlight = append(inFlight, s.Replica.Append(apply.RestoreEntry{ID: id, Offset: offset, Data: data}.Encode()))
			offset += int64(len(data))
			err = errors.Join(ctx.Err(), s.checkDiskSpace())
		}
	}
	if err == nil {
		return nil
	}
	s.abandonRestore(id)
	if errors.Is(err, leader.ErrUncertain) {
		return s.Replica.NotLeader()
	}
	return err
}

// checkDiskSpace returns leader.ErrDiskLow if the disk is too full for more parts of a backup.
func (s *Service) checkDiskSpace() error {
	if s.Disk.Low() {
		return leader.ErrDiskLow
	}
	return nil
}

// abandonRestore makes the masters discard the parts of the backup that they have received so far,
// so that they resume taking snapshots. It ignores errors, because an error means that the term is
// ending, which also discards the parts.
func (s *Service) abandonRestore(id apply.RestoreID) {
	_, _ = s.Replica.Append(apply.RestoreEntry{ID: id}.Encode()).Wait()
}

// commitRestore appends the entry at which every master replaces its state. It pauses the engine's
// entries until this master has applied it, because those entries were planned for the old state.
func (s *Service) commitRestore(ctx context.Context, o Options, size int64) error {
	s.Transferring.Lock()
	defer s.Transferring.Unlock()
	s.Replica.Pause(ctx)
	defer s.Replica.Resume()
	commit := apply.RestoreEntry{ID: o.ID, Offset: size, Commit: true, Now: s.Now(), KeepTokens: o.KeepTokens, Paused: o.Paused}
	if _, err := s.Replica.AppendAnyway(commit.Encode()).Wait(); err != nil {
		return err
	}
	var outcome error
	s.State.View(func(m *fsm.Machine) {
		switch {
		case m.RestoreID() == string(o.ID[:]): // the restore took effect
		case !m.NeverUsed():
			outcome = fault.ErrNotEmpty
		default:
			outcome = s.Replica.NotLeader() // the term changed after the first part
		}
	})
	return outcome
}
