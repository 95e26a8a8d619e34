// Package task adds type safety to tasks. Producers and workers share a [Definition], which fixes a
// task kind's input and output types.
//
//	var Resize = task.Define[Size, Image]("resize")
//
//	image, err := Resize.Run(ctx, c, Size{Width: 800})                       // a producer
//	cfg.Handlers = task.Handlers(task.Handle(Resize, resize))                // a worker
//	func resize(ctx context.Context, s Size) (Image, error) { … }
//
// Values are serialized as JSON, unless you give the Definition another [Codec]. A task whose
// payload cannot be decoded into the handler's type fails permanently, because a retry cannot help.
//
// Package worker describes how a handler's error controls retries (Permanent, RetryAfter, Snooze).
// In a handler, worker.TaskOf(ctx) returns the task with its fencing token.
package task

// Source files:
//
//	define.go   Definition: a kind with its types and options
//	codec.go    serialization of payloads and results
//	submit.go   submitting one task and reading its result
//	many.go     submitting many tasks concurrently
//	handle.go   typed handlers for workers
//	call.go     child tasks and restarts of workflows
//	inputs.go   the results of a task's dependencies
//	value.go    published values and requests
