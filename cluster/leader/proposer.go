package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Bounds of the proposer. Every entry costs each master an fsync. Beyond eagerInFlight an
// entry therefore waits until it is large enough: this delays a caller less than the
// fsyncs of many small entries would.
const (
	eagerInFlight     = 1         // entries, however small
	maxInFlight       = 4         // entries, when worthwhile bytes wait
	minPipelinedBytes = 64 << 10  // bytes of proposals
	maxInFlightBytes  = 4 << 20   // of these entries
	maxEntryBytes     = 256 << 10 // of several commands
	maxCommandBytes   = 1280 << 10

	defaultQueueDepth = 8192
)

// errTooLarge is a bug in the caller: such commands are refused before they get here.
var errTooLarge = errors.New("command is larger than an entry may be")

// entryPhase is a command's place inside an entry.
type entryPhase uint8

const (
	phaseSession entryPhase = iota
	phaseReport
	phaseTick
	// A worker cancels its handler at the attempt's deadline, and reports the handler's error at once. Ahead of the Tick,
	// that report would turn the timeout into an ordinary failure.
	phaseFailure
	phaseSubmit
	phaseAssign
	numPhases
)

func commandPhase(cmd *fsmpb.Command) entryPhase {
	switch cmd.GetKind().(type) {
	case *fsmpb.Command_OpenSession, *fsmpb.Command_UpdateSession, *fsmpb.Command_CloseSession, *fsmpb.Command_ExpireSession:
		return phaseSession
	case *fsmpb.Command_Complete, *fsmpb.Command_Release, *fsmpb.Command_Cancel, *fsmpb.Command_CancelBatch:
		return phaseReport
	case *fsmpb.Command_Tick:
		return phaseTick
	case *fsmpb.Command_Fail:
		return phaseFailure
	case *fsmpb.Command_Assign:
		return phaseAssign
	default:
		return phaseSubmit
	}
}

// estimateTransitions bounds how many transitions a command makes, where that is known.
func estimateTransitions(cmd *fsmpb.Command) int {
	switch k := cmd.GetKind().(type) {
	case *fsmpb.Command_Submit:
		return len(k.Submit.GetTasks())
	case *fsmpb.Command_Complete:
		n := len(k.Complete.GetItems())
		for _, c := range k.Complete.GetItems() {
			n += len(c.GetFollowUp())
		}
		return n
	case *fsmpb.Command_Fail:
		n := len(k.Fail.GetItems())
		for _, f := range k.Fail.GetItems() {
			n += len(f.GetSuspend().GetStart())
		}
		return n
	case *fsmpb.Command_Checkpoint:
		n := len(k.Checkpoint.GetItems())
		for _, s := range k.Checkpoint.GetItems() {
			n += len(s.GetStart())
		}
		return n
	case *fsmpb.Command_Release:
		return len(k.Release.GetItems())
	case *fsmpb.Command_Cancel:
		return len(k.Cancel.GetTasks())
	case *fsmpb.Command_Retry:
		if len(k.Retry.GetArchived())+len(k.Retry.GetArchivedBlobs()) > 0 {
			return fsm.MaxReloaded
		}
		return len(k.Retry.GetTasks())
	case *fsmpb.Command_Fire:
		return transitionsPerFireItem * len(k.Fire.GetItems())
	case *fsmpb.Command_Delete:
		return len(k.Delete.GetTasks())
	case *fsmpb.Command_ReleaseAttachments:
		return len(k.ReleaseAttachments.GetTasks())
	case *fsmpb.Command_UpdateSession:
		return 1 + int(min(k.UpdateSession.GetPollMax(), fsm.MaxSlots))
	default:
		return 1
	}
}

// The states of a proposal.
const (
	proposalQueued uint32 = iota
	proposalTaken         // in an entry: only the log can tell whether it is applied
	proposalWithdrawn
)

// proposal is one command on its way into the log, and where its caller waits.
type proposal struct {
	cmd         *fsmpb.Command
	phase       entryPhase
	size        int
	transitions int
	hooks       applyHooks
	state       atomic.Uint32
	done        chan proposalResult // buffered: 1
}

// applyHooks is what must happen while a command is applied.
type applyHooks struct {
	attach *pendingAttach // a stream is registered
	poll   *pendingPoll   // a poll's reservation ends
}

type proposalResult struct {
	res fsm.Result
	pos Position
	err error
}

// newProposal returns one from the pool, or a new one.
func (e *Engine) newProposal() *proposal {
	if p, ok := e.proposalPool.Get().(*proposal); ok {
		return p
	}
	return &proposal{done: make(chan proposalResult, 1)}
}

// recycleProposal takes a proposal back whose answer was received.
func (e *Engine) recycleProposal(p *proposal) {
	p.cmd, p.hooks = nil, applyHooks{}
	e.proposalPool.Put(p)
}

func (p *proposal) finish(a proposalResult) { p.done <- a }

// reject fails a proposal that is not in an entry, unless it is withdrawn.
func (p *proposal) reject(err error) {
	if p.state.CompareAndSwap(proposalQueued, proposalTaken) {
		p.finish(proposalResult{err: err})
	}
}

// Propose has one command applied and returns its result.
func (e *Engine) Propose(ctx context.Context, cmd *fsmpb.Command) (fsm.Result, Position, error) {
	l, err := e.activeLeadership()
	if err != nil {
		return fsm.Result{}, Position{}, err
	}
	switch k := cmd.GetKind().(type) {
	case *fsmpb.Command_Complete:
		l.keepWorkerAlive(ctx, k.Complete.GetWorker(), k.Complete.GetBoot())
	case *fsmpb.Command_Fail:
		l.keepWorkerAlive(ctx, k.Fail.GetWorker(), k.Fail.GetBoot())
	}
	if err := l.awaitClock(ctx); err != nil {
		return fsm.Result{}, Position{}, err
	}
	return l.propose(ctx, cmd, applyHooks{})
}

// propose queues a command of the context's caller and waits for its result.
func (l *leadership) propose(ctx context.Context, cmd *fsmpb.Command, hooks applyHooks) (fsm.Result, Position, error) {
	TokenFromContext(ctx).attachTo(cmd)
	d := classifyDemand(cmd)
	admitted, err := l.admit(ctx, cmd, d)
	if err != nil {
		return fsm.Result{}, Position{}, err
	}
	res, pos, err := l.commit(ctx, admitted, hooks)
	switch {
	case d.bulk:
		l.chargeRateLimit(cmd.Token, int(res.Count), true)
	case res.Outcome == fsm.NoBlob, slices.Contains(res.Outcomes, fsm.NoBlob): // the caller uploads it, and calls again
		l.chargeRateLimit(cmd.Token, -d.tasks, true)
	case res.Outcome == fsm.BlobsFull && cmd.GetOpenBlob().GetNoDisk():
		err = ErrDiskLow
	case admitted != cmd && len(res.Outcomes) == 1: // see snooze
		res.Outcomes = []fsm.Outcome{fsm.StaleTimedOut}
	}
	return res, pos, err
}

// commit is propose for a command that has been admitted.
func (l *leadership) commit(ctx context.Context, cmd *fsmpb.Command, hooks applyHooks) (fsm.Result, Position, error) {
	size := fsm.EncodedSize(cmd) + 8 // and its frame
	if size > maxCommandBytes {
		return fsm.Result{}, Position{}, fmt.Errorf("propose %d bytes: %w", size, errTooLarge)
	}
	p := l.e.newProposal()
	p.cmd, p.phase, p.size, p.transitions, p.hooks = cmd, commandPhase(cmd), size, estimateTransitions(cmd), hooks
	p.state.Store(proposalQueued)
	if err := l.enqueue(p); err != nil {
		l.e.recycleProposal(p)
		return fsm.Result{}, Position{}, err
	}
	select {
	case a := <-p.done:
		l.e.recycleProposal(p)
		return a.res, a.pos, a.err
	case <-ctx.Done():
		return p.abandon(ctx)
	}
}

// abandon withdraws a proposal whose caller has stopped waiting. Before it is in an entry
// it is not applied; afterwards its outcome is unknown.
func (p *proposal) abandon(ctx context.Context) (fsm.Result, Position, error) {
	if p.state.CompareAndSwap(proposalQueued, proposalWithdrawn) {
		return fsm.Result{}, Position{}, ctx.Err() // the proposer drops it
	}
	select {
	case a := <-p.done: // the answer came at the same moment
		return a.res, a.pos, a.err
	default:
		return fsm.Result{}, Position{}, fmt.Errorf("%w: %w", ErrUncertain, context.Cause(ctx))
	}
}

// enqueue queues a proposal. With an error it is not proposed.
func (l *leadership) enqueue(p *proposal) error {
	in := l.inbox
	if hasChunk(p.cmd) {
		in = l.chunks.inbox
	}
	switch in.put(p) {
	case inboxFull:
		l.e.counters.overloaded.Add(1)
		return ErrOverloaded
	case inboxClosed:
		return l.e.notLeaderError()
	}
	l.workReady.Notify()
	return nil
}

// proposeEntries is the proposer's loop. It builds one entry after the other; while
// entries are in flight, commands gather for the next.
func (l *leadership) proposeEntries() {
	defer close(l.toSettle)
	for {
		f, entry := l.buildEntry()
		if f == nil {
			select {
			case <-l.workReady:
				continue
			case <-l.closed:
				return
			}
		}
		b, err := fsm.EncodeEntry(make([]byte, 0, f.bytes+64), entry)
		if err != nil {
			f.future = failedFuture{fmt.Errorf("encode entry: %w", err)}
		} else {
			f.future = l.e.replicator.Append(b)
		}
		l.toSettle <- f
	}
}

// failedFuture is the result of an entry that was never proposed.
type failedFuture struct{ err error }

func (f failedFuture) Wait() (*fsm.Applied, error) { return nil, f.err }

// awaitEntries waits for the entries in flight, in log order. Entries that were applied
// have been answered by applied; the others fail here.
func (l *leadership) awaitEntries() {
	for f := range l.toSettle {
		a, err := f.future.Wait()
		if err == nil && a.NotLeader {
			err = &NotLeaderError{}
		}
		if nl, ok := errors.AsType[*NotLeaderError](err); ok && nl.Leader.Name == "" {
			err = l.e.notLeaderError()
		}
		l.mu.Lock()
		if !f.settled {
			if err == nil { // applied, but not seen by this leadership
				l.deliverResults(nil, f, a)
				l.recheckPlanned(f)
				l.flushStreams()
			} else {
				l.failEntry(f, err)
			}
			l.settleEntry(f)
			l.workReady.Notify()
		}
		l.recycleEntry(f)
		l.mu.Unlock()
	}
}
