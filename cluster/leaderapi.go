package cluster

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Propose orders one command and waits for its result. Errors: *NotLeaderError
// (not applied), ErrUncertain (may be applied), ErrOverloaded, ErrDiskLow (not
// applied), *LevelError. Refusals of the state machine are in the Result. It fills in
// the caller's token, as all calls here do: see leader.WithToken.
func (n *Node) Propose(ctx context.Context, cmd *fsmpb.Command) (fsm.Result, leader.Position, error) {
	if cmd.GetCall().GetDigest() != 0 && n.applier.Level() < feature.CallDigests {
		cmd.Call.Digest = 0 // older masters do not know the field
	}
	if err := n.checkLevel(cmd); err != nil {
		return fsm.Result{}, leader.Position{}, err
	}
	return n.engine.Propose(ctx, cmd)
}

// Read calls f with the table under the read lock once the level is met. f must
// be quick and must not keep the machine; frozen records may be kept.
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

// WaitTask returns the task once it is terminal, or as it is after wait. It is
// nil when there is none; known is as in fsm.Machine.Task. Errors: *NotLeaderError,
// and ctx's.
func (n *Node) WaitTask(ctx context.Context, id uint64, wait time.Duration) (t *fsm.Task, known bool, p leader.Position, err error) {
	return n.engine.WaitTask(ctx, id, wait)
}

// WatchTasks returns a Watch of no task yet, once a majority has confirmed that
// this node leads. Errors: *NotLeaderError, and ctx's.
func (n *Node) WatchTasks(ctx context.Context) (*leader.Watch, error) { return n.engine.Watch(ctx) }

// WaitBatch returns a batch once all its tasks have ended, or as it is after wait;
// nil when there is none. Errors: *NotLeaderError, and ctx's.
func (n *Node) WaitBatch(ctx context.Context, id uint64, wait time.Duration) (*fsm.Batch, leader.Position, error) {
	return n.engine.WaitBatch(ctx, id, wait)
}

// Follow returns a Follow of one task, once a majority has confirmed that this node
// leads. Errors: *NotLeaderError, and ctx's.
func (n *Node) Follow(ctx context.Context, id uint64, from leader.FollowOptions) (*leader.Follow, error) {
	return n.engine.Follow(ctx, id, from)
}

// AddLive takes in what a worker says of its attempts before they end; it keeps the
// slices and what is in them. Error: *NotLeaderError.
func (n *Node) AddLive(ctx context.Context, worker string, progress []*leader.Progress, chunks []leader.Output) error {
	return n.engine.AddLive(ctx, worker, progress, chunks)
}

// WriteOutput stores output of a worker's attempts: see leader.Engine.WriteOutput.
func (n *Node) WriteOutput(ctx context.Context, worker string, chunks []leader.Output) (map[uint64]output.Rule, error) {
	return n.engine.WriteOutput(ctx, worker, chunks)
}

// LiveOutput returns the output of a task that this node has in memory as the leader.
func (n *Node) LiveOutput(id uint64) []leader.Output { return n.engine.LiveOutput(id) }

// IsLeaderSince reports whether this node has been the leader since before a time of the table's clock.
func (n *Node) IsLeaderSince(at int64) bool { return n.engine.IsLeaderSince(at) }

// Progress returns what the present attempt of a task said last; nil when it said
// nothing, or when this node does not lead.
func (n *Node) Progress(t *fsm.Task) *leader.Progress { return n.engine.Progress(t) }

// SetRunningSteps replaces the steps that a worker is running: see leader.Engine.SetRunningSteps.
func (n *Node) SetRunningSteps(ctx context.Context, worker string, reports []leader.StepReport) error {
	return n.engine.SetRunningSteps(ctx, worker, reports)
}

// RunningSteps returns the steps that a task's present attempt is running; nil when this node does not lead.
func (n *Node) RunningSteps(t *fsm.Task) []leader.RunningStep { return n.engine.RunningSteps(t) }

// Now is the table's clock as this node tells it while it leads, Unix nanoseconds:
// deadlines of tasks are compared with it.
func (n *Node) Now() int64 { return n.engine.Now() }

// Attach opens the worker's session or takes it up again and registers its
// stream. Errors: as Propose, and *RefusedError (WORKER_ID_IN_USE, BootReplaced).
func (n *Node) Attach(ctx context.Context, h leader.Hello) (*leader.Stream, error) {
	return n.engine.Attach(ctx, h)
}

// Poll opens the session when needed and waits for tasks. One poll per session
// is outstanding at a time: a newer one ends the older.
func (n *Node) Poll(ctx context.Context, p leader.Poll) (leader.PollResult, leader.Position, error) {
	return n.engine.Poll(ctx, p)
}

// Heartbeat is a unary heartbeat: it returns which of the held fences are void.
func (n *Node) Heartbeat(ctx context.Context, worker, boot string, held []uint64) (aborts []leader.Abort, ttl time.Duration, err error) {
	return n.engine.Heartbeat(ctx, worker, boot, held)
}

// Contact tells how a session is heard; false when this node does not lead or
// does not know it.
func (n *Node) Contact(session uint64) (leader.Contact, bool) { return n.engine.Contact(session) }

// QueueLatencies calls f with what became of each queue's tasks while this node led. f must
// be quick: nothing is applied meanwhile.
func (n *Node) QueueLatencies(f func(*leader.QueueLatencies)) { n.engine.QueueLatencies(f) }

// CommitLatencies returns how long entries took from being proposed to being applied, while
// this node led.
func (n *Node) CommitLatencies() leader.Histogram { return n.engine.CommitLatencies() }

// Tokens returns the tokens as this node has applied them, and a channel that is closed when they
// change.
func (n *Node) Tokens() (*fsm.Tokens, <-chan struct{}) { return n.tokens.Get() }

// ToStateTime converts a start time: see leader.Engine.ToClusterTime.
func (n *Node) ToStateTime(at int64) int64 { return n.engine.ToClusterTime(at) }

// ConvertStartTimes is ToStateTime for tasks.
func (n *Node) ConvertStartTimes(specs []*fsmpb.TaskSpec) { n.engine.ConvertStartTimes(specs) }

// WaitValue is like WaitTask, but also returns as soon as the result of a query is final.
func (n *Node) WaitValue(ctx context.Context, id uint64, q fsm.ValueQuery, wait time.Duration) (t *fsm.Task, known bool, p leader.Position, err error) {
	return n.engine.WaitValue(ctx, id, q, wait)
}

// SkipTime moves the clock of a cluster of one master forward: see leader.Engine.SkipTime.
func (n *Node) SkipTime(ctx context.Context, by time.Duration) (ahead time.Duration, err error) {
	return n.engine.SkipTime(ctx, by)
}

// TrimmedWithKey is like Trimmed, for the newest such task with a unique key.
func (n *Node) TrimmedWithKey(key string) *fsm.Task { return n.engine.TrimmedWithKey(key) }

// Trimmed returns a record that only waits can still get: see leader.Engine.Trimmed.
func (n *Node) Trimmed(id uint64) *fsm.Task { return n.engine.Trimmed(id) }
