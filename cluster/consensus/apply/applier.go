package apply

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/apply/kindstats"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/cluster/store/erasure"
	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/cluster/store/spill"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/notify"
)

// Config holds the replicated state, and the components that an Applier notifies of its changes.
type Config struct {
	Name   string // this master's name
	GetLog func(index uint64, l *raft.Log) error
	State  *leader.State
	Log    *slog.Logger
	// OnApplied is called for each applied entry, in log order, with the state's write lock held.
	OnApplied func(*fsm.Applied)
	// OnReplaced is called when the state machine has been replaced, with the state's write lock
	// held.
	OnReplaced func(*fsm.Machine)
	// OnClusterChange is called when the first entry of a term or a membership change has been
	// applied. It must not block.
	OnClusterChange func()
	// OnClusterLock receives whether the cluster requires TLS, after each batch and after the state
	// machine has been replaced. It is called with the state's write lock held, and must not block.
	OnClusterLock func(fsm.Lock)
	Tokens        *notify.Value[*fsm.Tokens]
	Fatal         func(*fault.Error)
	NewSpill      func() *fsm.Spill // creates the Spill for a new state machine
	// SpillStore holds the files to which the state machines move tasks from memory.
	SpillStore  *spill.Store
	LocalWriter *snapshots.LocalWriter

	// AwaitHistory waits until the archive and the event log are durable. It is called before a
	// snapshot is completed (see snapshots.StateWriter).
	AwaitHistory func() error

	// ApplyHook is called after each applied entry, and RestoreHook after a snapshot has replaced
	// the state. Only simulators set them.
	ApplyHook   func(l *raft.Log, done *fsm.Applied, hash uint64)
	RestoreHook func(index uint64)
}

// Applier is the state machine as Raft sees it. It implements raft.BatchingFSM, whose methods Raft
// calls from one goroutine.
type Applier struct {
	Config
	ctx context.Context // canceled when the node begins to stop

	hashes    Hashes
	events    eventWriter
	archive   *archive.Archive // nil in unit tests
	output    outputNotifier
	erased    erasure.Set
	samples   []leader.Sample // a buffer for one entry
	attempts  attemptCounter
	kinds     kindstats.Collector // guarded by the state's lock
	recorder  applyRecorder
	failed    bool
	decoder   fsm.Decoder // decodes small entries
	lookahead lookahead
	stage     RestoreStage

	// minSnapshotIndex is the lowest snapshot index that leaves no gap before the log. It is set
	// while Raft starts, and is 0 afterwards.
	minSnapshotIndex uint64

	// index and term identify the last applied entry. Raft's AppliedIndex only means that an entry
	// has been sent to the applier.
	index, term atomic.Uint64
	level       atomic.Uint32 // the state's feature level
	// restoring is set while a backup is being restored. It is a copy of stage.isActive() that
	// other goroutines can read.
	restoring   atomic.Bool
	snapshotEnd atomic.Pointer[peers.LogEnd] // the last entry of the snapshot that the state was last restored from
}

// New returns an Applier. It aborts long operations when ctx is done.
func New(ctx context.Context, cfg Config) *Applier {
	return &Applier{Config: cfg, ctx: ctx, recorder: newApplyRecorder(cfg.Name, cfg.Log), stage: RestoreStage{GetLog: cfg.GetLog}}
}

// SetHistoryStores sets the stores that receive the history. Call it before Raft starts.
func (a *Applier) SetHistoryStores(ring *events.Ring, taskArchive *archive.Archive, out *output.Store) {
	a.events.ring = ring
	a.archive = taskArchive
	a.output.store = out
}

// SetMinSnapshotIndex makes Restore reject snapshots that end before index. It is for use while
// Raft starts, and 0 removes the limit.
func (a *Applier) SetMinSnapshotIndex(index uint64) { a.minSnapshotIndex = index }

// notApplied is the response for an entry that the state machine has not applied as a command. The
// proposer must treat the outcome as unknown.
type notApplied struct{}

// Apply implements raft.FSM. Raft does not call it, because Applier also has ApplyBatch.
func (a *Applier) Apply(l *raft.Log) any { return a.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM. Consecutive small entries are decoded first, and then
// applied under one acquisition of the lock.
func (a *Applier) ApplyBatch(logs []*raft.Log) []any {
	if a.SpillStore != nil { // nil in unit tests
		if wait := a.SpillStore.Delay(); wait > 0 {
			await.Sleep(a.ctx, wait)
		}
	}
	out := make([]any, len(logs))
	for i := range out {
		out[i] = notApplied{}
	}
	for done := 0; done < len(logs) && !a.failed; {
		n := slices.IndexFunc(logs[done:], func(l *raft.Log) bool { return isLarge(l) || (l.Type == raft.LogCommand && IsRestoreEntry(l.Data)) })
		a.lookahead.start(logs[done+1:], logs[done].Index-1)
		switch {
		case n == 0 && isLarge(logs[done]):
			n = 1
			a.applyLarge(logs[done], out[done:])
		case n == 0:
			n, out[done] = 1, a.applyRestore(logs[done])
		case n < 0:
			n = len(logs) - done
			fallthrough
		default:
			a.applySmall(logs[done:done+n], out[done:])
		}
		done += n
	}
	return out
}

func (a *Applier) applySmall(logs []*raft.Log, out []any) {
	entries, err := a.decode(logs)
	defer a.decoder.Reset()
	a.commit(logs[:len(entries)], entries, out)
	if err != nil {
		a.fail(logs[len(entries)].Index, err)
	}
}

func (a *Applier) applyLarge(l *raft.Log, out []any) {
	d := a.lookahead.take(l)
	defer d.release()
	if e, err := d.entry(); err != nil {
		a.fail(l.Index, err)
	} else {
		a.commit([]*raft.Log{l}, []*fsm.Entry{e}, out)
	}
}

// DecodeAhead starts decoding the large entries among those that are being written to the log. Any
// goroutine may call it.
func (a *Applier) DecodeAhead(logs []*raft.Log) { a.lookahead.start(logs, a.index.Load()) }

// applyRestore applies an entry of a restore. It builds the new state machine without holding the
// lock, which is safe because only this goroutine modifies the current one.
func (a *Applier) applyRestore(l *raft.Log) any {
	restored, err := a.stage.Apply(a.ctx, l, a.State.Unguarded(), a.NewSpill)
	switch {
	case err != nil && a.ctx.Err() != nil: // the node is stopping, and will apply the entry again after a restart
		a.failed = true
		return notApplied{}
	case err != nil:
		a.fail(l.Index, err)
		return notApplied{}
	case restored == nil:
		a.commit([]*raft.Log{l}, []*fsm.Entry{nil}, nil)
	default:
		a.State.Replace(restored, func() {
			a.publishReplacement(restored)
			a.kinds.Reset(0) // the restored state still has the time of its backup
			a.output.backupRestored()
			a.recorder.record(l, nil)
			a.callApplyHook(restored, l, nil)
			a.OnApplied(&fsm.Applied{Index: l.Index, Term: l.Term})
			a.Log.Info("state restored from a backup in the log", slog.Uint64("index", l.Index), slog.Uint64("term", l.Term))
		})
	}
	return &fsm.Applied{Index: l.Index, Term: l.Term}
}

// stopIfLevelUnsupported stops the node if an entry has raised the feature level above the level of
// this binary, which could then not read its own next snapshot. The caller holds the state's write
// lock.
func (a *Applier) stopIfLevelUnsupported(m *fsm.Machine, index uint64) {
	if level := m.FeatureLevel(); level > fsm.Level && !a.failed {
		a.fail(index, fmt.Errorf("the feature level was raised to %d, but this version supports only %d: %w", level, fsm.Level, fsm.ErrNewer))
	}
}

// decode decodes logs up to the first error, and returns the entries before it. Entries that are
// not commands, such as configuration changes, are nil.
func (a *Applier) decode(logs []*raft.Log) ([]*fsm.Entry, error) {
	entries := make([]*fsm.Entry, 0, len(logs))
	for _, l := range logs {
		var e *fsm.Entry
		if l.Type == raft.LogCommand {
			var err error
			if e, err = a.decoder.Entry(l.Data); err != nil {
				return entries, err
			}
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// commit calls commitLocked with the state's write lock held.
func (a *Applier) commit(logs []*raft.Log, entries []*fsm.Entry, out []any) {
	if len(logs) == 0 {
		return
	}
	a.State.Update(func(m *fsm.Machine) { a.commitLocked(m, logs, entries, out) })
}

// commitLocked applies decoded entries to m, publishes their effects, and stores their results in
// out. A nil entry only advances the applied index. The caller holds the state's write lock.
func (a *Applier) commitLocked(m *fsm.Machine, logs []*raft.Log, entries []*fsm.Entry, out []any) {
	for i, l := range logs {
		if entries[i] == nil {
			m.SetApplied(l.Index, l.Term)
			a.events.ring.AppendEmpty(l.Index)
			a.recorder.record(l, nil)
			a.callApplyHook(m, l, nil)
			a.OnApplied(&fsm.Applied{Index: l.Index, Term: l.Term}) // readers may wait for this index
			if l.Type == raft.LogConfiguration {
				a.OnClusterChange()
			}
			continue
		}
		done := m.Apply(l.Index, l.Term, entries[i])
		a.stage.ObserveEntry(l.Term, m)
		a.hashes.add(peers.StateHash{Index: l.Index, Hash: m.Hash()})
		a.Tokens.Set(m.Tokens()) // publish before responding, because the client may use a new token immediately
		a.erased.Update(new(m.Archive()))
		a.OnApplied(done)
		_, _, now := m.Position()
		a.events.writeEntry(done, entries[i].Commands, now)
		if a.archive != nil {
			a.archive.Record(done, m.Archive(), now)
		}
		a.output.entryApplied(done.Events, m.Archive(), now)
		a.samples = leader.AppendSamples(a.samples[:0], done.Events)
		a.attempts.count(a.samples)
		a.kinds.Record(a.samples, now)
		clear(a.samples) // frees the tasks
		a.recorder.record(l, done)
		a.callApplyHook(m, l, done)
		done.Release()
		out[i] = done
	}
	a.OnClusterLock(m.Lock())
	a.events.ring.Publish()
	a.recorder.flush()
	last := logs[len(logs)-1]
	a.publishPosition(m, last.Index, last.Term)
	a.stopIfLevelUnsupported(m, last.Index)
}

// callApplyHook reports an applied entry to the simulator, if there is one. done is nil if the
// entry is not for the state machine. The caller holds the state's write lock.
func (a *Applier) callApplyHook(m *fsm.Machine, l *raft.Log, done *fsm.Applied) {
	if a.ApplyHook != nil {
		a.ApplyHook(l, done, m.Hash())
	}
}

// publishPosition publishes the applied index and term, the feature level, and whether a restore is
// being staged. The caller holds the state's write lock.
func (a *Applier) publishPosition(m *fsm.Machine, index, term uint64) {
	a.level.Store(uint32(m.FeatureLevel()))
	a.restoring.Store(a.stage.isActive())
	a.index.Store(index)
	if a.term.Swap(term) != term {
		a.OnClusterChange()
	}
}

// fail stops the node because of the entry at index. No further entries are applied.
func (a *Applier) fail(index uint64, err error) {
	a.failed = true
	a.Fatal(fault.FromDecodeError(fmt.Errorf("apply entry %d: %w", index, err)))
}

// Restore implements raft.FSM. It reads the entire snapshot before it replaces the state, so an
// error leaves the old state intact.
func (a *Applier) Restore(r io.ReadCloser) error {
	defer r.Close()
	if a.failed {
		return errors.New("the state machine has stopped")
	}
	m, err := snapshots.ReadState(r, a.NewSpill())
	if err != nil {
		if errors.Is(err, fsm.ErrNewer) {
			a.Fatal(fault.FromDecodeError(err))
		}
		return fmt.Errorf("restore snapshot: %w", err)
	}
	index, term, _ := m.Position()
	if index < a.minSnapshotIndex {
		return fmt.Errorf("restore snapshot: it ends at entry %d, at least %d is needed", index, a.minSnapshotIndex)
	}
	a.State.Replace(m, func() {
		a.stage.reset()
		a.publishReplacement(m)
		a.snapshotEnd.Store(&peers.LogEnd{Term: term, Index: index})
		if a.RestoreHook != nil {
			a.RestoreHook(index)
		}
		a.Log.Info("state restored from a snapshot", slog.Uint64("index", index), slog.Uint64("term", term))
	})
	return nil
}

// publishReplacement resets everything that is derived from the state to match m, the newly
// installed state machine. The caller holds the state's write lock.
func (a *Applier) publishReplacement(m *fsm.Machine) {
	index, term, now := m.Position()
	a.hashes.reset(peers.StateHash{Index: index, Hash: m.Hash()})
	a.erased.Reset(new(m.Archive()))
	a.events.ring.SkipTo(index)
	if a.archive != nil {
		a.archive.ResetState(m.Archive(), now)
	}
	a.output.stateReplaced(m.Archive(), now)
	a.kinds.Reset(now)
	a.publishPosition(m, index, term)
	a.OnClusterLock(m.Lock())
	a.Tokens.Set(m.Tokens())
	a.OnReplaced(m)
}

// KindStats returns the recent statistics of each queue and kind, as of the cluster's time now. The
// caller holds the state's read lock, under which it has received m.
func (a *Applier) KindStats(m *fsm.Machine, q kindstats.Query, now int64) kindstats.Report {
	return a.kinds.Report(m, q, now)
}

// Snapshot implements raft.FSM. It takes a copy-on-write snapshot of the state, which is almost
// instantaneous.
func (a *Applier) Snapshot() (raft.FSMSnapshot, error) {
	if a.failed {
		return nil, errors.New("the state machine has stopped")
	}
	if a.stage.isActive() {
		return nil, errRestoreInProgress
	}
	a.LocalWriter.SealIfRequested(a.SpillStore)
	var frozen *fsm.Snapshot
	a.State.Update(func(m *fsm.Machine) { frozen = m.SnapshotWithIndexes() })
	view := func(read func()) { a.State.View(func(*fsm.Machine) { read() }) }
	return snapshots.StateWriter{Frozen: frozen, Local: a.LocalWriter, Fatal: a.Fatal, View: view, AwaitHistory: a.AwaitHistory}, nil
}
