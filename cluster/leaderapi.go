package cluster

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Propose replicates one command and waits for its result. A rejection by the state machine is in
// the Result. Like the other calls in this file, Propose takes the caller's token from ctx (see
// leader.WithToken).
//
// After a *NotLeaderError, ErrOverloaded, ErrDiskLow or *fault.LevelError, the command was not applied.
// After ErrUncertain, it may have been applied.
func (n *Node) Propose(ctx context.Context, cmd *fsmpb.Command) (fsm.Result, leader.Position, error) {
	if err := n.checkLevel(cmd); err != nil {
		return fsm.Result{}, leader.Position{}, err
	}
	return n.engine.Propose(ctx, cmd)
}

// Read waits until the requested consistency level is met, and then calls f with the state machine
// under the read lock. f must return quickly and must not retain the machine. It may retain
// records, which are immutable.
func (n *Node) Read(ctx context.Context, o leader.ReadOptions, f func(*fsm.Machine)) (leader.Position, error) {
	if err := n.history.CheckMinIndex(ctx, o.MinIndex); err != nil {
		return leader.Position{}, err
	}
	p, err := n.engine.Read(ctx, o, f)
	if err == nil && o.Level == leader.Stale {
		p.Age = n.Position().Age
	}
	return p, err
}

// WaitTask waits until a task is in a terminal state or the duration wait has elapsed, and returns
// the task's current record. If the state has no such task, t is nil, and known reports whether the
// task once existed and has been removed. The error is a *NotLeaderError or ctx.Err().
func (n *Node) WaitTask(ctx context.Context, id uint64, wait time.Duration) (t *fsm.Task, known bool, p leader.Position, err error) {
	return n.engine.WaitTask(ctx, id, wait)
}

// WatchTasks returns a Watch, which reports when the tasks that the caller adds to it finish. It
// first waits until a quorum has confirmed that this node is the leader. The error is a
// *NotLeaderError or ctx.Err().
func (n *Node) WatchTasks(ctx context.Context) (*leader.Watch, error) { return n.engine.Watch(ctx) }

// WaitBatch waits for up to wait until all tasks of a batch have finished, and returns the batch's
// current record, or nil if there is no such batch. The error is a *NotLeaderError or the error of
// ctx.
func (n *Node) WaitBatch(ctx context.Context, id uint64, wait time.Duration) (*fsm.Batch, leader.Position, error) {
	return n.engine.WaitBatch(ctx, id, wait)
}

// Follow subscribes to the updates of one task, once a quorum has confirmed that this node is the
// leader. The error is a *NotLeaderError or the error of ctx.
func (n *Node) Follow(ctx context.Context, id uint64, from leader.FollowOptions) (*leader.Follow, error) {
	return n.engine.Follow(ctx, id, from)
}

// AddLive records the progress and output that a worker reports for its running attempts. It takes
// ownership of the slices and their contents. The error is a *NotLeaderError.
func (n *Node) AddLive(ctx context.Context, worker string, progress []*leader.Progress, chunks []leader.Output) error {
	return n.engine.AddLive(ctx, worker, progress, chunks)
}

// WriteOutput stores output of a worker's attempts: see leader.Engine.WriteOutput.
func (n *Node) WriteOutput(ctx context.Context, worker string, chunks []leader.Output) (map[uint64]output.Rule, error) {
	return n.engine.WriteOutput(ctx, worker, chunks)
}

// LiveOutput returns the output of a task that this node holds in memory while it is the leader.
func (n *Node) LiveOutput(id uint64) []leader.Output { return n.engine.LiveOutput(id) }

// IsLeaderSince reports whether this node has been the leader since before at, which is a time on
// the state machine's clock.
func (n *Node) IsLeaderSince(at int64) bool { return n.engine.IsLeaderSince(at) }

// Progress returns the last progress report of any attempt of a task. It returns nil if there is
// no report, or if this node is not the leader.
func (n *Node) Progress(t *fsm.Task) *leader.Progress { return n.engine.Progress(t) }

// SetRunningSteps replaces the steps that a worker is running: see leader.Engine.SetRunningSteps.
func (n *Node) SetRunningSteps(ctx context.Context, worker string, reports []leader.StepReport) error {
	return n.engine.SetRunningSteps(ctx, worker, reports)
}

// RunningSteps returns the steps that a task's current attempt is running. It returns nil if this
// node is not the leader.
func (n *Node) RunningSteps(t *fsm.Task) []leader.RunningStep { return n.engine.RunningSteps(t) }

// Now returns the time of the state machine's clock, as this node measures it while it is the
// leader, in Unix nanoseconds. The deadlines of tasks are compared with this time.
func (n *Node) Now() int64 { return n.engine.Now() }

// Attach opens or resumes the worker's session, and registers its stream. It returns the same
// errors as Propose, or a *RefusedError (WORKER_ID_IN_USE, BootReplaced).
func (n *Node) Attach(ctx context.Context, h leader.Hello) (*leader.Stream, error) {
	return n.engine.Attach(ctx, h)
}

// Poll opens the worker's session if necessary, and waits for tasks. A session has at most one
// outstanding poll, so a new poll ends the previous one.
func (n *Node) Poll(ctx context.Context, p leader.Poll) (leader.PollResult, leader.Position, error) {
	return n.engine.Poll(ctx, p)
}

// Heartbeat handles a unary heartbeat. It returns an abort for each fencing token in held that is
// no longer valid.
func (n *Node) Heartbeat(ctx context.Context, worker, boot string, held []uint64) (aborts []leader.Abort, ttl time.Duration, err error) {
	return n.engine.Heartbeat(ctx, worker, boot, held)
}

// Blocked stops assignments to a worker that cannot receive them, and takes back its attempts other
// than held.
func (n *Node) Blocked(ctx context.Context, worker, boot string, held []uint64) error {
	return n.engine.Blocked(ctx, worker, boot, held)
}

// Contact reports whether the worker of a session is connected to this leader, and how long ago it
// last sent a message. It returns false if this node is not the leader, or does not know the
// session.
func (n *Node) Contact(session uint64) (leader.Contact, bool) { return n.engine.Contact(session) }

// PushFailure returns why the leader cannot connect to a push address. It returns nil on a follower.
func (n *Node) PushFailure(addr string) *leader.PushConnectError { return n.engine.PushFailure(addr) }

// QueueLatencies calls f with the latencies that each queue's tasks had while this node was the
// leader. f must return quickly, because no entry is applied during the call.
func (n *Node) QueueLatencies(f func(*leader.QueueLatencies)) { n.engine.QueueLatencies(f) }

// CommitLatencies returns a histogram of the time from proposing an entry to applying it, measured
// while this node was the leader.
func (n *Node) CommitLatencies() leader.Histogram { return n.engine.CommitLatencies() }

// Tokens returns the tokens in this node's state, and a channel that is closed when they change.
func (n *Node) Tokens() (*fsm.Tokens, <-chan struct{}) { return n.tokens.Get() }

// ToStateTime converts a task's start time from wall-clock time to the state machine's own clock,
// which can be ahead of the wall clock. Both times are in Unix nanoseconds. See
// leader.Engine.ToClusterTime.
func (n *Node) ToStateTime(at int64) int64 { return n.engine.ToClusterTime(at) }

// ConvertStartTimes applies ToStateTime to the start times in specs.
func (n *Node) ConvertStartTimes(specs []*fsmpb.TaskSpec) { n.engine.ConvertStartTimes(specs) }

// WaitValue is like WaitTask, but also returns as soon as the task has published the value or the
// answer that q selects, or can no longer do so.
func (n *Node) WaitValue(ctx context.Context, id uint64, q fsm.ValueQuery, wait time.Duration) (t *fsm.Task, known bool, p leader.Position, err error) {
	return n.engine.WaitValue(ctx, id, q, wait)
}

// SkipTime advances the clock of a single-master cluster. See leader.Engine.SkipTime.
func (n *Node) SkipTime(ctx context.Context, by time.Duration) (ahead time.Duration, err error) {
	return n.engine.SkipTime(ctx, by)
}

// TrimmedWithKey is like Trimmed, but returns the newest matching task that had the given unique
// key.
func (n *Node) TrimmedWithKey(key string, match func(*fsm.Task) bool) *fsm.Task {
	return n.engine.TrimmedWithKey(key, match)
}

// Trimmed returns the record of a task that retention has just removed, or nil. It serves callers
// that wait for the task. See leader.Engine.Trimmed.
func (n *Node) Trimmed(id uint64) *fsm.Task { return n.engine.Trimmed(id) }

// StopGrace returns a queue's setting stop_grace in nanoseconds, or 0 if it is unset. It takes no
// lock, and is up to date only on the leader.
func (n *Node) StopGrace(queue string) int64 { return n.engine.StopGrace(queue) }

// EstimateNow returns the cluster's time in Unix nanoseconds. Only the leader measures it.
// A follower uses its wall clock, because the state's time stands still between entries.
func (n *Node) EstimateNow() int64 {
	if l, _ := n.Leader(); l.Self {
		return n.Now()
	}
	return n.cfg.wallClock().UnixNano()
}
