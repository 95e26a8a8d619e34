package shipping

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/apply"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/backup/mirror"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/logstore"
	"github.com/taskraft/taskraft/cluster/upkeep/history"
	"github.com/taskraft/taskraft/cluster/upkeep/pressure"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/notify"
)

const (
	// retainedLogIntervals is how long every master keeps its log entries, as a multiple of the
	// interval between log uploads. A master that becomes the leader can then continue the uploads
	// where the previous leader stopped.
	retainedLogIntervals = 3
	// deletionPollInterval is how often a master reads the state's list of recent deletions. It
	// is much shorter than the time in which bulk deletions can overflow that list.
	deletionPollInterval = 100 * time.Millisecond
	// staleBackupAge is the age of the newest restorable state at which cluster.AlarmBackupStale is
	// raised.
	staleBackupAge = 15 * time.Minute
	// shipperStopTimeout limits the wait for a stopping shipper, which can hang on a network file
	// system.
	shipperStopTimeout = 2 * time.Second
)

// Config holds the dependencies of a Service. The settings in the first group are documented in
// cluster.Config.
type Config struct {
	Name, Version string
	Backups       chain.Config
	Log           *slog.Logger

	Dir     *datadir.Dir
	Store   *logstore.Store
	Disk    *pressure.Disk
	Peers   *peers.Roster
	Applier *apply.Applier
	State   *leader.State
	Leader  *notify.Value[leader.Leader]
	History *history.Stores

	Read       func(context.Context, leader.ReadOptions, func(*fsm.Machine)) (leader.Position, error)
	Now        func() int64 // returns the cluster time in Unix nanoseconds
	NoteDamage func(error)  // receives errors from reading the state
	Faulty     func() bool  // reports whether a fault is stopping the master; called only after Run's context is done
}

// Service takes backups, and uploads them to the backup store while this master is the leader.
type Service struct {
	Config

	shipper     atomic.Pointer[chain.Shipper]   // nil unless this master is the leader
	uploader    atomic.Pointer[mirror.Uploader] // nil unless this master is the leader, and history is backed up
	leaderSince atomic.Pointer[time.Time]       // set only while a master without a backup store is the leader
	// recentIndex is the index that this master had applied a few log uploads ago
	// (retainedLogIntervals).
	recentIndex atomic.Uint64
	counters    chain.Counters
	deletions   *mirror.DeletionSpool
}

// New returns a Service.
func New(cfg Config) *Service {
	return &Service{Config: cfg, deletions: mirror.NewDeletionSpool(cfg.Dir.DeletionsPath())}
}

// Needs returns the oldest log index that must be kept because backups may still have to upload it.
// It returns 0 if backups need no entries.
func (s *Service) Needs() uint64 {
	if shipper := s.shipper.Load(); shipper != nil && shipper.Shipped() > 0 {
		return shipper.Shipped()
	}
	return s.recentIndex.Load()
}

// Stats describes the continuous backups.
type Stats struct {
	Bytes, Failures uint64
	// Age is the age of the newest state that the backup store can restore, and FullAge that of the
	// newest full backup. Both are 0 unless this master is the leader and some master has a backup
	// store.
	Age, FullAge time.Duration
	// Stale is set if backups have been failing. It is also set if this master is the leader and
	// has no backup store configured, although another master has one.
	Stale bool
}

// Stats returns the current statistics.
func (s *Service) Stats() Stats {
	out := Stats{Bytes: s.counters.Bytes.Load(), Failures: s.counters.Failures.Load()}
	if shipper := s.shipper.Load(); shipper != nil {
		out.Age, out.FullAge = shipper.Ages()
		out.Stale = out.Age > staleBackupAge || out.FullAge > 2*s.Backups.FullInterval+staleBackupAge
	}
	if u := s.uploader.Load(); u != nil && u.Age() > staleBackupAge {
		out.Stale = true
	}
	backsUp := func(o raft.Server) bool { status, _ := s.Peers.LastState(o.ID); return status.BacksUp }
	if since := s.leaderSince.Load(); since != nil && slices.ContainsFunc(s.Peers.Others(), backsUp) {
		out.Age = time.Since(*since)
		out.FullAge = time.Since(*since)
		out.Stale = true
	}
	return out
}

// Run backs up the cluster whenever this master is the leader, until ctx is done.
func (s *Service) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	if s.Backups.Store != nil {
		wg.Go(func() { s.trackRecentIndex(ctx) })
	}
	if s.Backups.Store != nil && s.Backups.History {
		wg.Go(func() { s.trackDeletionsLoop(ctx) })
		wg.Go(func() { s.drainDeletionsLoop(ctx) })
	}
	for ctx.Err() == nil {
		l, changed := s.Leader.Get()
		stop := func() { s.leaderSince.Store(nil) }
		switch {
		case l.Self && s.Backups.Store != nil:
			stop = s.startShipper(ctx)
		case l.Self:
			s.leaderSince.Store(new(time.Now()))
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
		stop()
	}
}

// startShipper starts the backups for one term as the leader. The returned function stops them
// after a final upload, because there may be no next leader.
func (s *Service) startShipper(ctx context.Context) (stop func()) {
	termCtx, cancel := context.WithCancel(ctx)
	shipper := chain.NewShipper(s.Backups, chainSource{s}, s.Dir.Identity().ClusterID, &s.counters, s.Log)
	var uploader *mirror.Uploader
	var wg sync.WaitGroup
	wg.Go(func() { shipper.Run(termCtx) })
	if s.Backups.History {
		uploader = mirror.NewUploader(s.Backups, s.Dir.Identity().ClusterID, s.deletions, &s.counters, s.Log, s.History.Sources()...)
		wg.Go(func() { s.uploadHistoryLoop(termCtx, uploader) })
		wg.Go(func() { s.saveDeletionsLoop(termCtx, uploader) })
	}
	s.shipper.Store(shipper)
	s.uploader.Store(uploader)
	return func() {
		cancel()
		s.shipper.Store(nil)
		s.uploader.Store(nil)
		faulty := ctx.Err() != nil && s.Faulty()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shipperStopTimeout)
		defer cancel()
		err := await.Call(ctx, func() error {
			index, unused := s.appliedIndexAndUnused()
			if faulty || unused {
				wg.Wait()
				return nil
			}
			err := shipper.Flush(ctx, index)
			wg.Wait()
			if uploader != nil {
				err = errors.Join(err, s.uploadHistory(ctx, uploader))
			}
			return err
		})
		if err != nil {
			s.Log.Warn("failed to back up the latest changes: they are missing from the store until another master becomes the leader", slog.Any("err", err))
		}
	}
}

// uploadHistoryLoop uploads the history once every log interval. It uploads nothing while the
// cluster is unused.
func (s *Service) uploadHistoryLoop(ctx context.Context, u *mirror.Uploader) {
	for ok := true; ok; ok = await.Sleep(ctx, s.Backups.LogInterval) {
		if _, unused := s.appliedIndexAndUnused(); unused {
			continue
		}
		if err := s.uploadHistory(ctx, u); err != nil && ctx.Err() == nil {
			s.counters.Failures.Add(1)
			s.Log.Warn("backup failed and will be retried", slog.Any("err", err))
		}
	}
}

// trackDeletionsLoop writes the state's recent deletions to the master's disk. It keeps up with bulk
// deletions even if the backup store is slow or down.
func (s *Service) trackDeletionsLoop(ctx context.Context) {
	wasFailing := false
	for await.Sleep(ctx, deletionPollInterval) {
		state := s.State.Archive()
		// A hung disk must not hold up the shutdown.
		err := await.Call(ctx, func() error {
			return s.deletions.Record(ctx, mirror.State{Erased: state.Erased, Erasures: state.Erasures})
		})
		if err != nil && !wasFailing && ctx.Err() == nil {
			s.Log.Warn("failed to keep deletions for the backup store; will retry", slog.Any("err", err))
		}
		wasFailing = err != nil
	}
}

// drainDeletionsLoop lets a follower upload the deletions that the leader has missed, and drop the others.
func (s *Service) drainDeletionsLoop(ctx context.Context) {
	for await.Sleep(ctx, s.Backups.LogInterval) {
		if s.uploader.Load() == nil {
			// The leader reports the store's failures. A hung file system must not hold up the shutdown.
			_ = await.Call(ctx, func() error {
				return s.deletions.Drain(ctx, s.Backups.Repository, s.Dir.Identity().ClusterID, s.historyState())
			})
		}
	}
}

// saveDeletionsLoop uploads the tracked deletions once a second, even during a long pass of the
// uploader.
func (s *Service) saveDeletionsLoop(ctx context.Context, u *mirror.Uploader) {
	for await.Sleep(ctx, time.Second) {
		// Ignore the error, because the next regular upload of the history also saves the
		// deletions, and reports any failure.
		_ = u.SaveDeletions(ctx, s.historyState())
	}
}

func (s *Service) uploadHistory(ctx context.Context, u *mirror.Uploader) error {
	return u.Pass(ctx, s.historyState())
}

func (s *Service) historyState() mirror.State {
	// Read the deletions from the state. The archive that is uploaded already knows all of them.
	state := s.State.Archive()
	return mirror.State{Now: time.Unix(0, s.Now()), Erased: state.Erased, Erasures: state.Erasures, Complete: s.History.Copy().Done}
}

// trackRecentIndex samples the applied index once every log interval, and keeps recentIndex up to
// date.
func (s *Service) trackRecentIndex(ctx context.Context) {
	var samples []uint64
	for ok := true; ok; ok = await.Sleep(ctx, s.Backups.LogInterval) {
		samples = append(samples[max(0, len(samples)-retainedLogIntervals):], max(s.Applier.Index(), 1))
		s.recentIndex.Store(samples[0])
	}
}

// appliedIndexAndUnused returns the last applied index, and whether the cluster has never been used.
func (s *Service) appliedIndexAndUnused() (index uint64, unused bool) {
	s.State.View(func(m *fsm.Machine) {
		index, _, _ = m.Position()
		unused = m.NeverUsed()
	})
	return index, unused
}
