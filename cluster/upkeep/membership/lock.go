package membership

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/notify"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// A locked cluster accepts only TLS. The lock is part of the replicated state. Each master also
// stores it in its data directory, for use before it has read its log. A cluster that is formed
// with a key is locked from its first start, and any other cluster can be locked later.

// Lock keeps the TLS negotiator and the data directory in sync with the lock in the replicated state.
type Lock struct {
	negotiator *trust.Negotiator
	dir        *datadir.Dir
	log        *slog.Logger

	wake      notify.Wakeup
	applied   atomic.Pointer[fsm.Lock]         // the lock in the state, as last applied
	persisted atomic.Pointer[datadir.Security] // the lock on disk; written by the starting goroutine, and later only by run

	mu       sync.Mutex
	failures map[string]int // failed connections during formation, by master name
}

// OpenLock configures the negotiator from the data directory. Call it before any port accepts
// connections.
func OpenLock(negotiator *trust.Negotiator, dir *datadir.Dir, log *slog.Logger) (*Lock, error) {
	lk := &Lock{negotiator: negotiator, dir: dir, log: log, wake: notify.NewWakeup()}
	return lk, lk.open()
}

// failuresBeforeWarning is how many connections to a master must fail for lack of trust before a
// warning is logged.
const failuresBeforeWarning = 50

// Failed records a failed connection to another master during formation. It logs one warning per
// master if the cluster key or the operating system user is the likely cause.
func (lk *Lock) Failed(name string, err error) {
	reason := trust.Explain(err)
	if refused, ok := errors.AsType[*transport.RefusedError](err); ok && refused.Reason == transport.OtherUser {
		reason = refused.ServerID
	}
	if reason == "" && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)) {
		reason = "hangs up: do all masters have the same cluster key, or none?"
	} else if reason == "" {
		return
	}
	lk.mu.Lock()
	defer lk.mu.Unlock()
	if lk.failures == nil {
		lk.failures = make(map[string]int)
	}
	lk.failures[name]++
	if lk.failures[name] == failuresBeforeWarning {
		lk.log.Warn("peer does not trust this master's credentials", slog.String("peer", name), slog.String("err", reason))
	}
}

// ErrNoKey is the fatal error of a master of a locked cluster that was started without the cluster
// key.
var ErrNoKey = errors.New("this data belongs to a locked cluster: start the master with --cluster-key-file")

func (lk *Lock) open() error {
	persisted, known, err := lk.dir.Security()
	if err != nil {
		return fault.FromDataDirError(err)
	}
	formed := lk.dir.Identity().Formed()
	if lk.negotiator == nil && formed && persisted.Locked {
		return &fault.Error{Kind: fault.Identity, Err: ErrNoKey}
	}
	if !formed && (known || lk.negotiator != nil) {
		return lk.persist(datadir.Security{Locked: lk.negotiator != nil})
	}
	lk.persisted.Store(&persisted)
	lk.negotiator.SetLocked(persisted.Locked)
	return nil
}

// persist writes the lock to disk, and then applies it to the negotiator.
func (lk *Lock) persist(s datadir.Security) error {
	if err := lk.dir.SetSecurity(s); err != nil {
		return fault.FromDataDirError(err)
	}
	lk.persisted.Store(&s)
	lk.negotiator.SetLocked(s.Locked)
	return nil
}

// Applied passes in the lock from the replicated state. It does not block.
func (lk *Lock) Applied(l fsm.Lock) {
	if last := lk.applied.Load(); last == nil || *last != l {
		lk.applied.Store(&l)
		lk.wake.Notify()
	}
}

// run watches the TLS-only setting in the replicated state, and writes each change to disk, until
// ctx is done. It ignores a setting that is not newer than the one on disk, because a starting
// master replays changes that it has already applied.
func (lk *Lock) run(ctx context.Context, fatal func(error)) {
	for {
		select {
		case <-lk.wake:
		case <-ctx.Done():
			return
		}
		l := *lk.applied.Load()
		if l.Changes <= lk.persisted.Load().Changes {
			continue
		}
		if lk.negotiator == nil && l.Locked {
			fatal(&fault.Error{Kind: fault.Identity, Err: ErrNoKey})
			return
		}
		if err := lk.persist(datadir.Security{Locked: l.Locked, Changes: l.Changes}); err != nil {
			fatal(err)
			return
		}
		lk.log.Info("requirement of TLS changed (cluster lock)", slog.Bool("locked", l.Locked))
	}
}

// currentLock returns the lock that a new member must adopt. If the state has never recorded a
// lock, it uses this master's persisted lock. A cluster that was formed while a member was
// unresponsive is locked only in its masters' data directories.
func (mgr *Coordinator) currentLock() fsm.Lock {
	if l := mgr.State.ClusterLock(); l.Changes > 0 {
		return l
	}
	persisted := mgr.Lock.persisted.Load()
	return fsm.Lock{Locked: persisted.Locked, Changes: persisted.Changes}
}

// recordLock copies the TLS-only setting into the replicated state if so far only the masters' data
// directories have it.
func (mgr *Coordinator) recordLock(ctx context.Context) {
	due := func() bool {
		return mgr.State.ClusterLock().Changes == 0 && mgr.Lock.persisted.Load().Locked
	}
	if !due() || !mgr.changeMu.TryLock() {
		return
	}
	defer mgr.changeMu.Unlock()
	// Check again with changeMu held. An operator may have changed the setting in the meantime, and
	// may have allowed plaintext.
	if !due() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, memberSyncInterval)
	defer cancel()
	if _, _, err := mgr.Propose(ctx, mgr.lockCommand(true)); err != nil {
		mgr.Log.Debug("failed to record the lock", slog.Any("err", err)) // the next round of recordMembers retries
	}
}

func (mgr *Coordinator) lockCommand(locked bool) *fsmpb.Command {
	return &fsmpb.Command{
		Principal: "master:" + mgr.Self.Name, Kind: &fsmpb.Command_SetLock{SetLock: &fsmpb.SetLock{Locked: locked}},
	}
}

// lockPropagationTimeout is how long the members may take to apply a change of the lock.
const lockPropagationTimeout = 10 * time.Second

// SetLock makes all masters accept only TLS, or plaintext as well, and returns once all have
// applied the change. With dryRun, it only checks whether that is possible. The errors are
// *NotLeaderError, ErrUncertain, ErrChangeInProgress, ErrCannotChangeLock, and
// those of Propose.
func (mgr *Coordinator) SetLock(ctx context.Context, locked, dryRun bool) error {
	return mgr.withChangeLock(func(*raft.Raft) error {
		findProblem := func(info peers.Info) string {
			switch {
			case info.Key == "":
				return "has no cluster key: start it with --cluster-key-file"
			case !locked && info.Strict:
				return "is not allowed to use plaintext: start it with --insecure"
			}
			return ""
		}
		if err := mgr.checkMembers(ctx, findProblem); err != nil || dryRun {
			return err
		}
		res, _, err := mgr.Propose(ctx, mgr.lockCommand(locked))
		switch {
		case err != nil:
			return fmt.Errorf("change the lock: %w", err)
		case res.Outcome != fsm.Accepted:
			return fmt.Errorf("%w: %s", fault.ErrCannotChangeLock, res.Outcome)
		}
		return mgr.awaitLock(ctx, locked)
	})
}

// checkMembers queries all members. It returns ErrCannotChangeLock with a list of those that do not
// respond, or for which findProblem returns a description.
func (mgr *Coordinator) checkMembers(ctx context.Context, findProblem func(peers.Info) string) error {
	responses := mgr.Peers.RollCall(ctx, peers.MemberTimeout, nil)
	var problems []string
	for _, s := range mgr.Peers.Servers() {
		info, reason := mgr.Info(), ""
		if s.ID != mgr.Peers.Self {
			status, ok := responses[s.ID]
			info = status.Info
			if !ok {
				reason = "does not answer: start it, or remove it first"
			}
		}
		if reason == "" {
			reason = findProblem(info)
		}
		if reason != "" {
			problems = append(problems, peers.NameOf(s.ID)+" "+reason)
		}
	}
	if len(problems) > 0 {
		return fmt.Errorf("%w: %s", fault.ErrCannotChangeLock, strings.Join(problems, "; "))
	}
	return nil
}

// awaitLock waits until every member accepts only TLS or, if locked is false, until every member
// accepts plaintext as well.
func (mgr *Coordinator) awaitLock(ctx context.Context, locked bool) error {
	ctx, cancel := context.WithTimeout(ctx, lockPropagationTimeout)
	defer cancel()
	for {
		err := mgr.checkMembers(ctx, func(info peers.Info) string {
			if info.Plain == locked {
				return "has not applied the change yet, and will do so when it can"
			}
			return ""
		})
		if err == nil || !await.Sleep(ctx, peers.RetryInterval) {
			return err
		}
	}
}
