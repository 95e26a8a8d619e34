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

	wake  notify.Wakeup
	table atomic.Pointer[fsm.Lock]         // as applied last
	kept  atomic.Pointer[datadir.Security] // only the starting goroutine changes it, then run

	mu       sync.Mutex
	failures map[string]int // by master, while a cluster forms
}

// OpenLock sets the gate by what the data directory says. Call it before any port answers.
func OpenLock(gate *trust.Negotiator, dir *datadir.Dir, log *slog.Logger) (*Lock, error) {
	k := &Lock{gate: gate, dir: dir, log: log, wake: notify.NewWakeup()}
	return k, k.open()
}

// hungUpFor is how many tries in a row another master hangs up, before it is worth a word.
const hungUpFor = 50

// Failed hears that another master was not reached while a cluster forms, and says once when
// the key or the user may be the reason.
func (k *Lock) Failed(name string, err error) {
	why := trust.Explain(err)
	if refused, ok := errors.AsType[*transport.RefusedError](err); ok && refused.Reason == transport.OtherUser {
		why = refused.ServerID
	}
	if why == "" && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)) {
		why = "hangs up: do all masters have the same cluster key, or none?"
	} else if why == "" {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.failures == nil {
		k.failures = make(map[string]int)
	}
	if k.failures[name]++; k.failures[name] == hungUpFor {
		k.log.Warn("a master does not trust this one", slog.String("peer", name), slog.String("err", why))
	}
}

// ErrNoKey ends a master that lost its flag for the key.
var ErrNoKey = errors.New("this data belongs to a locked cluster: start the master with --cluster-key-file")

func (k *Lock) open() error {
	kept, known, err := k.dir.Security()
	if err != nil {
		return fault.FromDataDirError(err)
	}
	formed := k.dir.Identity().Formed()
	if k.gate == nil && formed && kept.Locked {
		return &fault.Error{Kind: fault.Identity, Err: ErrNoKey}
	}
	if !formed && (known || k.gate != nil) {
		return k.keep(datadir.Security{Locked: k.gate != nil})
	}
	k.kept.Store(&kept)
	k.gate.SetLocked(kept.Locked)
	return nil
}

// keep writes the lock down before the gate follows it.
func (k *Lock) keep(s datadir.Security) error {
	if err := k.dir.SetSecurity(s); err != nil {
		return fault.FromDataDirError(err)
	}
	k.kept.Store(&s)
	k.gate.SetLocked(s.Locked)
	return nil
}

// Applied takes in the table's lock. It does not wait.
func (k *Lock) Applied(l fsm.Lock) {
	if last := k.table.Load(); last == nil || *last != l {
		k.table.Store(&l)
		k.wake.Notify()
	}
}

// run follows the table until ctx ends. What an older table said does not count: a master
// that starts reads through all that it has applied before.
func (k *Lock) run(ctx context.Context, fatal func(error)) {
	for {
		select {
		case <-k.wake:
		case <-ctx.Done():
			return
		}
		l := *k.table.Load()
		if l.Changes <= k.kept.Load().Changes {
			continue
		}
		if k.gate == nil && l.Locked {
			fatal(&fault.Error{Kind: fault.Identity, Err: ErrNoKey})
			return
		}
		if err := k.keep(datadir.Security{Locked: l.Locked, Changes: l.Changes}); err != nil {
			fatal(err)
			return
		}
		k.log.Info("lock changed", slog.Bool("locked", l.Locked))
	}
}

// presentLock is the lock that a new member has to follow. A table that never had one says
// nothing: a cluster that was formed while a member was silent is locked only by what its
// masters remember.
func (k *Manager) presentLock() fsm.Lock {
	if l := k.State.ClusterLock(); l.Changes > 0 {
		return l
	}
	kept := k.Lock.kept.Load()
	return fsm.Lock{Locked: kept.Locked, Changes: kept.Changes}
}

// recordLock has the table say that the cluster is locked, once its level allows that, where
// so far only its masters remember it.
func (k *Manager) recordLock(ctx context.Context) {
	due := func() bool {
		return k.State.FeatureLevel() >= feature.Lock && k.State.ClusterLock().Changes == 0 && k.Lock.kept.Load().Locked
	}
	if !due() || !k.changing.TryLock() {
		return
	}
	defer k.changing.Unlock()
	if !due() { // an operator was faster, and may have unlocked it
		return
	}
	ctx, cancel := context.WithTimeout(ctx, recordEvery)
	defer cancel()
	if _, _, err := k.Propose(ctx, k.lockCommand(true)); err != nil {
		k.Log.Debug("lock not recorded", slog.Any("err", err)) // the next look tries again
	}
}

func (k *Manager) lockCommand(locked bool) *fsmpb.Command {
	return &fsmpb.Command{
		Principal: "master:" + k.Self.Name, Kind: &fsmpb.Command_SetLock{SetLock: &fsmpb.SetLock{Locked: locked}},
	}
}

// lockedWithin is how long the members may take to follow a change of the lock.
const lockedWithin = 10 * time.Second

// SetLock has all masters speak TLS only, or plain text as well, and returns when all do.
// With dryRun it only says whether it could. Errors: *NotLeaderError, ErrUncertain,
// ErrChangeInProgress, ErrCannotChangeLock, ErrCannotRaiseLevel, and those of Propose.
func (k *Manager) SetLock(ctx context.Context, locked, dryRun bool) error {
	return k.change(func(*raft.Raft) error {
		if k.State.FeatureLevel() < feature.Lock {
			return fmt.Errorf("%w: that needs feature level 2: see taskraft cluster finalize", fault.ErrCannotRaiseLevel)
		}
		lacking := func(about peers.Info) string {
			switch {
			case about.Key == "":
				return "has no cluster key: start it with --cluster-key-file"
			case !locked && about.Strict:
				return "is not allowed to use plaintext: start it with --insecure"
			}
			return ""
		}
		if err := k.askMembers(ctx, lacking); err != nil || dryRun {
			return err
		}
		res, _, err := k.Propose(ctx, k.lockCommand(locked))
		switch {
		case err != nil:
			return fmt.Errorf("change the lock: %w", err)
		case res.Outcome != fsm.Accepted:
			return fmt.Errorf("%w: %s", fault.ErrCannotChangeLock, res.Outcome)
		}
		return k.awaitLock(ctx, locked)
	})
}

// askMembers asks every member now, and returns ErrCannotChangeLock with what is lacking there.
func (k *Manager) askMembers(ctx context.Context, lacking func(peers.Info) string) error {
	got := k.Peers.RollCall(ctx, peers.MemberTimeout, nil)
	var problems []string
	for _, s := range k.Peers.Servers() {
		about, why := k.Info(), ""
		if s.ID != k.Peers.Self {
			seen, ok := got[s.ID]
			if about = seen.Info; !ok {
				why = "does not answer: start it, or remove it first"
			}
		}
		if why == "" {
			why = lacking(about)
		}
		if why != "" {
			problems = append(problems, peers.NameOf(s.ID)+" "+why)
		}
	}
	if len(problems) > 0 {
		return fmt.Errorf("%w: %s", fault.ErrCannotChangeLock, strings.Join(problems, "; "))
	}
	return nil
}

// awaitLock waits until every member has followed the table.
func (k *Manager) awaitLock(ctx context.Context, locked bool) error {
	ctx, cancel := context.WithTimeout(ctx, lockedWithin)
	defer cancel()
	for {
		err := k.askMembers(ctx, func(about peers.Info) string {
			if about.Plain == locked {
				return "has not applied the change yet, and will do so when it can"
			}
			return ""
		})
		if err == nil || !await.Sleep(ctx, peers.RetryInterval) {
			return err
		}
	}
}
