package tracing

import "go.opentelemetry.io/otel/attribute"

// Scope is the instrumentation scope of all spans.
const Scope = "github.com/taskraft/taskraft"

// Span names.
const (
	// SubmitSpan is a client's span for a submit. It lasts until the response arrives.
	SubmitSpan = "taskraft.submit"
	// AcceptSpan is a master's span for a submit. It lasts until the submit's log entry is
	// committed.
	AcceptSpan = "taskraft.accept"
	// FireSpan is a master's span for a schedule submitting a task. It is the root of that task's
	// trace.
	FireSpan = "taskraft.fire"
	// WaitSpan is a master's span for the time that a task waits until it is assigned to a worker.
	WaitSpan = "taskraft.wait"
	// AttemptSpanName is a master's span for an attempt, from its assignment until it finishes.
	AttemptSpanName = "taskraft.attempt"
	// StepSpan is a master's zero-length span at the time when a workflow step was recorded.
	StepSpan = "taskraft.step"
	// RunSpan is a worker's span for running the task's handler.
	RunSpan = "taskraft.run"
	// CollectSpan is a worker's span for one call of a collector's function. It is the root of a
	// trace, with links to the attempts of its tasks.
	CollectSpan = "taskraft.collect"
)

// Attribute keys.
const (
	TaskKey     = attribute.Key("taskraft.task")
	TasksKey    = attribute.Key("taskraft.tasks") // the number of tasks in a call
	QueueKey    = attribute.Key("taskraft.queue")
	KindKey     = attribute.Key("taskraft.kind")
	AttemptKey  = attribute.Key("taskraft.attempt")
	FenceKey    = attribute.Key("taskraft.fence")
	WorkerKey   = attribute.Key("taskraft.worker")
	CauseKey    = attribute.Key("taskraft.cause") // why the attempt ended
	StateKey    = attribute.Key("taskraft.state") // the task's state after the attempt
	ScheduleKey = attribute.Key("taskraft.schedule")
	FireTimeKey = attribute.Key("taskraft.fire_time")
	FollowsKey  = attribute.Key("taskraft.follows")
	BatchKey    = attribute.Key("taskraft.batch")
	StepKey     = attribute.Key("taskraft.step")   // the step's name
	ReportKey   = attribute.Key("taskraft.report") // complete, fail or release
)

// Uint64Attribute returns an id as an attribute. It converts the id to int64, because attributes
// cannot be unsigned.
func Uint64Attribute(k attribute.Key, n uint64) attribute.KeyValue { return k.Int64(int64(n)) }
