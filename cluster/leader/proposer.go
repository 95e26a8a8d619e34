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

// These are the limits of the proposer. Every entry costs each master an fsync. Once
// maxInFlightIfSmallBacklog entries are in flight, the next entry therefore waits until it has
// minPipelinedBytes. That delays callers less than the fsyncs of many small entries would.
const (
	maxInFlightIfSmallBacklog = 1         // entries that may be in flight if the backlog is below minPipelinedBytes
	maxInFlight               = 4         // entries that may be in flight if the backlog is large
	minPipelinedBytes         = 64 << 10  // backlog size that justifies another entry in flight
	maxInFlightBytes          = 4 << 20   // total size of the entries in flight
	maxEntryBytes             = 256 << 10 // size of an entry with several commands
	maxCommandBytes           = 1280 << 10

	defaultQueueDepth = 8192
)

// errTooLarge indicates a bug in the caller, which must reject oversized commands before it
// proposes them.
var errTooLarge = errors.New("command is larger than an entry may be")

// entryPhase determines the position of a command within an entry. Lower phases are applied first.
type entryPhase uint8

const (
	phaseSession entryPhase = iota
	phaseReport
	phaseTick
	// phaseFailure follows the Tick. A worker cancels its handler at the attempt's deadline, and
	// immediately reports the handler's error. If that report were applied before the Tick, it
	// would turn the timeout into an ordinary failure.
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

// estimateTransitions returns an upper bound on the transitions that a command causes, or 1 if the
// command does not reveal their number.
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
	case *fsmpb.Command_Kill:
		return len(k.Kill.GetTasks())
	case *fsmpb.Command_Update:
		return len(k.Update.GetTasks())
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
	case *fsmpb.Command_SaveProgress:
		return len(k.SaveProgress.GetItems())
	case *fsmpb.Command_UpdateSession:
		return 1 + int(min(k.UpdateSession.GetPollMax(), fsm.MaxSlots))
	default:
		return 1
	}
}

// The states of a proposal.
const (
	proposalQueued uint32 = iota
	// proposalTaken means that the proposal is in an entry. It can no longer be withdrawn, and only
	// the log determines whether it is applied.
	proposalTaken
	proposalWithdrawn
)

// proposal is a command on its way into the log, with the channel on which its caller waits for the
// result.
type proposal struct {
	cmd         *fsmpb.Command
	phase       entryPhase
	size        int
	transitions int
	hooks       applyHooks
	state       atomic.Uint32
	done        chan proposalResult // has a buffer of one
}

// applyHooks specifies work that must be done in the same apply as a command.
type applyHooks struct {
	attach *pendingAttach // if set, the attach request whose stream must be registered
	poll   *pendingPoll   // if set, the poll whose reserved tasks must be released
}

type proposalResult struct {
	res fsm.Result
	pos Position
	err error
}

// newProposal returns a proposal from the pool, or allocates one.
func (e *Engine) newProposal() *proposal {
	if p, ok := e.proposalPool.Get().(*proposal); ok {
		return p
	}
	return &proposal{done: make(chan proposalResult, 1)}
}

// recycleProposal returns a proposal to the pool. Its result must have been received, unless it was
// never queued.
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

// Propose replicates a command, waits until it has been applied, and returns its result.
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

// propose adds the context's token to a command, runs admission control, and commits the command.
func (l *leadership) propose(ctx context.Context, cmd *fsmpb.Command, hooks applyHooks) (fsm.Result, Position, error) {
	TokenFromContext(ctx).attachTo(cmd)
	d := classifyDemand(cmd)
	if err := l.admit(ctx, cmd, d); err != nil {
		return fsm.Result{}, Position{}, err
	}
	res, pos, err := l.commit(ctx, cmd, hooks)
	switch {
	case d.chargeAfterApply:
		l.chargeRateLimit(cmd.Token, int(res.Count), true)
	case res.Outcome == fsm.NoBlob, slices.Contains(res.Outcomes, fsm.NoBlob): // refund the charge, because the caller uploads the blob and retries
		l.chargeRateLimit(cmd.Token, -d.tasks, true)
	case res.Outcome == fsm.BlobsFull && cmd.GetOpenBlob().GetNoDisk():
		err = ErrDiskLow
	}
	return res, pos, err
}

// commit queues a command without admission control, and waits for its result.
func (l *leadership) commit(ctx context.Context, cmd *fsmpb.Command, hooks applyHooks) (fsm.Result, Position, error) {
	size := fsm.EncodedSize(cmd) + 8 // includes the framing
	if size > maxCommandBytes {
		return fsm.Result{}, Position{}, fmt.Errorf("propose %d bytes: %w", size, errTooLarge)
	}
	p := l.e.newProposal()
	p.cmd = cmd
	p.phase = commandPhase(cmd)
	p.size = size
	p.transitions = estimateTransitions(cmd)
	p.hooks = hooks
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

// abandon handles a proposal whose context has ended. A proposal that is not yet in an entry is
// withdrawn, and never applied. Otherwise its outcome is unknown, except after ErrCallerRejected.
func (p *proposal) abandon(ctx context.Context) (fsm.Result, Position, error) {
	if p.state.CompareAndSwap(proposalQueued, proposalWithdrawn) {
		return fsm.Result{}, Position{}, ctx.Err() // the proposer will drop the proposal
	}
	if errors.Is(context.Cause(ctx), ErrCallerRejected) {
		a := <-p.done // arrives at the latest when the leadership ends
		return a.res, a.pos, a.err
	}
	select {
	case a := <-p.done: // the result arrived concurrently
		return a.res, a.pos, a.err
	default:
		return fsm.Result{}, Position{}, fmt.Errorf("%w: %w", ErrUncertain, context.Cause(ctx))
	}
}

// enqueue adds a proposal to its inbox. If it returns an error, the command is not proposed.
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

// proposeEntries is the proposer's loop, which builds and appends entries. While entries are in
// flight, commands accumulate for the next one.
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

// awaitEntries waits for the futures of the in-flight entries, in log order. Normally applied has
// already delivered an entry's results. awaitEntries settles the other entries, mostly by failing
// them.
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
			// The entry was applied, but leadership.applied did not deliver its results, so deliver
			// them here.
			if err == nil {
				l.deliverResults(nil, f, a)
				l.recheckReservations(f)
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
