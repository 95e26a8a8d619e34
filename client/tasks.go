package client

import (
	"context"
	"iter"
	"math"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/internal/calls/tracing"
	"github.com/taskraft/taskraft/internal/codec/slab"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxTasksPerCall = 1000 // the limit of one atomic submit
	listPageSize    = 500
	longPollTimeout = 30 * time.Second
)

// Task describes a task to submit. Zero fields take the queue's defaults.
type Task struct {
	Queue string // default "default"
	Kind  string // selects the worker's handler
	// Payload is at most 16 MiB. In a schedule, a broadcast or a callback, the limit is 64 KiB by
	// default.
	Payload     []byte
	ContentType string
	Priority    *int32 // −100…100, higher first

	// Delay is the minimum wait before the task starts. A negative delay means no wait. It cannot
	// be combined with RunAt.
	Delay time.Duration
	RunAt time.Time // the earliest start time

	Timeout time.Duration // the time limit of one attempt, counted from its assignment
	// MaxAttempts limits the attempts of the task, from 1 to 100. Attempts that fail or time out
	// count towards the limit, and attempts whose worker crashes do not.
	MaxAttempts int
	BackoffBase time.Duration // the retry delay after the first failure; doubles after each further failure
	BackoffMax  time.Duration
	ExpiresIn   time.Duration // the task is CANCELLED if it has not started within this time
	// Deadline is the time limit of the whole task, including all its attempts and waits. A task
	// that exceeds it becomes DEAD.
	Deadline time.Duration
	Retain   time.Duration // how long the record is kept after the task finishes

	// CompleteOutput stores all of the task's output, up to 1 GiB for each attempt. The worker
	// slows the task down instead of dropping bytes, and reports the result only when a quorum of
	// the masters has the output. See [Client.CopyOutput].
	CompleteOutput bool

	// Require routes the task to workers that have all of these labels, at most 16.
	Require map[string]string
	// Needs lists up to 8 resource requests, such as {"gpu": 1, "mem": 8 << 30}. The task starts
	// only on a worker with that much free capacity, and reserves the capacity while it runs.
	Needs map[string]uint64
	// ConcurrencyKey groups tasks, for example by tenant. At most MaxRunningPerKey tasks with the
	// same key run concurrently in a queue, and the default is 1. Fair scheduling and per-key rate
	// limits use the same key. It is at most 128 bytes long.
	ConcurrencyKey string
	// Labels are up to 16 key-value pairs to search by. See [TaskFilter].
	Labels map[string]string
	// UniqueKey deduplicates the tasks of one queue and kind. While an unfinished task has the key, a
	// submit returns that task instead of creating another. The key is freed when its task finishes
	// or, if UniqueUntilStart is set, when its task starts. It is at most 128 bytes long.
	//
	// If a handler submits its own task's key with its context, the new task takes the key, and
	// starts when the handler's task has finished.
	UniqueKey        string
	UniqueUntilStart bool
	// UniqueUntilResolved makes the task keep its UniqueKey while it is DEAD, until it is retried
	// or deleted. Submits and signals with that key are rejected meanwhile. It is the default for
	// signal-with-start. It overrides UniqueUntilStart.
	UniqueUntilResolved bool
	// UniqueUntilTerminal frees the UniqueKey of a DEAD task, which is the default except for
	// signal-with-start. The two fields above override it.
	UniqueUntilTerminal bool
	// OnExisting determines what happens to a task that already has the UniqueKey. See [Replace].
	OnExisting OnExisting
	// AtLatest is the maximum wait of a debounced task. However often the task is replaced, it
	// becomes ready at most this long after its first submit. It requires Replace, and must be
	// between Delay and one year.
	AtLatest time.Duration

	// After and AfterItems are the task's dependencies. The task stays SCHEDULED until all of them
	// have SUCCEEDED. If a dependency is DEAD or CANCELLED, the task is cancelled, unless AfterRun
	// is set.
	After      []uint64 // by id
	AfterItems []uint32 // by position in the same SubmitMany or Batch, from 0
	AfterRun   bool
	// AfterReceipts lists further dependencies by their receipts. A receipt from another cluster is
	// rejected, whereas an id in After is always assumed to belong to the same cluster.
	AfterReceipts []Receipt

	// OnSuccess and OnDead are callbacks. They are submitted in the same log entry in which this
	// task succeeds or fails permanently, and only once, even if the task is retried. A callback
	// cannot have a RequestID, dependencies or callbacks of its own.
	OnSuccess, OnDead []Task
	// FollowUp holds callbacks that are submitted each time that this task finishes, in any state. Their
	// input tells how it has ended. The restrictions of OnSuccess apply, and it needs feature level 8.
	FollowUp []Task

	// RequestID is an idempotency key, which makes a submit safe to retry from any process. Submits
	// with the same queue, kind, key and content create one task within the queue's
	// IdempotencyWindow. It is at most 128 bytes long. It also names the task: see [Client.FindByRequestID].
	RequestID string

	// Broadcast runs the task once on every matching worker.
	Broadcast *Broadcast

	// Traceparent and Tracestate set the task's trace, in W3C Trace Context format. If they are
	// empty, the task joins the trace of the submit's context, if there is one.
	Traceparent, Tracestate string

	// PayloadBlob is a reference from [Client.Upload] to use as the payload. It cannot be combined
	// with Payload.
	PayloadBlob string
	// Attachments are up to 256 references from [Client.Upload]. The task keeps their blobs from
	// being deleted. Package sealed does not encrypt attachments.
	Attachments []string

	// SubmittedBy is the id of the task whose handler submits this task, which matters only with a
	// UniqueKey. The client takes it from the submit's context, so you need not set it.
	SubmittedBy uint64
}

// Receipt confirms that a task is stored durably on a quorum.
type Receipt struct {
	ID       uint64
	Existing bool // true if an earlier task has the same RequestID or UniqueKey
	// Replaced is true if this submit has replaced an earlier task with the same UniqueKey. See
	// [OnExisting].
	Replaced bool
	Index    uint64 // the log index; see WithMinIndex
	Cluster  string // the cluster's name in the cluster map; empty without a map
}

// Spec returns the task as the API message that Submit sends.
func (t *Task) Spec() *taskraftv1.TaskSpec {
	s := new(taskraftv1.TaskSpec)
	t.fillSpec(s)
	return s
}

// fillSpec copies t into s, which must be empty.
func (t *Task) fillSpec(s *taskraftv1.TaskSpec) {
	t.fillPlain(s)
	s.Queue = t.Queue
	s.Payload = t.Payload
	s.Priority = t.Priority
	s.Broadcast = t.Broadcast.spec()
	s.After, s.AfterItems = t.dependencyIDs(), t.AfterItems
	s.OnSuccess, s.OnDead = toSpecs(t.OnSuccess), toSpecs(t.OnDead)
	s.FollowUp = toSpecs(t.FollowUp)
	s.Require = t.Require
	s.Labels = t.Labels
	s.Needs = t.Needs
	s.Traceparent, s.Tracestate = t.Traceparent, t.Tracestate
	s.PayloadBlob, s.Attachments = t.PayloadBlob, t.Attachments
	s.SubmittedBy = t.SubmittedBy
	t.fillOnExisting(s)
	if t.AfterRun {
		s.AfterPolicy = taskraftv1.AfterPolicy_AFTER_RUN
	}
	if t.UniqueUntilTerminal {
		s.UniqueUntil = taskraftv1.UniqueUntil_UNIQUE_UNTIL_TERMINAL
	}
	if t.UniqueUntilStart {
		s.UniqueUntil = taskraftv1.UniqueUntil_UNIQUE_UNTIL_START
	}
	if t.UniqueUntilResolved {
		s.UniqueUntil = taskraftv1.UniqueUntil_UNIQUE_UNTIL_RESOLVED
	}
	if t.Delay != 0 {
		s.Start = &taskraftv1.TaskSpec_Delay{Delay: durationpb.New(max(t.Delay, 0))}
	} else if !t.RunAt.IsZero() {
		s.Start = &taskraftv1.TaskSpec_RunAt{RunAt: timestamppb.New(t.RunAt)}
	}
	if t.BackoffBase != 0 || t.BackoffMax != 0 {
		s.Backoff = &taskraftv1.Backoff{Base: duration(t.BackoffBase), Max: duration(t.BackoffMax)}
	}
}

// submitterID returns the value of SubmittedBy for a submit with the context ctx.
func (t *Task) submitterID(ctx context.Context) uint64 {
	if t.UniqueKey == "" || t.SubmittedBy != 0 {
		return t.SubmittedBy
	}
	_, id := handlerinfo.OwnTask(ctx)
	return id
}

// dependencyIDs returns the ids in After and AfterReceipts, which are the dependencies outside the
// same call.
func (t *Task) dependencyIDs() []uint64 {
	if t.AfterReceipts == nil {
		return t.After
	}
	ids := slices.Clone(t.After)
	for _, r := range t.AfterReceipts {
		ids = append(ids, r.ID)
	}
	return ids
}

// toSpecs converts tasks to API messages. It returns nil if there are no tasks.
func toSpecs(tasks []Task) []*taskraftv1.TaskSpec {
	if len(tasks) == 0 {
		return nil
	}
	return fillSpecs(make([]taskraftv1.TaskSpec, len(tasks)), tasks)
}

// fillSpecs converts tasks to API messages, and returns pointers to them. storage must hold one
// empty message for each task.
func fillSpecs(storage []taskraftv1.TaskSpec, tasks []Task) []*taskraftv1.TaskSpec {
	out := make([]*taskraftv1.TaskSpec, len(tasks))
	for i := range tasks {
		tasks[i].fillSpec(&storage[i])
		out[i] = &storage[i]
	}
	return out
}

// specSlabPool holds slabs of TaskSpec, so that calls with many tasks need not allocate their
// messages.
var specSlabPool = sync.Pool{New: func() any { return new(slab.Slab[taskraftv1.TaskSpec]) }}

// duration converts d to an optional protobuf field. It returns nil for zero.
func duration(d time.Duration) *durationpb.Duration {
	if d == 0 {
		return nil
	}
	return durationpb.New(d)
}

// integer converts n to an optional protobuf field, clamped to the range of int32. It returns nil
// for zero.
func integer(n int) *int32 {
	if n == 0 {
		return nil
	}
	return new(int32(min(max(n, math.MinInt32), math.MaxInt32)))
}

// submitOne submits one task in its own call. The caller must have validated the task.
func (c *Client) submitOne(ctx context.Context, t *Task) (Receipt, error) {
	const op = "submit"
	ctx = withRequiredLevel(ctx, t.featureLevel())
	req := taskraftv1.SubmitTaskRequest{Task: t.Spec()}
	large, err := c.extractLargePayloads(ctx, op, "payload", req.Task)
	if err != nil {
		return Receipt{}, err
	}
	resp, err := mutateWithBlobs(ctx, c, op, large, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.SubmitTaskResponse, error) {
		req.Call = call
		// This mutant simulates retrying a submit of unknown outcome without its call id and
		// request id, so that it can create a second task (S3).
		if call.GetRepeat() && leaderconn.Mutated("M24") {
			req.Call, req.Task.RequestId = nil, ""
		}
		return taskraftv1.NewTaskServiceClient(conn).SubmitTask(ctx, &req)
	})
	if err != nil {
		return Receipt{}, err
	}
	c.reportWarnings(resp.GetWarnings())
	r := Receipt{
		ID: resp.GetId(), Existing: resp.GetExisting(), Replaced: resp.GetReplaced(), Index: resp.GetPosition().GetIndex(), Cluster: c.placement.clusterName(),
	}
	c.warnIfOwnTask(ctx, t, r)
	return r, nil
}

// SubmitMany submits 1 to 1,000 tasks with a total size of up to 1 MiB, not counting payloads that become blobs.
// The call is atomic: either all tasks are accepted or none is. The receipts are in the order of the tasks.
func (c *Client) SubmitMany(ctx context.Context, tasks []Task) ([]Receipt, error) {
	return c.submitMany(ctx, tasks, nil)
}

func (c *Client) submitMany(ctx context.Context, tasks []Task, until *timestamppb.Timestamp) ([]Receipt, error) {
	const op = "submit"
	if n := len(tasks); n == 0 || n > maxTasksPerCall {
		return nil, invalidArgument(op, fieldError("tasks", "got %d tasks, want 1 to %d in one call", n, maxTasksPerCall))
	}
	if bad := c.checkTasks(tasks, "tasks"); bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	ctx = withRequiredLevel(ctx, featureLevelForTasks(tasks))
	specSlab := specSlabPool.Get().(*slab.Slab[taskraftv1.TaskSpec])
	req := taskraftv1.SubmitTasksRequest{Tasks: fillSpecs(specSlab.Take(len(tasks)), tasks), Until: until}
	for i, spec := range req.Tasks {
		spec.SubmittedBy = tasks[i].submitterID(ctx)
	}
	large, err := c.extractLargePayloads(ctx, op, "tasks[].payload", req.Tasks...)
	if err != nil {
		return nil, err
	}
	ctx, span := c.startCallSpan(ctx)
	resp, err := mutateWithBlobs(ctx, c, op, large, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.SubmitTasksResponse, error) {
		req.Call = call
		return taskraftv1.NewTaskServiceClient(conn).SubmitTasks(ctx, &req)
	})
	if span != nil {
		endSpan(span, err, tracing.TasksKey.Int(len(tasks)))
	}
	if err != nil {
		return nil, err
	}
	if c.canReuseMessages {
		specSlab.Reset()
		specSlabPool.Put(specSlab)
	}
	c.reportWarnings(resp.GetWarnings())
	receipts := make([]Receipt, len(resp.GetIds()))
	for i, id := range resp.GetIds() {
		receipts[i] = Receipt{ID: id, Index: resp.GetPosition().GetIndex(), Cluster: c.placement.clusterName()}
		if i < len(resp.GetExisting()) {
			receipts[i].Existing = resp.GetExisting()[i]
		}
		if i < len(resp.GetReplaced()) {
			receipts[i].Replaced = resp.GetReplaced()[i]
		}
		c.warnIfOwnTask(ctx, &tasks[i], receipts[i])
	}
	return receipts, nil
}

// Get returns a task's record, and downloads its large values (see [Client.Load]). It is a
// linearizable read by default.
func (c *Client) Get(ctx context.Context, id uint64, opts ...ReadOption) (*taskraftv1.Task, error) {
	o := applyReadOptions(taskraftv1.Consistency_LINEARIZABLE, opts)
	resp, err := read(ctx, c, "get task", o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.GetTaskResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).GetTask(ctx, &taskraftv1.GetTaskRequest{Id: id, Consistency: o.consistency, MinIndex: o.minIndex})
	})
	return c.loadUnlessKeepReferences(ctx, resp.GetTask(), err)
}

// Find is like [Client.Get], for the unfinished task that has a unique key. If there is no such
// task, it fails with reason.TaskNotFound.
//
// If several queues or kinds use the key, choose one with [WithKeyScope].
func (c *Client) Find(ctx context.Context, uniqueKey string, opts ...ReadOption) (*taskraftv1.Task, error) {
	const op = "find task"
	if uniqueKey == "" {
		return nil, invalidArgument(op, fieldError("unique_key", "missing"))
	}
	o := applyReadOptions(taskraftv1.Consistency_LINEARIZABLE, opts)
	if bad := checkText(nil, "unique_key", uniqueKey, "queue", o.scope.Queue, "kind", o.scope.Kind); bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	resp, err := read(ctx, c, op, o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.GetTaskResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).GetTask(ctx, &taskraftv1.GetTaskRequest{
			UniqueKey: uniqueKey, Queue: o.scope.Queue, Kind: o.scope.optionalKind(), Consistency: o.consistency, MinIndex: o.minIndex,
		})
	})
	return c.loadUnlessKeepReferences(ctx, resp.GetTask(), err)
}

// FindByRequestID is like [Client.Get], for the newest task that was submitted with a request id. It
// finds the task in any state, for as long as its record exists, and otherwise fails with
// reason.TaskNotFound. Pass the task's id to [Client.Wait] or [Client.Cancel].
//
// If several queues or kinds use the request id, choose one with [WithKeyScope].
func (c *Client) FindByRequestID(ctx context.Context, requestID string, opts ...ReadOption) (*taskraftv1.Task, error) {
	const op = "find task"
	if requestID == "" {
		return nil, invalidArgument(op, fieldError("request_id", "missing"))
	}
	o := applyReadOptions(taskraftv1.Consistency_LINEARIZABLE, opts)
	if bad := checkText(nil, "request_id", requestID, "queue", o.scope.Queue, "kind", o.scope.Kind); bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	resp, err := read(ctx, c, op, o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.GetTaskResponse, error) {
		if err := c.checkVersion(ctx, conn, feature.TaskNames); err != nil {
			return nil, err
		}
		return taskraftv1.NewTaskServiceClient(conn).GetTask(ctx, &taskraftv1.GetTaskRequest{
			RequestId: requestID, Queue: o.scope.Queue, Kind: o.scope.optionalKind(), Consistency: o.consistency, MinIndex: o.minIndex,
		})
	})
	return c.loadUnlessKeepReferences(ctx, resp.GetTask(), err)
}

// List iterates over the tasks that match filter (see [TaskFilter]), newest id first, without
// payloads and results. It fetches pages as needed, and is a stale read by default. The iteration
// stops after the first error.
func (c *Client) List(ctx context.Context, filter string, opts ...ReadOption) iter.Seq2[*taskraftv1.Task, error] {
	return func(yield func(*taskraftv1.Task, error) bool) {
		for token := ""; ; {
			page, next, err := c.ListPage(ctx, filter, listPageSize, token, opts...)
			if err != nil {
				yield(nil, err)
				return
			}
			for _, t := range page {
				if !yield(t, nil) {
					return
				}
			}
			token = next
			if token == "" {
				return
			}
		}
	}
}

// ListPage returns one page of tasks and the token of the next page, which is empty after the last
// page. Pass an empty token to get the first page. size is at most 1,000, and 0 means 100. A page
// can be short or empty even though more pages follow.
func (c *Client) ListPage(ctx context.Context, filter string, size int, token string, opts ...ReadOption) (tasks []*taskraftv1.Task, next string, err error) {
	page, err := c.Search(ctx, Search{Filter: filter, Size: size, Token: token}, opts...)
	return page.GetTasks(), page.GetNextPageToken(), err
}

// Wait waits until the task has finished, and returns its record. It downloads a large result like
// [Client.LoadResult], and leaves a large payload as a reference.
func (c *Client) Wait(ctx context.Context, id uint64) (*taskraftv1.Task, error) {
	defer handlerinfo.BeginTaskWait(ctx)()
	ctx = withoutCallTimeout(ctx)
	o := readOptions{consistency: taskraftv1.Consistency_LINEARIZABLE}
	req := &taskraftv1.WaitTaskRequest{Id: id, Timeout: durationpb.New(longPollTimeout)}
	for {
		resp, err := read(ctx, c, "wait for task", o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.WaitTaskResponse, error) {
			return taskraftv1.NewTaskServiceClient(conn).WaitTask(ctx, req)
		})
		if err != nil {
			return nil, err
		}
		if resp.GetDone() {
			return c.loadFinalResult(ctx, resp.GetTask())
		}
	}
}

// Cancel cancels a task. A running task is STOPPING until its worker confirms that it has stopped.
// A workflow that is inside a saga first runs its compensations.
// The outcome is ACCEPTED, DUPLICATE (already cancelled) or ALREADY_TERMINAL.
func (c *Client) Cancel(ctx context.Context, id uint64, reason string) (taskraftv1.Outcome, *taskraftv1.Task, error) {
	const op = "cancel task"
	if bad := checkText(nil, "reason", reason); bad != nil {
		return 0, nil, invalidArgument(op, bad...)
	}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.CancelTaskResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).CancelTask(ctx, &taskraftv1.CancelTaskRequest{Id: id, Reason: reason, Call: call})
	})
	return resp.GetOutcome(), resp.GetTask(), err
}

// Kill moves a task to the dead-letter queue, from where it can be retried. A running task is STOPPING
// first. Unlike [Client.Cancel], Kill runs no compensations. The outcome is ACCEPTED, DUPLICATE
// (already dead) or ALREADY_TERMINAL.
func (c *Client) Kill(ctx context.Context, id uint64, reason string) (taskraftv1.Outcome, *taskraftv1.Task, error) {
	const op = "kill task"
	if bad := checkText(nil, "reason", reason); bad != nil {
		return 0, nil, invalidArgument(op, bad...)
	}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.KillTaskResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).KillTask(ctx, &taskraftv1.KillTaskRequest{Id: id, Reason: reason, Call: call})
	})
	return resp.GetOutcome(), resp.GetTask(), err
}

// Delete deletes the record of a finished task and of its child tasks. Its idempotency key stays
// until it expires.
func (c *Client) Delete(ctx context.Context, id uint64) error {
	_, err := mutate(ctx, c, "delete task", func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.DeleteTaskResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).DeleteTask(ctx, &taskraftv1.DeleteTaskRequest{Id: id, Call: call})
	})
	return err
}
