package tracing

import "go.opentelemetry.io/otel/attribute"

// Scope is the instrumentation scope of all spans.
const Scope = "github.com/taskraft/taskraft"

// Span names.
const (
	SubmitSpan      = "taskraft.submit"  // client: a submit, until its response arrives
	AcceptSpan      = "taskraft.accept"  // master: a submit, until its entry is committed
	FireSpan        = "taskraft.fire"    // master: a schedule submitted a task
	WaitSpan        = "taskraft.wait"    // master: until the task is assigned
	AttemptSpanName = "taskraft.attempt" // master: from the assignment to the end of the attempt
	StepSpan        = "taskraft.step"    // master: when a step was recorded
	RunSpan         = "taskraft.run"     // worker: the handler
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
	StateKey    = attribute.Key("taskraft.state") // the task's state afterwards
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
