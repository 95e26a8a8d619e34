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
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/notify"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// A locked cluster speaks TLS only. The table says whether it is; each master also keeps it
// in its data directory, for the time before it has read its log. A cluster that is formed
// with a key is locked from its first start on, one that is not can be locked later.

// Lock has the gate, and the data directory, follow the table.
type Lock struct {
	gate *trust.Negotiator
	dir  *datadir.Dir
	log  *slog.Logger

	wake      notify.Wakeup
	applied   atomic.Pointer[fsm.Lock]         // as applied last
	persisted atomic.Pointer[datadir.Security] // only the starting goroutine changes it, then run

	mu       sync.Mutex
	failures map[string]int // by master, while a cluster forms
}

// OpenLock sets the gate by what the data directory says. Call it before any port answers.
func OpenLock(gate *trust.Negotiator, dir *datadir.Dir, log *slog.Logger) (*Lock, error) {
	lk := &Lock{gate: gate, dir: dir, log: log, wake: notify.NewWakeup()}
	return lk, lk.open()
}

// failuresBeforeWarning is how many tries in a row another master hangs up, before it is worth a word.
const failuresBeforeWarning = 50

// Failed hears that another master was not reached while a cluster forms, and says once when
// the key or the user may be the reason.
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
	if lk.failures[name]++; lk.failures[name] == failuresBeforeWarning {
		lk.log.Warn("a master does not trust this one", slog.String("peer", name), slog.String("err", reason))
	}
}

// ErrNoKey ends a master that lost its flag for the key.
var ErrNoKey = errors.New("this data belongs to a locked cluster: start the master with --cluster-key-file")

func (lk *Lock) open() error {
	persisted, known, err := lk.dir.Security()
	if err != nil {
		return fault.FromDataDirError(err)
	}
	formed := lk.dir.Identity().Formed()
	if lk.gate == nil && formed && persisted.Locked {
		return &fault.Error{Kind: fault.Identity, Err: ErrNoKey}
	}
	if !formed && (known || lk.gate != nil) {
		return lk.persist(datadir.Security{Locked: lk.gate != nil})
	}
	lk.persisted.Store(&persisted)
	lk.gate.SetLocked(persisted.Locked)
	return nil
}

// persist writes the lock down before the gate follows it.
func (lk *Lock) persist(s datadir.Security) error {
	if err := lk.dir.SetSecurity(s); err != nil {
		return fault.FromDataDirError(err)
	}
	lk.persisted.Store(&s)
	lk.gate.SetLocked(s.Locked)
	return nil
}

// Applied takes in the table's lock. It does not wait.
func (lk *Lock) Applied(l fsm.Lock) {
	if last := lk.applied.Load(); last == nil || *last != l {
		lk.applied.Store(&l)
		lk.wake.Notify()
	}
}

// run follows the table until ctx ends. What an older table said does not count: a master
// that starts reads through all that it has applied before.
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
		if lk.gate == nil && l.Locked {
			fatal(&fault.Error{Kind: fault.Identity, Err: ErrNoKey})
			return
		}
		if err := lk.persist(datadir.Security{Locked: l.Locked, Changes: l.Changes}); err != nil {
			fatal(err)
			return
		}
		lk.log.Info("lock changed", slog.Bool("locked", l.Locked))
	}
}

// currentLock is the lock that a new member has to follow. A table that never had one says
// nothing: a cluster that was formed while a member was silent is locked only by what its
// masters remember.
func (mgr *Manager) currentLock() fsm.Lock {
	if l := mgr.State.ClusterLock(); l.Changes > 0 {
		return l
	}
	persisted := mgr.Lock.persisted.Load()
	return fsm.Lock{Locked: persisted.Locked, Changes: persisted.Changes}
}

// recordLock has the table say that the cluster is locked, once its level allows that, where
// so far only its masters remember it.
func (mgr *Manager) recordLock(ctx context.Context) {
	due := func() bool {
		return mgr.State.FeatureLevel() >= feature.Lock && mgr.State.ClusterLock().Changes == 0 && mgr.Lock.persisted.Load().Locked
	}
	if !due() || !mgr.changeMu.TryLock() {
		return
	}
	defer mgr.changeMu.Unlock()
	if !due() { // an operator was faster, and may have unlocked it
		return
	}
	ctx, cancel := context.WithTimeout(ctx, recordInterval)
	defer cancel()
	if _, _, err := mgr.Propose(ctx, mgr.lockCommand(true)); err != nil {
		mgr.Log.Debug("lock not recorded", slog.Any("err", err)) // the next look tries again
	}
}

func (mgr *Manager) lockCommand(locked bool) *fsmpb.Command {
	return &fsmpb.Command{
		Principal: "master:" + mgr.Self.Name, Kind: &fsmpb.Command_SetLock{SetLock: &fsmpb.SetLock{Locked: locked}},
	}
}

// lockPropagationTimeout is how long the members may take to follow a change of the lock.
const lockPropagationTimeout = 10 * time.Second

// SetLock has all masters speak TLS only, or plain text as well, and returns when all do.
// With dryRun it only says whether it could. Errors: *NotLeaderError, ErrUncertain,
// ErrChangeInProgress, ErrCannotChangeLock, ErrCannotRaiseLevel, and those of Propose.
func (mgr *Manager) SetLock(ctx context.Context, locked, dryRun bool) error {
	return mgr.withChangeLock(func(*raft.Raft) error {
		if mgr.State.FeatureLevel() < feature.Lock {
			return fmt.Errorf("%w: that needs feature level 2: see taskraft cluster finalize", fault.ErrCannotRaiseLevel)
		}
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

// checkMembers asks every member now, and returns ErrCannotChangeLock with what is lacking there.
func (mgr *Manager) checkMembers(ctx context.Context, findProblem func(peers.Info) string) error {
	responses := mgr.Peers.RollCall(ctx, peers.MemberTimeout, nil)
	var problems []string
	for _, s := range mgr.Peers.Servers() {
		info, reason := mgr.Info(), ""
		if s.ID != mgr.Peers.Self {
			status, ok := responses[s.ID]
			if info = status.Info; !ok {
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

// awaitLock waits until every member has followed the table.
func (mgr *Manager) awaitLock(ctx context.Context, locked bool) error {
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
