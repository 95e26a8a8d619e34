package leader

import (
	"context"
	"errors"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Push workers are plain servers that the leader calls. For the dispatcher such a worker
// is a session with a stream like any other. What a stream worker does at its end of the
// stream is done here by a pushLink, which calls the worker.
//
//	list in the table ──► runPushLinks ──► pushLink per address ──► Attach, Stream
//	                                           │  ▲
//	                                           ▼  │
//	                                       PushWorker: Describe, Do, Stop, Check

// ErrConnRefused is returned by a PushWorker's calls when connections to its address are
// refused: the worker's process is dead.
var ErrConnRefused = errors.New("nobody listens")

// ErrProcessChanged is returned by a PushWorker's calls when another process answers than the
// one that was described, or one that knows a later term.
var ErrProcessChanged = errors.New("another process answers")

// PushDialer makes connections to push workers; package rpc implements it.
type PushDialer interface {
	// Dial does not wait; the calls do.
	Dial(addr string) (PushWorker, error)
}

// PushWorker is the connection to one push worker. Its calls may run concurrently.
type PushWorker interface {
	// Describe asks the worker for what it would send to attach, with the fences that it
	// has.
	Describe(ctx context.Context, from PushCaller) (Hello, error)
	// Do starts an attempt, or joins its execution, and returns the report when it has
	// ended. With join it starts nothing: ErrNoExecution.
	Do(ctx context.Context, from PushCaller, boot string, t *fsm.Task, now int64, join bool) (PushReport, error)
	// Stop asks for an execution to end; its report is returned by Do.
	Stop(ctx context.Context, from PushCaller, boot string, a Abort) error
	// Check sends the outcomes of reports and keeps the session alive. Without outcomes it
	// returns when the worker's state has changed, or when a heartbeat is due.
	Check(ctx context.Context, from PushCaller, boot string, outcomes []TaskOutcome) (PushState, error)
	Close() error
}

// ErrNoExecution is returned by Do when it should join an execution that the worker does not
// know.
var ErrNoExecution = errors.New("no such execution")

// PushCaller identifies the calling leader. A worker refuses calls of an earlier term.
type PushCaller struct {
	ClusterID string
	Term      uint64
	Level     uint32 // the table's feature level; not sent
}

// PushReport is a worker's report on one attempt; one of the fields is set.
type PushReport struct {
	Done   *fsmpb.Completion
	Failed *fsmpb.Failure
	Back   *fsmpb.Handback
}

// PushState is a worker's state.
type PushState struct {
	Draining bool // it takes no more tasks
	Goodbye  bool // it ends now
	// Steps are all the steps that it is running.
	Steps []StepReport
}

// runPushLinks runs a link for each address in the list, as the list changes, until the
// leadership ends.
func (l *leadership) runPushLinks() {
	ctx, cancel := context.WithCancel(l.ctx)
	defer cancel()
	links := make(map[string]*pushLink)
	for {
		want := make(map[string]bool)
		l.e.state.mu.RLock()
		for p := range l.e.state.machine.Pushes() {
			want[p.Addr] = true
		}
		l.e.state.mu.RUnlock()
		for addr := range want {
			if links[addr] == nil {
				links[addr] = l.startPushLink(ctx, addr)
			}
		}
		for addr, k := range links {
			if !want[addr] {
				k.cancel()
				delete(links, addr)
			}
		}
		select {
		case <-l.pushesChanged:
		case <-l.closed:
			cancel()
			return
		}
	}
}

// startPushLink starts the link to one address.
func (l *leadership) startPushLink(ctx context.Context, addr string) *pushLink {
	k := &pushLink{l: l, addr: addr, caller: PushCaller{ClusterID: l.e.cfg.ClusterID(), Term: l.term}}
	ctx, k.cancel = context.WithCancel(ctx)
	l.e.wg.Go(func() { k.run(ctx) })
	return k
}

// expirePushWorker expires the session of a worker whose process is known to be dead.
func (l *leadership) expirePushWorker(addr string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.sessionsByID {
		if s.pushAddr == addr && s.stream == nil && !s.expiring {
			s.connRefused = true
			l.expireSession(s)
		}
	}
}
