package client

import (
	"context"
	"math"
	"slices"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/fieldmaskpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// QueueSettings holds changes to a queue's settings. A nil or zero field leaves its setting
// unchanged.
type QueueSettings struct {
	// Defaults for tasks that do not set them.
	Priority    *int32
	Timeout     time.Duration
	MaxAttempts int
	BackoffBase time.Duration
	BackoffMax  time.Duration

	Retain      time.Duration // how long finished task records are retained
	RetainCount *uint64       // the maximum number of finished task records
	RetainBytes *uint64       // the maximum total size of finished task records

	// Dead letters have their own retention, so successful tasks never evict them. RetainDead is
	// how long dead letters are retained, including those that the queue already has. It defaults
	// to Retain if that is set, and otherwise to 14 days. RetainDeadCount (default 100,000) and
	// RetainDeadBytes (default 64 MiB) limit their number and total size.
	RetainDead                       time.Duration
	RetainDeadCount, RetainDeadBytes *uint64

	// IdempotencyWindow is how long the idempotency key of a submit (Task.RequestID) is retained,
	// from a second to a year. A key is always retained until its task has finished. The default is
	// 24 hours. A change also applies to the keys that are already stored.
	IdempotencyWindow time.Duration
	// StopGrace is how long a task stays STOPPING at most, if its handler keeps running after a
	// timeout or a cancellation. Its retry waits that long. The default is 10 s, and the maximum 24
	// hours.
	StopGrace time.Duration

	MaxRunning       uint32        // concurrency limit, including STOPPING tasks
	MaxRunningPerKey uint32        // concurrency limit for each ConcurrencyKey; the default is 1
	Rate             *RateLimit    // rate limit on the starts of attempts
	Ageing           time.Duration // the waiting time that raises a task's priority by one

	// Share turns on fair scheduling: concurrency keys are served by weighted round-robin, however
	// many tasks each has waiting. Tasks without a key count as one key. Share cannot be combined
	// with Ageing.
	Share bool
	// NoShare turns fair scheduling off.
	NoShare bool
	// Weights sets the fair scheduling weights of concurrency keys, from 1 to 1,000. Keys that are
	// not listed keep their weights. A queue stores up to 1,000 weights, and setting a weight to 1
	// removes it.
	Weights    map[string]uint32
	RatePerKey *RateLimit // rate limit for each concurrency key

	// MaxTasks and MaxBytes limit the number of unfinished tasks and the total size of their
	// payloads. Submits beyond a limit are rejected with QUEUE_FULL.
	MaxTasks, MaxBytes *uint64

	// SelfFence turns on self-fencing for attempts that start from now on. A worker that cannot
	// reach any master stops such an attempt before its task can start elsewhere.
	SelfFence bool
	// NoSelfFence turns [QueueSettings.SelfFence] off, so that a worker that cannot reach any
	// master keeps running its attempts.
	NoSelfFence bool

	// RequireSignalRole, if true, allows only tokens with the signal or admin role to send signals
	// to the queue's tasks. Having submitted the task, or being an operator, is then not enough.
	RequireSignalRole *bool
	// KeepSteps, if true, retains the results of a workflow's steps after the workflow has
	// succeeded.
	KeepSteps *bool
	// KeyLimits sets concurrency limits for individual concurrency keys. Such a limit overrides
	// MaxRunningPerKey, and any limit that is written in the key itself. Keys that are not listed
	// keep their limits, and 0 removes a key's limit. A queue stores up to 1,000 limits.
	KeyLimits map[string]uint32

	// Ordered makes the tasks of each ConcurrencyKey run one at a time in the order of their ids,
	// even across retries.
	Ordered Ordering

	// KeepOutput is how many bytes from the start of each attempt's output are stored, in addition
	// to the last 64 KiB. The default is 1 MiB, and 0 stores none.
	KeepOutput *uint64

	// Archive selects the tasks that are archived when retention removes them. If ArchivePayloads
	// is false, they are archived without their payloads, results and steps.
	Archive         Archiving
	ArchivePayloads *bool

	// Unset lists the settings to reset to the cluster's default. It takes their names in the API:
	// priority, timeout, max_attempts, backoff, retain, retain_count, retain_bytes, retain_dead,
	// retain_dead_count, retain_dead_bytes, max_running, max_running_per_key, rate, ageing,
	// max_tasks, max_bytes, self_fence, share, weights, rate_per_key, require_signal_role,
	// keep_steps, key_limits, ordered, keep_output, archive, archive_payloads, idempotency_window,
	// stop_grace.
	Unset []string
}

// Ordering decides whether a task waits for the earlier tasks of its concurrency key.
type Ordering int32

// Values of QueueSettings.Ordered. The zero value leaves the queue's setting unchanged.
const (
	Unordered       Ordering = iota + 1 // later tasks may start while a task waits for a retry
	Ordered                             // a task starts when all earlier tasks have finished, in any state
	OrderedStrictly                     // a DEAD task also blocks its key, until it is retried or deleted
)

// Archiving selects the tasks of a queue that are archived.
type Archiving int32

// Values of QueueSettings.Archive. The zero value leaves the queue's setting unchanged.
const (
	ArchiveAll    Archiving = iota + 1 // all tasks, even those for which a retention period is set
	ArchiveFailed                      // DEAD and CANCELLED tasks
	ArchiveNone
)

// RateLimit is a token bucket. It allows Tokens attempts to start in every Period, and up to Burst
// attempts to start together after an idle period.
type RateLimit struct {
	Tokens uint32
	Period time.Duration
	Burst  uint32 // 0 means 1
}

func (s *QueueSettings) toProto() *taskraftv1.QueueSettings {
	m := &taskraftv1.QueueSettings{
		Priority: s.Priority, Timeout: duration(s.Timeout), Retain: duration(s.Retain),
		RetainCount: s.RetainCount, RetainBytes: s.RetainBytes, Ageing: duration(s.Ageing),
		RetainDead: duration(s.RetainDead), RetainDeadCount: s.RetainDeadCount, RetainDeadBytes: s.RetainDeadBytes, RequireSignalRole: s.RequireSignalRole,
		KeepSteps: s.KeepSteps, KeyLimits: s.KeyLimits, IdempotencyWindow: duration(s.IdempotencyWindow),
		StopGrace: duration(s.StopGrace),
		MaxTasks:  s.MaxTasks, MaxBytes: s.MaxBytes, KeepOutput: s.KeepOutput,
	}
	if s.MaxAttempts != 0 {
		n := int32(min(max(s.MaxAttempts, math.MinInt32), math.MaxInt32))
		m.MaxAttempts = &n
	}
	if s.BackoffBase != 0 || s.BackoffMax != 0 {
		m.Backoff = &taskraftv1.Backoff{Base: duration(s.BackoffBase), Max: duration(s.BackoffMax)}
	}
	if s.MaxRunning != 0 {
		m.MaxRunning = &s.MaxRunning
	}
	if s.MaxRunningPerKey != 0 {
		m.MaxRunningPerKey = &s.MaxRunningPerKey
	}
	if s.SelfFence || s.NoSelfFence {
		m.SelfFence = &s.SelfFence
	}
	if s.Share || s.NoShare {
		m.Share = &s.Share
	}
	if s.Ordered != 0 {
		m.Ordered = new(taskraftv1.Ordering(s.Ordered))
	}
	m.ArchivePayloads = s.ArchivePayloads
	if s.Archive != 0 {
		m.Archive = new(taskraftv1.Archiving(s.Archive))
	}
	m.Weights = s.Weights
	m.Rate = s.Rate.toProto()
	m.RatePerKey = s.RatePerKey.toProto()
	return m
}

func (r *RateLimit) toProto() *taskraftv1.RateLimit {
	if r == nil {
		return nil
	}
	return &taskraftv1.RateLimit{Tokens: r.Tokens, Period: duration(r.Period), Burst: r.Burst}
}

// updateMask returns a field mask with the fields that are set in m and those listed in s.Unset. It
// also returns the invalid fields of s.
func (s *QueueSettings) updateMask(m *taskraftv1.QueueSettings) (*fieldmaskpb.FieldMask, []Field) {
	mask := new(fieldmaskpb.FieldMask)
	m.ProtoReflect().Range(func(fd protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
		mask.Paths = append(mask.Paths, string(fd.Name()))
		return true
	})
	slices.Sort(mask.Paths)
	var bad []Field
	if s.SelfFence && s.NoSelfFence {
		bad = append(bad, fieldError("self_fence", "both set and ended"))
	}
	if s.Share && s.NoShare {
		bad = append(bad, fieldError("share", "both set and ended"))
	}
	for key := range s.KeyLimits {
		bad = checkText(bad, "key_limits", key)
	}
	for key := range s.Weights {
		bad = checkText(bad, "weights", key)
	}
	for _, name := range s.Unset {
		switch {
		case !utf8.ValidString(name):
			bad = append(bad, fieldError("unset", "got %.64q, want UTF-8", name))
		case slices.Contains(mask.Paths, name):
			bad = append(bad, fieldError(name, "both set and unset"))
		default:
			mask.Paths = append(mask.Paths, name)
		}
	}
	return mask, bad
}

// Queues returns all queues with their counters, sorted by name.
func (c *Client) Queues(ctx context.Context, opts ...ReadOption) ([]*taskraftv1.Queue, error) {
	o := applyReadOptions(taskraftv1.Consistency_LINEARIZABLE, opts)
	var all []*taskraftv1.Queue
	for token := ""; ; {
		resp, err := read(ctx, c, "list queues", o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.ListQueuesResponse, error) {
			return taskraftv1.NewQueueServiceClient(conn).ListQueues(ctx, &taskraftv1.ListQueuesRequest{
				PageSize: listPageSize, PageToken: token, Consistency: o.consistency, MinIndex: o.minIndex,
			})
		})
		if err != nil {
			return nil, err
		}
		all = append(all, resp.GetQueues()...)
		token = resp.GetNextPageToken()
		if token == "" {
			return all, nil
		}
	}
}

// Queue returns one queue.
func (c *Client) Queue(ctx context.Context, name string, opts ...ReadOption) (*taskraftv1.Queue, error) {
	const op = "get queue"
	if bad := checkText(nil, "name", name); bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	o := applyReadOptions(taskraftv1.Consistency_LINEARIZABLE, opts)
	resp, err := read(ctx, c, op, o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.GetQueueResponse, error) {
		return taskraftv1.NewQueueServiceClient(conn).GetQueue(ctx, &taskraftv1.GetQueueRequest{Name: name, Consistency: o.consistency, MinIndex: o.minIndex})
	})
	return resp.GetQueue(), err
}

// PauseQueue stops a queue's tasks from starting. Running tasks continue.
func (c *Client) PauseQueue(ctx context.Context, name string) (*taskraftv1.Queue, error) {
	return c.pauseQueue(ctx, name, nil)
}

// PauseQueueUntil is like [Client.PauseQueue], but the queue resumes automatically at the given time,
// which must not have passed. It replaces the end of an earlier pause.
func (c *Client) PauseQueueUntil(ctx context.Context, name string, until time.Time) (*taskraftv1.Queue, error) {
	return c.pauseQueue(ctx, name, timestamppb.New(until))
}

func (c *Client) pauseQueue(ctx context.Context, name string, until *timestamppb.Timestamp) (*taskraftv1.Queue, error) {
	const op = "pause queue"
	if bad := checkText(nil, "name", name); bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.PauseQueueResponse, error) {
		return taskraftv1.NewQueueServiceClient(conn).PauseQueue(ctx, &taskraftv1.PauseQueueRequest{Name: name, Call: call, Until: until})
	})
	return resp.GetQueue(), err
}

// ResumeQueue resumes a paused queue, and ends the holds that handlers have put on it and on its keys.
func (c *Client) ResumeQueue(ctx context.Context, name string) (*taskraftv1.Queue, error) {
	const op = "resume queue"
	if bad := checkText(nil, "name", name); bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.ResumeQueueResponse, error) {
		return taskraftv1.NewQueueServiceClient(conn).ResumeQueue(ctx, &taskraftv1.ResumeQueueRequest{Name: name, Call: call})
	})
	return resp.GetQueue(), err
}

// UpdateQueue changes the settings that are set in s, and leaves the others unchanged. It creates
// the queue if necessary. If the change shortens the retention of finished tasks,
// [Config.OnWarning] receives a warning.
func (c *Client) UpdateQueue(ctx context.Context, name string, s QueueSettings) (*taskraftv1.Queue, error) {
	const op = "update queue"
	m := s.toProto()
	mask, bad := s.updateMask(m)
	bad = checkText(bad, "name", name)
	if bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.UpdateQueueResponse, error) {
		return taskraftv1.NewQueueServiceClient(conn).UpdateQueue(ctx, &taskraftv1.UpdateQueueRequest{Name: name, Settings: m, UpdateMask: mask, Call: call})
	})
	c.reportWarnings(resp.GetQueue().GetWarnings())
	return resp.GetQueue(), err
}

// DeleteQueue deletes a queue and its settings. The next submit to the queue creates it again.
// Unused queues are also removed automatically.
//
// The call fails with QUEUE_IN_USE if the queue has unfinished tasks, a schedule or finished task
// records. If records is true, finished task records do not prevent the call: it deletes them too,
// and returns their number.
func (c *Client) DeleteQueue(ctx context.Context, name string, records bool) (deleted uint64, err error) {
	const op = "delete queue"
	if bad := checkText(nil, "name", name); bad != nil {
		return 0, invalidArgument(op, bad...)
	}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.DeleteQueueResponse, error) {
		return taskraftv1.NewQueueServiceClient(conn).DeleteQueue(ctx, &taskraftv1.DeleteQueueRequest{Name: name, Records: records, Call: call})
	})
	return resp.GetRecords(), err
}
