// Package tracing holds the conventions that masters, workers and clients share so that a task's
// whole life forms one trace. It defines the encodings of a span context (W3C Trace Context as
// text, and 25 bytes in the log), the names of spans and attributes, and the ids that a later
// leader can derive again.
//
//	client  taskraft.submit                       while the caller waits
//	master  └ taskraft.accept                     until the entry is committed
//	        ├── taskraft.wait                     from the submit, or the last attempt, to the assignment
//	        └── taskraft.attempt                  until the attempt finishes, with any outcome
//	worker        └ taskraft.run                  the handler
//
// The replicated state stores the context of taskraft.accept. An attempt's span id is derived from
// the trace id and the fencing token. The master that sees an attempt finish therefore gives the
// span the same id that an earlier leader sent to the worker.
//
// The package imports OpenTelemetry's API but not its SDK, so a program that does not trace pays
// only for a context lookup.
package tracing
