/**
 * Taskraft: tasks for workers on any machine, kept by three masters. docs/sdks/typescript.md is the manual.
 *
 * The directories are layers, from the bottom up. A file imports only from its own layer and those before it, even
 * for types. tests/layers.test.ts reads this table and checks that.
 *
 *   core/       values, errors, records and the checks of options
 *   sealed/     payload encryption
 *   transport/  connections, authentication and failover
 *   tasks/      a task before and after its submit, batches and broadcasts
 *   admin/      administration: the groups of the client's calls
 *   client/     the client, its clusters, the outbox and tracing
 *   workflow/   durable steps and waits
 *   handler/    task definitions, and the attempt that a handler gets
 *   isolation/  the threads and processes that run isolated handlers
 *   worker/     taking tasks, running them and reporting
 *   testing/    the entry point taskraft/testing
 */

export type { Batches } from "./admin/batches.js";
export type { Admin, Caller, Retention } from "./admin/cluster.js";
export type { DeadFilter, DeadLetters } from "./admin/dead.js";
export type { EventOptions } from "./admin/events.js";
export type { KindOptions, Queues, QueueSettings, RateLimit } from "./admin/queues.js";
export type { Schedules } from "./admin/schedules.js";
export type { BulkChange, Cancellation, Tasks } from "./admin/tasks.js";
export type { Workers } from "./admin/workers.js";
export { type BatchOptions, Client, client, connect, signal, type WithDefinition } from "./client/client.js";
export { type Dialect, outboxInsert, type Statement } from "./client/outbox.js";
export type { ClustersFile } from "./client/reachable-clusters.js";
export { type OpenTelemetryApi, traceWith } from "./client/tracing.js";
export * from "./core/errors.js";
export type * from "./core/records.js";
export type { RetryDelay } from "./core/retry-delay.js";
export type { ErrorMatcher, RetryRules } from "./core/retry-rules.js";
export type { StandardSchema } from "./core/schema.js";
export type { Json, Sent } from "./core/values.js";
export type { Attempt } from "./handler/attempt.js";
export { type Collector, collector, type CollectorCall, type CollectorOptions } from "./handler/collector.js";
export type { KindLimits } from "./handler/kind-limits.js";
export { type Handler, type HandlingOptions, Task, task, type TaskOptions } from "./handler/task.js";
export { Keys } from "./sealed/keys.js";
export { Batch, Ended } from "./tasks/batch.js";
export { Broadcast, type BroadcastOptions, type Target } from "./tasks/broadcast.js";
export { Call, call } from "./tasks/call.js";
export type { Changes } from "./tasks/changes.js";
export type { FollowOptions, Update } from "./tasks/follow.js";
export type { TaskInfo } from "./tasks/info.js";
export type { ByKey, KeyScope } from "./tasks/key-scope.js";
export type { Amounts, Duration, Options, StoredOptions } from "./tasks/call.js";
export type { Output, OutputLine, OutputOptions } from "./tasks/output.js";
export type { AskOptions, ValueOptions } from "./tasks/recipient.js";
export type { ScheduleOptions, SchedulePolicies } from "./tasks/schedules.js";
export { type ParkedFor, type RetryOptions, type SendSignalOptions, Submitted, type Waiting } from "./tasks/submitted.js";
export type { ListOptions } from "./transport/api.js";
export type { RequestOptions } from "./transport/timeouts.js";
export { fromEnvironment, type Settings } from "./transport/settings.js";
export type { WorkerEvents } from "./worker/events.js";
export type { Health } from "./worker/health.js";
export type { Middleware } from "./worker/middleware.js";
export { applySchedules, periodic, type PeriodicOptions } from "./worker/periodic.js";
export { work } from "./worker/work.js";
export { Worker, type WorkerOptions } from "./worker/worker.js";
export type { Input } from "./workflow/inputs.js";
export type { StepPolicy } from "./workflow/step-policy.js";
export type { Wait } from "./workflow/wait.js";
export type { OnFailure } from "./workflow/saga.js";
export type { ChildOptions, FanOutOptions, IncomingRequest, Signal, SignalOptions } from "./workflow/workflow.js";
