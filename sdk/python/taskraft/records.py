"""What the masters know of tasks, queues, schedules, workers and themselves, as typed records."""

from __future__ import annotations

from base64 import b64decode
from datetime import datetime, timedelta
from typing import Literal

from ._core.fields import Field, Record, mapping, optional, read_duration, read_time, repeated, unchanged

# BEGIN GENERATED from proto/taskraft/v1 by make generate
TaskState = Literal[
    "TASK_STATE_UNSPECIFIED", "SCHEDULED", "READY", "RUNNING", "STOPPING", "SUCCEEDED", "DEAD",
    "CANCELLED",
]
UniqueUntil = Literal[
    "UNIQUE_UNTIL_UNSPECIFIED", "UNIQUE_UNTIL_TERMINAL", "UNIQUE_UNTIL_START",
    "UNIQUE_UNTIL_RESOLVED",
]
AfterPolicy = Literal[
    "AFTER_POLICY_UNSPECIFIED", "AFTER_CANCEL", "AFTER_RUN",
]
OnExisting = Literal[
    "ON_EXISTING_UNSPECIFIED", "ON_EXISTING_KEEP", "ON_EXISTING_REPLACE",
]
StepKind = Literal[
    "STEP_KIND_UNSPECIFIED", "STEP_RUN", "STEP_SLEEP", "STEP_SIGNAL", "STEP_CALL", "STEP_FAILURE",
    "STEP_BACKOFF", "STEP_REPEATED_SIGNAL", "STEP_RESTART", "STEP_VALUE", "STEP_ANSWER",
]
RequestOutcome = Literal[
    "REQUEST_OUTCOME_UNSPECIFIED", "REQUEST_ANSWERED", "REQUEST_REJECTED",
]
BatchState = Literal[
    "BATCH_STATE_UNSPECIFIED", "BATCH_STAGING", "BATCH_RUNNING", "BATCH_FINISHED",
]
Ordering = Literal[
    "ORDERING_UNSPECIFIED", "ORDERING_OFF", "ORDERING_ON", "ORDERING_STRICT",
]
Archiving = Literal[
    "ARCHIVING_UNSPECIFIED", "ARCHIVING_ALL", "ARCHIVING_FAILED", "ARCHIVING_NONE",
]
MisfirePolicy = Literal[
    "MISFIRE_POLICY_UNSPECIFIED", "MISFIRE_LAST", "MISFIRE_SKIP", "MISFIRE_ALL",
]
OverlapPolicy = Literal[
    "OVERLAP_POLICY_UNSPECIFIED", "OVERLAP_ALLOW", "OVERLAP_SKIP", "OVERLAP_CANCEL_OLD",
    "OVERLAP_QUEUE", "OVERLAP_LATEST",
]
WorkerState = Literal[
    "WORKER_STATE_UNSPECIFIED", "WORKER_ONLINE", "WORKER_AWAY", "WORKER_DRAINING", "WORKER_DRAINED",
    "WORKER_GONE",
]
TaskRelation = Literal[
    "TASK_RELATION_UNSPECIFIED", "RELATION_SELECTED", "RELATION_DEPENDENT", "RELATION_CHILD",
    "RELATION_CALLER", "RELATION_RELEASED", "RELATION_CALLBACK", "RELATION_AWAITED",
]


class Backoff(Record):
    """Backoff configures the exponential backoff between attempts."""

    base: Field[timedelta | None] = optional(read_duration)
    """The delay after the first failure."""
    max: Field[timedelta | None] = optional(read_duration)
    """The longest delay."""


class BroadcastSpec(Record):
    """BroadcastSpec makes a task run once on every matching worker."""

    selector: Field[dict[str, str]] = mapping(str)
    """Labels that a worker must have; empty selects every worker."""
    require: Field[int] = Field(int, 0)
    """Acknowledgements required to succeed; 0 means all."""
    deadline: Field[timedelta | None] = optional(read_duration)
    """Measured from the start. The default is twice the timeout, and at least 10 minutes."""
    late_joiners: Field[bool] = Field(bool, False)
    """Also target workers that join before the deadline."""


class TaskSpec(Record):
    """TaskSpec is a task with its options, as a producer submits it."""

    queue: Field[str] = Field(str, "")
    """The queue's name: 1 to 64 of the characters `a-z 0-9 _ . -`. A queue is FIFO within a
    priority. Default: `default`."""
    kind: Field[str] = Field(str, "")
    """Selects the worker's handler. At most 128 bytes. The kind `command` runs a command.
    Default: empty. See docs/guides/submitting.md."""
    payload: Field[bytes] = Field(b64decode, "")
    """The handler's input, as opaque bytes. Above 64 KiB (`master --max-payload`) and up to 16
    MiB, the SDKs and the CLI send it as a blob. Default: empty."""
    content_type: Field[str] = Field(str, "")
    """The media type of the payload, such as `application/json`. At most 128 bytes. Default:
    empty."""
    priority: Field[int | None] = optional(int)
    """From -100 to 100. Tasks with a higher priority start first. Default: the queue's setting,
    or 0. See docs/guides/priorities.md."""
    delay: Field[timedelta | None] = optional(read_duration)
    """The task does not start until this long after it was submitted. At most 100 years. A
    negative delay means now. Cannot be combined with `run_at`. Default: none. See
    docs/guides/schedules.md."""
    run_at: Field[datetime | None] = optional(read_time)
    """The task does not start before this time. At most 100 years ahead. A time in the past
    means now. Cannot be combined with `delay`. Default: now. See docs/guides/schedules.md."""
    timeout: Field[timedelta | None] = optional(read_duration)
    """The time limit of one attempt, from 1 ms to 30 days. Default: the queue's setting, or 1
    hour (5 minutes for a broadcast). See docs/guides/retries.md."""
    max_attempts: Field[int | None] = optional(int)
    """How many attempts may fail or time out before the task is DEAD, from 1 to 100. An attempt
    that is lost with its worker does not count. In a workflow, the count starts again after
    each step. Default: the queue's setting when each attempt starts, or 3. See
    docs/guides/retries.md."""
    backoff: Field[Backoff | None] = optional(Backoff)
    """Exponential backoff between attempts: the first delay and the longest delay. The delay
    doubles after each failure, with up to 20 % jitter. Both are from 1 ms to 30 days.
    Default: the queue's setting when each attempt starts, or 1 second and 10 minutes. See
    docs/guides/retries.md."""
    expires_in: Field[timedelta | None] = optional(read_duration)
    """The task is CANCELLED with the reason `expired` if it has not started this long after it
    was submitted. That includes its delay, so it must be longer. From 1 ms to 100 years.
    Default: never."""
    request_id: Field[str] = Field(str, "")
    """An idempotency key, which makes a submit safe to retry: in one queue and kind, the same id
    with the same content returns the existing task. It also names the task, for as long as
    its record exists. At most 128 bytes. Default: none. See docs/guides/idempotency.md."""
    retain: Field[timedelta | None] = optional(read_duration)
    """How long the task record is kept after the task has finished, from 1 second to a year. The
    queue also limits the number and size of records. A dead letter stays for at least its
    queue's period for dead letters. Default: the queue's setting, or 24 hours (14 days in the
    dead-letter queue)."""
    require: Field[dict[str, str]] = mapping(str)
    """Routing: up to 16 labels that a worker must have to run the task. Default: none. See
    docs/guides/routing.md."""
    concurrency_key: Field[str] = Field(str, "")
    """Groups tasks, for example by tenant, for the queue's per-key concurrency limit
    (`max_running_per_key`), for fair scheduling and for ordered queues. At most 128 bytes. A
    key such as `limit=8:import` carries its own concurrency limit. Default: none. See
    docs/guides/rate-limits.md."""
    unique_key: Field[str] = Field(str, "")
    """Deduplication: at most one unfinished task of a queue and kind holds this key. Submitting
    another returns the id of the existing task, and a batch that contains one is rejected. At
    most 128 bytes. Default: none. See docs/guides/idempotency.md."""
    unique_until: Field[UniqueUntil] = Field(unchanged, "UNIQUE_UNTIL_UNSPECIFIED")
    """When `unique_key` is released: `terminal` when the task has finished, `start` as soon as
    its first attempt starts, or `resolved` when it has succeeded, is cancelled or is deleted,
    so that a DEAD task keeps the key. Requires `unique_key`. Default: `terminal`. See
    docs/guides/idempotency.md."""
    labels: Field[dict[str, str]] = mapping(str)
    """Up to 16 labels to search by. A key has at most 64 bytes and a value at most 256. Default:
    none. See docs/guides/search.md."""
    after: Field[list[int]] = repeated(int)
    """Dependencies, by task id. The task stays SCHEDULED until all of them have succeeded. At
    most 10,000, together with `after_items`. Default: none. See docs/guides/batches.md."""
    after_items: Field[list[int]] = repeated(int)
    """Dependencies, by their position in the same call or batch, counted from 0. Default: none.
    See docs/guides/batches.md."""
    after_policy: Field[AfterPolicy] = Field(unchanged, "AFTER_POLICY_UNSPECIFIED")
    """What happens if a dependency is DEAD or CANCELLED: `cancel` cancels this task with the
    reason `parent`, and `run` runs it anyway. Default: `cancel`. See docs/guides/batches.md."""
    on_success: Field[list[TaskSpec]] = repeated(lambda value: TaskSpec(value))
    """Callbacks: tasks that are submitted atomically when this task succeeds. At most 100 tasks
    and 128 KiB. A callback cannot have a `request_id`, a `unique_key`, dependencies or
    callbacks. Default: none. See docs/guides/batches.md."""
    on_dead: Field[list[TaskSpec]] = repeated(lambda value: TaskSpec(value))
    """Callbacks that are submitted when this task becomes DEAD, with the limits of `on_success`.
    A task submits callbacks only once, even if you retry it later. Default: none. See
    docs/guides/batches.md."""
    follow_up: Field[list[TaskSpec]] = repeated(lambda value: TaskSpec(value))
    """Callbacks that are submitted each time that this task finishes, in any state, with the
    limits of `on_success`. Their input tells how the task has ended. Needs feature level 8.
    Default: none. See docs/guides/batches.md."""
    broadcast: Field[BroadcastSpec | None] = optional(BroadcastSpec)
    """Runs the task once on every worker that matches a selector, instead of on one worker.
    Default: none. See docs/guides/broadcast.md."""
    cmd: Field[str] = Field(str, "")
    """A command line such as `touch `my file``, instead of `kind` and `payload`. It is split
    into words by shell quoting rules, but no shell runs. The task is stored as kind `command`
    with those words. Default: none. See docs/guides/commands.md."""
    traceparent: Field[str] = Field(str, "")
    """The W3C Trace Context `traceparent` of the trace that the task belongs to. An invalid
    value is ignored. It is not part of the content that `request_id` compares. Default: the
    trace of the submit call. See docs/operate/tracing.md."""
    tracestate: Field[str] = Field(str, "")
    """The W3C Trace Context `tracestate` that goes with `traceparent`. Default: none."""
    on_existing: Field[OnExisting] = Field(unchanged, "ON_EXISTING_UNSPECIFIED")
    """What a submit does if an unfinished task has the same `unique_key`. `keep` returns that
    task. `replace` debounces: a task that has never started gets this payload, options and
    start time, and a task that has started is succeeded by a new one. Default: `keep`. See
    docs/guides/idempotency.md."""
    at_latest: Field[timedelta | None] = optional(read_duration)
    """Limits a debounce: however often the task is replaced, it may start this long after it was
    first submitted. From 1 ms to 100 years, and at least `delay`. Requires `on_existing` to
    be `replace`. Default: no limit. See docs/guides/idempotency.md."""
    needs: Field[dict[str, int]] = mapping(int)
    """Resource requests: up to 8 named amounts, such as GPUs or bytes of memory, that the task
    occupies while it runs. It starts on a worker that has this much free. Default: none. See
    docs/guides/routing.md."""
    deadline: Field[timedelta | None] = optional(read_duration)
    """The time limit of the whole task, with all its attempts and waits, counted from the submit
    or a manual retry. When it passes, the task is DEAD with the reason `deadline`. From 1 ms
    to 100 years. Default: none. See docs/guides/retries.md."""
    complete_output: Field[bool] = Field(bool, False)
    """Keeps all of the task's output, up to 1 GiB for each attempt. The worker slows the task
    down instead of dropping bytes, and reports the result only when a majority of the masters
    has the output. It is not part of the content that `request_id` compares. Default: false.
    See docs/guides/output.md."""
    payload_blob: Field[str] = Field(str, "")
    """The reference of an uploaded blob, instead of `payload`. Not allowed in a schedule,
    broadcast or callback. Default: none. See docs/guides/large-values.md."""
    attachments: Field[list[str]] = repeated(str)
    """The references of up to 256 more blobs that the task keeps, such as the files of a
    command. Not allowed in a schedule, broadcast or callback. Default: none. See
    docs/guides/large-values.md."""
    submitted_by: Field[int] = Field(int, 0)
    """The id of the task whose handler makes this submit. If that task holds `unique_key`, the
    new task is its successor: it takes the key, and starts when that task has finished. The
    SDKs and the CLI set it by themselves. It is not part of the content that `request_id`
    compares. Default: none. See docs/guides/idempotency.md."""


class AttemptRecord(Record):
    """AttemptRecord is a task's current execution."""

    number: Field[int] = Field(int, 0)
    fence: Field[int] = Field(int, 0)
    """The fencing token, which is greater than all earlier ones."""
    worker_id: Field[str] = Field(str, "")
    start_time: Field[datetime | None] = optional(read_time)
    deadline: Field[datetime | None] = optional(read_time)
    gpus: Field[list[int]] = repeated(int)
    """The worker's GPUs that it was given, numbered from 0."""


class Progress(Record):
    """Progress is an attempt's progress, as reported by its handler."""

    task: Field[int] = Field(int, 0)
    fence: Field[int] = Field(int, 0)
    fraction: Field[float] = Field(float, 0)
    """From 0 to 1. Optional if total is set."""
    done: Field[int] = Field(int, 0)
    """Number of items done, out of total."""
    total: Field[int] = Field(int, 0)
    message: Field[str] = Field(str, "")
    """At most 256 bytes."""
    time: Field[datetime | None] = optional(read_time)
    """When the leader received the report."""


class EndedAttempt(Record):
    """EndedAttempt is a past attempt, with its worker and the reason it finished."""

    fence: Field[int] = Field(int, 0)
    worker_id: Field[str] = Field(str, "")
    cause: Field[str] = Field(str, "")
    """One of completed, failed, snoozed, released, timed_out, expired, taken_over, closed or
    cancelled."""
    end_time: Field[datetime | None] = optional(read_time)
    error: Field[str] = Field(str, "")
    start_time: Field[datetime | None] = optional(read_time)
    progress: Field[Progress | None] = optional(Progress)
    """How far the attempt got. Of the attempts that have reported progress and ended without
    success, only the latest has it."""
    not_stopped: Field[bool] = Field(bool, False)
    """The attempt timed out, and its handler was still running when the queue's stop grace
    ended."""
    stuck: Field[bool] = Field(bool, False)
    """The handler is still running, and occupies a slot of its worker. Only GetTask sets it."""


class Superseded(Record):
    """Superseded is a result that arrived too late to count. It is kept, truncated if it is
    large."""

    fence: Field[int] = Field(int, 0)
    worker_id: Field[str] = Field(str, "")
    outcome: Field[str] = Field(str, "")
    result: Field[bytes] = Field(b64decode, "")
    truncated: Field[bool] = Field(bool, False)
    time: Field[datetime | None] = optional(read_time)


class BroadcastState(Record):
    """BroadcastState counts a broadcast's targets."""

    targets: Field[int] = Field(int, 0)
    acked: Field[int] = Field(int, 0)
    failed: Field[int] = Field(int, 0)
    open: Field[int] = Field(int, 0)
    """Targets that have not finished."""
    deadline: Field[datetime | None] = optional(read_time)
    """Unset until the broadcast starts."""


class TargetOf(Record):
    """TargetOf identifies the broadcast and the worker that a target task belongs to."""

    broadcast: Field[int] = Field(int, 0)
    """The task id of the broadcast."""
    worker_id: Field[str] = Field(str, "")
    deadline: Field[datetime | None] = optional(read_time)


class StepRecord(Record):
    """StepRecord is a completed workflow step. Later attempts reuse its result instead of
    repeating it."""

    kind: Field[StepKind] = Field(unchanged, "STEP_KIND_UNSPECIFIED")
    name: Field[str] = Field(str, "")
    """Kind, name and index identify the step."""
    result: Field[bytes] = Field(b64decode, "")
    content_type: Field[str] = Field(str, "")
    error: Field[str] = Field(str, "")
    """Set if a signal timed out, or a call or a try failed."""
    time: Field[datetime | None] = optional(read_time)
    fence: Field[int] = Field(int, 0)
    """The fencing token of the attempt that recorded the step."""
    task: Field[int] = Field(int, 0)
    """The called task, or the successor that a signal has passed to."""
    index: Field[int] = Field(int, 0)
    """Counts the signals, or the failed tries, of one name from 0."""
    sender: Field[str] = Field(str, "")
    """The name of the token that sent a signal; empty if the sender had none."""
    since: Field[datetime | None] = optional(read_time)
    """When the wait began that this step ended, if there was one."""
    omitted: Field[bool] = Field(bool, False)
    """The call's result or error did not fit into the steps. Read it with ListInputs."""
    unreceived: Field[bool] = Field(bool, False)
    """The task has succeeded without receiving this signal."""
    result_blob: Field[str] = Field(str, "")
    """Instead of result: the reference of a blob."""
    input_digest: Field[int] = Field(int, 0)
    """Only in an assignment: the digest with which the call was started."""
    bundle: Field[str] = Field(str, "")
    """In a long history, the reference of a blob that has this result among others, from
    bundle_offset on. Downloading it once is faster than downloading each result_blob."""
    bundle_offset: Field[int] = Field(int, 0)
    request_id: Field[str] = Field(str, "")
    """Of a signal or an answer."""
    answered: Field[bool] = Field(bool, False)
    """The handler has answered or rejected this signal."""
    outcome: Field[RequestOutcome] = Field(unchanged, "REQUEST_OUTCOME_UNSPECIFIED")
    """With answered: what the sender was told. It is unspecified if the handler may decide
    again, after a retry from an earlier step. It is also unspecified for an answer that was
    never binding, and is no longer kept."""
    outcome_binding: Field[bool] = Field(bool, False)
    """The outcome was recorded with StepDone.binding. A replay that disagrees with it must stop.
    A replay that disagrees with any other outcome only warns, because its history may have
    disagreed with itself before."""
    passes_on: Field[bool] = Field(bool, False)
    """The signal was sent with signal-with-start. If the task succeeds without receiving it, it
    passes to a successor, which the field task then names."""


class StepWait(Record):
    """StepWait is a step that a task is waiting for."""

    kind: Field[StepKind] = Field(unchanged, "STEP_KIND_UNSPECIFIED")
    name: Field[str] = Field(str, "")
    since: Field[datetime | None] = optional(read_time)
    until: Field[datetime | None] = optional(read_time)
    """Unset if there is no timeout."""
    task: Field[int] = Field(int, 0)
    """The called task."""
    index: Field[int] = Field(int, 0)
    input_digest: Field[int] = Field(int, 0)
    """As in Step."""


class RunningStep(Record):
    """RunningStep is a step whose function has been called and has not returned."""

    name: Field[str] = Field(str, "")
    start_time: Field[datetime | None] = optional(read_time)


class TaskRecord(Record):
    """TaskRecord is the record of a task."""

    id: Field[int] = Field(int, 0)
    generation: Field[int] = Field(int, 0)
    """Increases each time the task is retried manually."""
    state: Field[TaskState] = Field(unchanged, "TASK_STATE_UNSPECIFIED")
    spec: Field[TaskSpec] = Field(TaskSpec, {})
    """The task's options, with defaults filled in."""
    submit_time: Field[datetime | None] = optional(read_time)
    eligible_time: Field[datetime | None] = optional(read_time)
    finish_time: Field[datetime | None] = optional(read_time)
    expire_time: Field[datetime | None] = optional(read_time)
    attempt: Field[AttemptRecord | None] = optional(AttemptRecord)
    """Set only while the task is RUNNING or STOPPING."""
    ended: Field[list[EndedAttempt]] = repeated(EndedAttempt)
    """The last 16 finished attempts."""
    attempts: Field[int] = Field(int, 0)
    """Number of assignments so far in this generation."""
    failures: Field[int] = Field(int, 0)
    crashes: Field[int] = Field(int, 0)
    result: Field[bytes] = Field(b64decode, "")
    result_content_type: Field[str] = Field(str, "")
    error: Field[str] = Field(str, "")
    reason: Field[str] = Field(str, "")
    """Why the task is DEAD, CANCELLED or STOPPING."""
    superseded: Field[list[Superseded]] = repeated(Superseded)
    batch: Field[int] = Field(int, 0)
    """The batch that the task belongs to."""
    waits_for: Field[int] = Field(int, 0)
    """Number of parents that have not finished."""
    follows: Field[int] = Field(int, 0)
    """For a follow-up: the task whose finishing submitted it."""
    follows_batch: Field[int] = Field(int, 0)
    """For a follow-up: the batch whose finishing submitted it."""
    schedule: Field[str] = Field(str, "")
    """The schedule that submitted the task."""
    fire_time: Field[datetime | None] = optional(read_time)
    """The schedule's nominal fire time; unset if it was triggered manually."""
    broadcast: Field[BroadcastState | None] = optional(BroadcastState)
    """Set if the task is a broadcast."""
    target_of: Field[TargetOf | None] = optional(TargetOf)
    """Set if the task is one target of a broadcast."""
    progress: Field[Progress | None] = optional(Progress)
    """The current attempt's progress, if it reported any. Only the leader has it."""
    steps: Field[list[StepRecord]] = repeated(StepRecord)
    """The steps that the task has recorded, in order. Lists omit their results. So does a task
    that has succeeded, except for published values, answers and unreceived signals, and
    unless its queue has keep_steps."""
    parked_for: Field[StepWait | None] = optional(StepWait)
    """For a suspended (SCHEDULED) task: the first of its waits."""
    waits: Field[list[StepWait]] = repeated(StepWait)
    """The sleeps, signals and child tasks that the handler has begun to wait for, and that have
    not ended. Lists show at most 16."""
    deadline_time: Field[datetime | None] = optional(read_time)
    """When TaskSpec.deadline passes."""
    caller: Field[int] = Field(int, 0)
    """For a child task: the task that called it."""
    held: Field[bool] = Field(bool, False)
    """It waits for its turn: a child task because of the concurrency limit of its group, or a
    schedule's task because of the overlap policy."""
    waits_for_worker: Field[str] = Field(str, "")
    """Set only by GetTask and ListTasks, if the task is READY but no worker on its queue can run
    it. It describes the kind, program, labels and resources that a worker needs."""
    kept_until: Field[datetime | None] = optional(read_time)
    """For a finished task: when retention removes its record at the latest. For a dead letter
    this depends on the queue's retain_dead. Only GetTask sets it."""
    waits_behind: Field[int] = Field(int, 0)
    """In an ordered queue: the task of the same concurrency key that must finish first. Only
    GetTask and ListTasks set it."""
    replaced_by: Field[int] = Field(int, 0)
    """Debounce: the newer task that has taken this task's place."""
    held_by: Field[str] = Field(str, "")
    """Set only by GetTask and ListTasks: the limit that keeps a READY task from starting. One of
    paused, handler, concurrency, rate, kind_concurrency, kind_rate, key_handler,
    key_concurrency, key_rate, blobs_full, disk_low or memory_low. For a suspended workflow
    whose child tasks wait for room, and for a finished child that waits to be resumed, one of
    queue_full, disk_low, memory_low or token_rate."""
    full_queue: Field[str] = Field(str, "")
    """With the held_by queue_full: the queue that has no room."""
    summary: Field[str] = Field(str, "")
    """Set only by ListTasks, for display: the task's command line, or its payload if that is
    text. It is truncated to 200 bytes."""
    archived: Field[bool] = Field(bool, False)
    """Retention has removed the task, and this record comes from the archive."""
    payload_removed: Field[bool] = Field(bool, False)
    """The task was archived without its payload, result and steps."""
    result_blob: Field[str] = Field(str, "")
    """Instead of result: the reference of a blob."""
    upload_held_by: Field[str] = Field(str, "")
    """Why the current attempt cannot upload a large value yet: DISK_LOW. Only the leader has it."""
    result_restricted: Field[bool] = Field(bool, False)
    """The task has a result, which the caller may not read."""
    running_steps: Field[list[RunningStep]] = repeated(RunningStep)
    """The steps that the current attempt was running at its worker's last heartbeat, oldest
    first. Only the leader has them."""
    scheduled_for: Field[str] = Field(str, "")
    """Why the task is SCHEDULED: delay, retry, snooze, parents or workflow. For the first three,
    eligible_time is the end of the wait."""
    error_group: Field[str] = Field(str, "")
    """For a task that is DEAD or waits for a retry: the id of its error group, for the filter
    term error=. Only GetTask sets it."""
    compensating: Field[bool] = Field(bool, False)
    """The workflow was cancelled, or has passed its deadline, inside a saga. It runs its
    compensations, and then becomes CANCELLED, or DEAD for a deadline."""
    in_saga: Field[bool] = Field(bool, False)
    """The workflow was last known to be inside a saga, so cancelling it runs compensations, even
    if it is DEAD."""
    successor: Field[int] = Field(int, 0)
    """The task that has got the signals of signal-with-start which this task did not receive."""


class SweepRecord(Record):
    """SweepRecord is a bulk cancellation, update or retry. Its counters satisfy matched =
    cancelled + changed + ended + left."""

    id: Field[int] = Field(int, 0)
    reason: Field[str] = Field(str, "")
    start_time: Field[datetime | None] = optional(read_time)
    finish_time: Field[datetime | None] = optional(read_time)
    """Unset while the operation is in progress."""
    matched: Field[int] = Field(int, 0)
    """Tasks that matched when the call was applied."""
    cancelled: Field[int] = Field(int, 0)
    """Tasks cancelled or killed so far, including running tasks that are being stopped."""
    ended: Field[int] = Field(int, 0)
    """Tasks that were skipped: they finished before they could be cancelled, or could not be
    updated or retried."""
    left: Field[int] = Field(int, 0)
    """Tasks still to be handled. Those of a cancellation cannot start."""
    action: Field[str] = Field(str, "")
    """One of cancel, kill, update or retry."""
    changed: Field[int] = Field(int, 0)
    """Tasks updated or retried so far."""


class BatchRecord(Record):
    """BatchRecord is a batch's progress. The record is kept for 24 h after the batch finishes,
    or for its keep_results if that is longer. It is also kept while one of its tasks can be
    retried."""

    id: Field[int] = Field(int, 0)
    name: Field[str] = Field(str, "")
    request_id: Field[str] = Field(str, "")
    state: Field[BatchState] = Field(unchanged, "BATCH_STATE_UNSPECIFIED")
    first_task: Field[int] = Field(int, 0)
    total: Field[int] = Field(int, 0)
    scheduled: Field[int] = Field(int, 0)
    ready: Field[int] = Field(int, 0)
    running: Field[int] = Field(int, 0)
    stopping: Field[int] = Field(int, 0)
    succeeded: Field[int] = Field(int, 0)
    dead: Field[int] = Field(int, 0)
    cancelled: Field[int] = Field(int, 0)
    submit_time: Field[datetime | None] = optional(read_time)
    finish_time: Field[datetime | None] = optional(read_time)
    cancel_time: Field[datetime | None] = optional(read_time)
    reason: Field[str] = Field(str, "")
    """The reason for the cancellation."""
    holds_results: Field[bool] = Field(bool, False)
    """Its keep_results is in effect: the results are neither released nor expired."""


class DeadGroup(Record):
    """DeadGroup is the set of tasks of one queue and kind whose errors have the same cause: the
    same type and the same stack frame of the application or, without a stack, the same
    message apart from ids, paths and quoted text."""

    id: Field[str] = Field(str, "")
    """16 hexadecimal digits, the same on every master."""
    queue: Field[str] = Field(str, "")
    kind: Field[str] = Field(str, "")
    error: Field[str] = Field(str, "")
    """The error's title, with # for the parts that differ; or the reason, if there is no error."""
    count: Field[int] = Field(int, 0)
    first_time: Field[datetime | None] = optional(read_time)
    """When the oldest task that is still DEAD failed."""
    last_time: Field[datetime | None] = optional(read_time)
    example: Field[int] = Field(int, 0)
    """The task that failed most recently."""
    example_error: Field[str] = Field(str, "")
    """That task's full error."""


class RateLimit(Record):
    """RateLimit is a token bucket. On average, tokens attempts start per period, and at most
    burst attempts start together."""

    tokens: Field[int] = Field(int, 0)
    """1 to 1,000,000."""
    period: Field[timedelta | None] = optional(read_duration)
    """1 ms to 24 h, at least 1 µs for each token."""
    burst: Field[int] = Field(int, 0)
    """1 to 1,000,000; 0 means 1."""


class QueueSettings(Record):
    """QueueSettings are a queue's options. An unset option uses the cluster's default."""

    priority: Field[int | None] = optional(int)
    """Default priority of the queue's tasks."""
    timeout: Field[timedelta | None] = optional(read_duration)
    """Default timeout for each attempt."""
    max_attempts: Field[int | None] = optional(int)
    """Default number of attempts."""
    backoff: Field[Backoff | None] = optional(Backoff)
    """Default backoff between attempts."""
    retain: Field[timedelta | None] = optional(read_duration)
    """How long finished task records are kept."""
    retain_count: Field[int | None] = optional(int)
    """Maximum number of finished task records."""
    retain_bytes: Field[int | None] = optional(int)
    """Maximum total size of finished tasks, with their large values if it is set."""
    max_running: Field[int | None] = optional(int)
    """Concurrency limit: the maximum number of RUNNING or STOPPING tasks. Unset means no limit."""
    max_running_per_key: Field[int | None] = optional(int)
    """Concurrency limit for each concurrency_key. Unset means 1."""
    rate: Field[RateLimit | None] = optional(RateLimit)
    """Rate limit for starting attempts, across all workers."""
    ageing: Field[timedelta | None] = optional(read_duration)
    """Raise a task's priority by one level each time it has waited this long."""
    max_tasks: Field[int | None] = optional(int)
    """Maximum number of unfinished tasks. A submit that would exceed it is rejected entirely
    with QUEUE_FULL."""
    max_bytes: Field[int | None] = optional(int)
    """Maximum total size of unfinished tasks, enforced like max_tasks: their payloads, results,
    steps, signals, files and waiting follow-ups."""
    self_fence: Field[bool | None] = optional(bool)
    """If a worker loses contact with the masters, it stops its attempts before their tasks can
    be reassigned. This applies to attempts that start after it is set."""
    share: Field[bool | None] = optional(bool)
    """Fair scheduling: within a priority, serve concurrency keys round-robin, regardless of
    their backlog. Tasks without a key count as one key. It cannot be combined with ageing."""
    weights: Field[dict[str, int]] = mapping(int)
    """Relative weights for fair scheduling, from 1 to 1,000, for at most 1,000 keys. An update
    changes only the keys that it names, and a weight of 1 removes a key."""
    key_limits: Field[dict[str, int]] = mapping(int)
    """Concurrency limits of single keys, which take precedence over max_running_per_key and a
    limit in the key, except in an ordered queue. An update changes only the keys that it
    names, and 0 removes a limit. A queue has at most 1,000."""
    rate_per_key: Field[RateLimit | None] = optional(RateLimit)
    """Rate limit for each concurrency key."""
    retain_dead: Field[timedelta | None] = optional(read_duration)
    """How long dead letters are kept: DEAD tasks, and tasks that were cancelled because a
    dependency did not succeed. The default is 14 days, or the queue's retain if that is
    longer. A retain that a task sets itself takes precedence."""
    retain_dead_count: Field[int | None] = optional(int)
    """How many dead letters are kept; the default is 100,000, or retain_count if that is higher.
    They do not count towards retain_count."""
    retain_dead_bytes: Field[int | None] = optional(int)
    """The total size of the dead letters that are kept; the default is 64 MiB, or retain_bytes
    if that is higher. If it is set, their large values count too. They do not count towards
    retain_bytes."""
    require_signal_role: Field[bool | None] = optional(bool)
    """Only tokens with the role signal or admin may signal the queue's tasks: neither their
    submitter nor an operator."""
    keep_steps: Field[bool | None] = optional(bool)
    """Keep the results of a workflow's steps after it has succeeded."""
    ordered: Field[Ordering | None] = optional(unchanged)
    """Run the tasks of each concurrency key one at a time in the order of their ids (FIFO), also
    across retries. It cannot be combined with a max_running_per_key other than 1."""
    keep_output: Field[int | None] = optional(int)
    """How many bytes from the beginning of each attempt's output are stored, in addition to its
    last 64 KiB. The default is 1 MiB, the maximum is 1 GiB, and 0 stores none. It applies
    while the archive is on, to tasks without complete_output."""
    archive: Field[Archiving | None] = optional(unchanged)
    """Which tasks go to the archive when retention removes them. The default is all, except
    those for which the task or the queue sets a retention period of 24 hours or less. A
    longer period also ends their time in the archive."""
    archive_payloads: Field[bool | None] = optional(bool)
    """Whether archived tasks keep their payloads, results and steps. The default is true."""
    idempotency_window: Field[timedelta | None] = optional(read_duration)
    """How long the idempotency keys (request ids) of the queue's submits are kept, from 1 second
    to a year, and at least until their tasks have finished. The default is 24 hours. A change
    also applies to the stored keys."""
    stop_grace: Field[timedelta | None] = optional(read_duration)
    """How long a task stays STOPPING at most, from 1 second to 24 hours, if its handler keeps
    running after a timeout or a cancellation. The retry does not start before then, unless
    the handler returns or its worker's session ends. The default is 10 seconds."""


class Unserved(Record):
    """Unserved is a group of READY tasks that no worker on their queue can run."""

    kind: Field[str] = Field(str, "")
    program: Field[str] = Field(str, "")
    """For the kind `command`: the program, if known."""
    require: Field[dict[str, str]] = mapping(str)
    """Labels that a worker must have."""
    tasks: Field[int] = Field(int, 0)
    needs: Field[dict[str, int]] = mapping(int)
    """Resources that a worker must have."""


class BlockedKey(Record):
    """BlockedKey is a concurrency key of an ordered queue whose first task has failed."""

    key: Field[str] = Field(str, "")
    task: Field[int] = Field(int, 0)
    """The key's first task."""
    state: Field[TaskState] = Field(unchanged, "TASK_STATE_UNSPECIFIED")
    """That task's state."""
    failures: Field[int] = Field(int, 0)
    """Its failed attempts."""
    submit_time: Field[datetime | None] = optional(read_time)
    """When it was submitted."""
    behind: Field[int] = Field(int, 0)
    """Number of tasks that wait behind it."""


class BlobHolding(Record):
    """BlobHolding is the large values of a queue's tasks in one state."""

    state: Field[TaskState] = Field(unchanged, "TASK_STATE_UNSPECIFIED")
    size: Field[int] = Field(int, 0)
    """In bytes. A value that several tasks share counts for each."""


class ScheduledCounts(Record):
    """ScheduledCounts has the number of SCHEDULED tasks for each value of Task.scheduled_for."""

    delay: Field[int] = Field(int, 0)
    """Their start time has not come."""
    retry: Field[int] = Field(int, 0)
    """Their last attempt has failed or timed out."""
    snooze: Field[int] = Field(int, 0)
    """Their handler has postponed them."""
    parents: Field[int] = Field(int, 0)
    """They wait for dependencies, for their turn among child tasks, or for earlier runs of their
    schedule."""
    workflow: Field[int] = Field(int, 0)
    """They are suspended workflows."""


class QueueRecord(Record):
    """QueueRecord is a queue with its settings and the number of its tasks in each state."""

    name: Field[str] = Field(str, "")
    paused: Field[bool] = Field(bool, False)
    settings: Field[QueueSettings] = Field(QueueSettings, {})
    scheduled: Field[int] = Field(int, 0)
    ready: Field[int] = Field(int, 0)
    running: Field[int] = Field(int, 0)
    stopping: Field[int] = Field(int, 0)
    succeeded: Field[int] = Field(int, 0)
    dead: Field[int] = Field(int, 0)
    cancelled: Field[int] = Field(int, 0)
    submitted_total: Field[int] = Field(int, 0)
    """Tasks ever submitted."""
    trimmed_total: Field[int] = Field(int, 0)
    """Finished task records ever removed."""
    oldest_ready_time: Field[datetime | None] = optional(read_time)
    payload_bytes: Field[int] = Field(int, 0)
    """Total payload size of the unfinished tasks."""
    trimmed_by_age: Field[int] = Field(int, 0)
    """The part of trimmed_total removed because retain had passed."""
    trimmed_by_count: Field[int] = Field(int, 0)
    """The part removed because of retain_count."""
    trimmed_by_bytes: Field[int] = Field(int, 0)
    """The part removed because of retain_bytes."""
    trimmed_by_deletion: Field[int] = Field(int, 0)
    """The part deleted explicitly."""
    dead_evicted_total: Field[int] = Field(int, 0)
    """How many dead letters were removed before their time because of a limit on their number or
    size, and when the last one was."""
    dead_evicted_time: Field[datetime | None] = optional(read_time)
    held_by: Field[str] = Field(str, "")
    """Why no task can start: paused, handler, concurrency, rate, kind_concurrency, kind_rate,
    blobs_full, disk_low or memory_low. Empty if tasks can start."""
    unserved: Field[list[Unserved]] = repeated(Unserved)
    """Groups of tasks that no worker can run, largest first; at most 20."""
    wanted: Field[int | None] = optional(int)
    """Worker slots that the queue could use now: its running and stopping tasks, plus the ready
    tasks that its limits allow to start. In JSON it is always present as a number, for
    autoscalers."""
    blocked_keys: Field[list[BlockedKey]] = repeated(BlockedKey)
    """In an ordered queue: keys whose first task has failed or is DEAD, the oldest task first;
    at most 20."""
    blocked_key_count: Field[int] = Field(int, 0)
    """The number of all such keys."""
    dead_key_count: Field[int] = Field(int, 0)
    """Of these, the keys whose first task is DEAD. They need an operator."""
    retention_paused: Field[bool] = Field(bool, False)
    """A paused restore has suspended retention and timers. No record or task expires until the
    queue is resumed."""
    dead_letters_deleted: Field[int] = Field(int, 0)
    """Only in the response to an update or a resume: how many dead letters retention removes
    because of that change."""
    dead_letters_archived: Field[int] = Field(int, 0)
    """Of these, how many the archive keeps with their payloads."""
    warnings: Field[list[str]] = repeated(str)
    """Only in the response to an update or a resume: which tasks that change expires, archives
    or keeps for a shorter time, as text for people."""
    blobs: Field[list[BlobHolding]] = repeated(BlobHolding)
    """The states whose tasks have large values."""
    request_ids: Field[int] = Field(int, 0)
    """Stored idempotency keys that follow the queue's idempotency_window."""
    scheduled_for: Field[ScheduledCounts | None] = optional(ScheduledCounts)
    """The SCHEDULED tasks by the reason why they wait. Unset if there are none."""
    resume_time: Field[datetime | None] = optional(read_time)
    """When the pause ends. Unset if it lasts until the queue is resumed."""
    held_until: Field[datetime | None] = optional(read_time)
    """While a handler holds the queue, or held_key: when the hold ends."""
    held_since: Field[datetime | None] = optional(read_time)
    """With held_until: the start of the series of holds, whose breaks were shorter than a
    minute."""
    held_by_task: Field[int] = Field(int, 0)
    """With held_until: the task whose handler has asked for the hold."""
    held_key: Field[str] = Field(str, "")
    """With held_until: the concurrency key that is held, if not the whole queue. Others may be
    held too."""
    pause_time: Field[datetime | None] = optional(read_time)
    """While the queue is paused: when it was last paused. Unset if that was below feature level
    8."""


class ScheduleSpec(Record):
    """ScheduleSpec defines a schedule."""

    cron: Field[str] = Field(str, "")
    """A five-field cron expression, or @hourly, @daily, @weekly, @monthly, @yearly or @every
    DURATION."""
    time_zone: Field[str] = Field(str, "")
    """A name of the tz database; default UTC."""
    task: Field[TaskSpec] = Field(TaskSpec, {})
    """Without run_at and request_id."""
    misfire: Field[MisfirePolicy] = Field(unchanged, "MISFIRE_POLICY_UNSPECIFIED")
    max_misfires: Field[int] = Field(int, 0)
    """With MISFIRE_ALL: 1 to 1,000, default 10."""
    overlap: Field[OverlapPolicy] = Field(unchanged, "OVERLAP_POLICY_UNSPECIFIED")
    jitter: Field[timedelta | None] = optional(read_duration)
    """Delays the task of each fire time by a random duration below this one, at most 24 hours."""
    start_time: Field[datetime | None] = optional(read_time)
    """No fire time is earlier. The intervals of @every count from this time."""
    end_time: Field[datetime | None] = optional(read_time)
    """All fire times are earlier. The schedule still exists afterwards."""
    run_at_create: Field[bool] = Field(bool, False)
    """Also submit the task when the schedule is created, unless it is paused or outside its
    start and end. Updating the schedule submits nothing."""


class ScheduleRun(Record):
    """ScheduleRun is a task of a schedule, or consecutive fire times that created no task."""

    fire_time: Field[datetime | None] = optional(read_time)
    """Unset for a manual run without a time. For skipped fire times, the first one."""
    task: Field[int] = Field(int, 0)
    """0 if no task was created. Retention may have removed the task's record."""
    state: Field[TaskState] = Field(unchanged, "TASK_STATE_UNSPECIFIED")
    finish_time: Field[datetime | None] = optional(read_time)
    """When the task finished, or the last time was skipped."""
    error: Field[str] = Field(str, "")
    """The first 256 bytes of the task's error, or the reason why it was cancelled."""
    skipped: Field[str] = Field(str, "")
    """Why no task was created: OVERLAP, MISFIRE, or the reason for which it was rejected, such
    as QUEUE_FULL."""
    skipped_count: Field[int] = Field(int, 0)
    """How often in a row. One MISFIRE can cover many fire times."""


class ScheduleRecord(Record):
    """ScheduleRecord is a cron schedule, with its definition and its current state."""

    name: Field[str] = Field(str, "")
    spec: Field[ScheduleSpec] = Field(ScheduleSpec, {})
    paused: Field[bool] = Field(bool, False)
    version: Field[int] = Field(int, 0)
    """Changes when the schedule is updated, paused or resumed."""
    next_times: Field[list[datetime]] = repeated(read_time)
    """The next fire times; empty while the schedule is paused or dormant, and after its end."""
    last_time: Field[datetime | None] = optional(read_time)
    """The latest fire time that created a task."""
    last_task: Field[int] = Field(int, 0)
    """The most recently created task."""
    last_refusal: Field[str] = Field(str, "")
    """Why a task was most recently rejected."""
    create_time: Field[datetime | None] = optional(read_time)
    update_time: Field[datetime | None] = optional(read_time)
    fired_total: Field[int] = Field(int, 0)
    misfires_total: Field[int] = Field(int, 0)
    """How often misfires were skipped. One skip can cover many fire times."""
    overlaps_total: Field[int] = Field(int, 0)
    """Fire times skipped because an earlier task had not finished."""
    refused_total: Field[int] = Field(int, 0)
    """Fire times whose task was rejected."""
    last_run: Field[ScheduleRun | None] = optional(ScheduleRun)
    """The task that finished most recently, with its outcome."""
    history: Field[list[ScheduleRun]] = repeated(ScheduleRun)
    """Set only by GetSchedule: the 20 most recent finished or skipped runs, newest first."""
    active_runs: Field[list[ScheduleRun]] = repeated(ScheduleRun)
    """Set only by GetSchedule: the 20 oldest unfinished runs, oldest first."""
    active_count: Field[int] = Field(int, 0)
    """Set only by GetSchedule: the number of unfinished runs."""
    owner: Field[str] = Field(str, "")
    """The token that created or last changed the schedule, whose roles its runs need. Empty if
    it had none, or is gone."""
    owner_removed: Field[bool] = Field(bool, False)
    """That token was revoked or has expired."""
    app: Field[str] = Field(str, "")
    """The application whose code declares the schedule, if any. * stands for workers that name
    none."""
    revision: Field[str] = Field(str, "")
    """With app: the revision of the stored definition."""
    dormant_since: Field[datetime | None] = optional(read_time)
    """Set while the schedule is dormant: workers of the application have served its queue since
    this time, and none of them declares it. A dormant schedule does not fire, and is deleted
    after 7 days."""


class Event(Record):
    """Event is one change. Fields that do not apply to it are empty."""

    cursor: Field[str] = Field(str, "")
    """The cursor just after this event."""
    index: Field[int] = Field(int, 0)
    """The index of its log entry."""
    term: Field[int] = Field(int, 0)
    time: Field[datetime | None] = optional(read_time)
    """The time on the cluster's clock."""
    type: Field[str] = Field(str, "")
    """created, assigned, resumed, ready, retried, stopping, void, completed, failed, snoozed,
    released, timed_out, requeued, dead, cancelled, expired, trimmed, deleted, refused,
    session_opened, session_closed, session_expired, worker_drained, worker_undrained,
    worker_removed, queue_set, queue_paused, queue_resumed, schedule_set, schedule_paused,
    schedule_resumed, schedule_deleted, batch_created, batch_cancelled, batch_finished,
    sweep_started, dead_retried, member_set, member_removed, level_raised, push_added,
    push_removed, queue_deleted, locked, unlocked, token_set, token_removed, token_expired,
    issuer_set, issuer_removed, parked, step_recorded, signalled, replaced, updated."""
    principal: Field[str] = Field(str, "")
    """The caller: `client:…`, `worker:…` or `master:…`."""
    task: Field[int] = Field(int, 0)
    generation: Field[int] = Field(int, 0)
    state: Field[TaskState] = Field(unchanged, "TASK_STATE_UNSPECIFIED")
    """The task's state after the event."""
    queue: Field[str] = Field(str, "")
    kind: Field[str] = Field(str, "")
    attempt: Field[int] = Field(int, 0)
    fence: Field[int] = Field(int, 0)
    session: Field[int] = Field(int, 0)
    worker_id: Field[str] = Field(str, "")
    cause: Field[str] = Field(str, "")
    """How the attempt finished or why it must stop, such as `completed`, `failed` or
    `timed_out`."""
    outcome: Field[str] = Field(str, "")
    """For refused: the reason, such as `STALE_REASSIGNED`."""
    error: Field[str] = Field(str, "")
    """The first 256 bytes."""
    reason: Field[str] = Field(str, "")
    """Why the task is DEAD, CANCELLED or STOPPING. For trimmed: the limit that removed the
    record (age, count or bytes)."""
    batch: Field[int] = Field(int, 0)
    schedule: Field[str] = Field(str, "")
    member: Field[str] = Field(str, "")
    number: Field[int] = Field(int, 0)
    """For sweep_started: the sweep's id. For level_raised: the level."""
    count: Field[int] = Field(int, 0)
    """Number of tasks affected."""
    detail: Field[str] = Field(str, "")
    """A human-readable description."""
    broadcast: Field[int] = Field(int, 0)
    """The broadcast that the task is a target of."""
    step: Field[str] = Field(str, "")
    """For failed, timed_out and dead: the step in which the attempt failed or timed out, if its
    worker has reported one."""
    step_elapsed: Field[timedelta | None] = optional(read_duration)
    """With step, and for step_recorded: how long before the event the step's function was
    called, if that is known."""


class QueueWeight(Record):
    """QueueWeight is a queue that a worker serves, with its weight."""

    queue: Field[str] = Field(str, "")
    weight: Field[int] = Field(int, 0)
    """0 means 1."""
    slots: Field[int] = Field(int, 0)
    """The most slots of this worker that the queue's tasks may occupy; 0 means all. Needs
    feature level 8."""


class HeldTask(Record):
    """HeldTask is an attempt that a worker is running or stopping."""

    task: Field[int] = Field(int, 0)
    fence: Field[int] = Field(int, 0)
    queue: Field[str] = Field(str, "")
    kind: Field[str] = Field(str, "")
    state: Field[TaskState] = Field(unchanged, "TASK_STATE_UNSPECIFIED")
    """RUNNING or STOPPING."""
    start_time: Field[datetime | None] = optional(read_time)
    deadline: Field[datetime | None] = optional(read_time)


class StuckHandler(Record):
    """StuckHandler is a handler that keeps running, and occupying its slot, after a timeout or a
    cancellation."""

    fence: Field[int] = Field(int, 0)
    task: Field[int] = Field(int, 0)
    """0 if the task is not known."""
    queue: Field[str] = Field(str, "")
    kind: Field[str] = Field(str, "")
    stopping: Field[bool] = Field(bool, False)
    """The task is still STOPPING, so its retry has not started."""


class KindLimit(Record):
    """KindLimit limits one kind of task across all workers, while a worker that announces it has
    a session. It counts the kind's tasks in all queues of that worker together. If several
    workers announce limits, the strictest of each field holds."""

    kind: Field[str] = Field(str, "")
    """Required."""
    max_running: Field[int] = Field(int, 0)
    """The maximum number of RUNNING or STOPPING tasks, up to 1,000,000; 0 means no limit."""
    rate: Field[RateLimit | None] = optional(RateLimit)
    """The rate limit for starting attempts."""


class WorkerRecord(Record):
    """WorkerRecord is a worker id and its session, if it has one."""

    worker_id: Field[str] = Field(str, "")
    boot_id: Field[str] = Field(str, "")
    """Identifies the worker's most recent process."""
    state: Field[WorkerState] = Field(unchanged, "WORKER_STATE_UNSPECIFIED")
    seen_time: Field[datetime | None] = optional(read_time)
    """When its last session opened or closed."""
    drained: Field[bool] = Field(bool, False)
    """True if an operator has drained the worker."""
    session: Field[int] = Field(int, 0)
    """The session id. This field and all that follow describe the session."""
    mode: Field[str] = Field(str, "")
    """stream, pull, push."""
    queues: Field[list[QueueWeight]] = repeated(QueueWeight)
    labels: Field[dict[str, str]] = mapping(str)
    slots: Field[int] = Field(int, 0)
    held: Field[int] = Field(int, 0)
    """Number of attempts that it is running or stopping."""
    ttl: Field[timedelta | None] = optional(read_duration)
    silent: Field[timedelta | None] = optional(read_duration)
    """Time since its last message; unset in a follower's response."""
    host: Field[str] = Field(str, "")
    pid: Field[int] = Field(int, 0)
    version: Field[str] = Field(str, "")
    open_time: Field[datetime | None] = optional(read_time)
    assigned_total: Field[int] = Field(int, 0)
    completed_total: Field[int] = Field(int, 0)
    failed_total: Field[int] = Field(int, 0)
    tasks: Field[list[HeldTask]] = repeated(HeldTask)
    """GetWorker only."""
    push: Field[str] = Field(str, "")
    """For a push worker: the address that the leader connects to."""
    push_error: Field[str] = Field(str, "")
    """Why the leader cannot connect to that address; unset in a follower's response."""
    push_advice: Field[str] = Field(str, "")
    """What to do about push_error."""
    kinds: Field[list[str]] = repeated(str)
    """The task kinds that it has handlers for; empty means all."""
    programs: Field[list[str]] = repeated(str)
    """The programs that it runs; empty means all."""
    stuck: Field[int] = Field(int, 0)
    """Number of slots whose handlers have not returned, although their tasks are no longer
    STOPPING. held omits them."""
    stuck_handlers: Field[list[StuckHandler]] = repeated(StuckHandler)
    """All handlers that were told to stop and have not returned, including those that held
    counts."""
    refused: Field[list[str]] = repeated(str)
    """Kinds and programs that it has reported as unable to run."""
    steps: Field[bool] = Field(bool, False)
    """True if it can resume tasks that have recorded steps."""
    has: Field[dict[str, int]] = mapping(int)
    """The resources that it offers."""
    taken: Field[dict[str, int]] = mapping(int)
    """The resources currently in use."""
    app: Field[str] = Field(str, "")
    """The application that it belongs to."""
    schedules: Field[dict[str, str]] = mapping(str)
    """The revision of each schedule that its code declares, by name."""
    limits: Field[list[KindLimit]] = repeated(KindLimit)
    """The limits that it announces, sorted by kind."""


class LeaderInfo(Record):
    """LeaderInfo is the leader's name and addresses."""

    name: Field[str] = Field(str, "")
    """Empty if unknown."""
    grpc: Field[str] = Field(str, "")
    http: Field[str] = Field(str, "")
    term: Field[int] = Field(int, 0)
    cluster_id: Field[str] = Field(str, "")
    masters: Field[list[str]] = repeated(str)
    """Every master's gRPC address."""


class Position(Record):
    """Position is the point in the replicated log that a response reflects. A client uses it to
    make sure that it never goes back in (term, index) within one cluster."""

    cluster_id: Field[str] = Field(str, "")
    term: Field[int] = Field(int, 0)
    index: Field[int] = Field(int, 0)
    age: Field[timedelta | None] = optional(read_duration)
    """Time since this master last heard from the leader; zero on the leader."""


class PlainCaller(Record):
    """PlainCaller is a peer that used plaintext in the last day with a master that has a cluster
    key."""

    host: Field[str] = Field(str, "")
    port: Field[str] = Field(str, "")
    """The master's port: raft, grpc or http."""
    called: Field[bool] = Field(bool, False)
    """True if the master opened the connection, to a push worker or another master."""
    last: Field[datetime | None] = optional(read_time)


class HandshakeFailure(Record):
    """HandshakeFailure is a cause for which connections to a master have failed in the last 10
    minutes. The master's log has the peer's address."""

    port: Field[str] = Field(str, "")
    """The master's port: grpc, http or fwp."""
    cause: Field[str] = Field(str, "")
    """Such as TLS_VERSION, APPLICATION_PROTOCOL or PROXY_PROTOCOL."""
    problem: Field[str] = Field(str, "")
    """What the peer does, such as `offers only TLS 1.2 or older`."""
    advice: Field[str] = Field(str, "")
    last: Field[datetime | None] = optional(read_time)


class ArchiveStatus(Record):
    """ArchiveStatus describes one master's copy of the archive of finished tasks."""

    retain: Field[timedelta | None] = optional(read_duration)
    """How long after it finishes a task is kept. Unset if the archive is off."""
    succeeded: Field[int] = Field(int, 0)
    """Number of archived tasks that succeeded."""
    failed: Field[int] = Field(int, 0)
    """Number of archived tasks that are DEAD or CANCELLED."""
    oldest_succeeded: Field[datetime | None] = optional(read_time)
    """When the oldest of those that succeeded finished."""
    oldest_failed: Field[datetime | None] = optional(read_time)
    """When the oldest of those that failed finished."""
    bytes: Field[int] = Field(int, 0)
    """Size of the files."""
    limit: Field[int] = Field(int, 0)
    """The size above which the oldest files are removed."""
    missing: Field[int] = Field(int, 0)
    """Number of tasks, and of parts of large values, that this master lacks. It fetches them if
    another master has them."""
    error: Field[str] = Field(str, "")
    """Why this master cannot write its archive."""
    tasks_removed_until: Field[datetime | None] = optional(read_time)
    """Tasks that finished up to this time were removed for lack of room, before they expired.
    Unset if none were."""
    values_removed_until: Field[datetime | None] = optional(read_time)
    """The same for large values, which are removed first."""


class HistoryCopy(Record):
    """HistoryCopy is what a master is known to lack of the archive, the stored output and the
    event log."""

    archived_tasks: Field[int] = Field(int, 0)
    output_bytes: Field[int] = Field(int, 0)
    event_entries: Field[int] = Field(int, 0)
    """Number of log entries whose events it lacks."""
    backup_bytes: Field[int] = Field(int, 0)
    """After a restore: what it has yet to read from the backup store."""
    error: Field[str] = Field(str, "")
    """Why its last attempt failed. It keeps trying."""


class BlobStatus(Record):
    """BlobStatus says which values have to be blobs, and how much room blobs have. All sizes are
    in bytes."""

    max_payload: Field[int] = Field(int, 0)
    """A larger payload has to be a blob."""
    max_result: Field[int] = Field(int, 0)
    """A larger result has to be a blob."""
    used: Field[int] = Field(int, 0)
    """A blob counts as at least 16 KiB."""
    limit: Field[int] = Field(int, 0)
    waiting: Field[int] = Field(int, 0)
    """Always 0."""
    held_queues: Field[int] = Field(int, 0)
    """Queues that start new tasks one at a time, because their large values exceed their share."""


class MasterStatus(Record):
    """MasterStatus is the state of one master, and its view of the cluster."""

    cluster_id: Field[str] = Field(str, "")
    name: Field[str] = Field(str, "")
    role: Field[str] = Field(str, "")
    """leader, follower, candidate, isolated, forming, joining."""
    term: Field[int] = Field(int, 0)
    leader: Field[LeaderInfo | None] = optional(LeaderInfo)
    commit_index: Field[int] = Field(int, 0)
    applied_index: Field[int] = Field(int, 0)
    last_index: Field[int] = Field(int, 0)
    snapshot_index: Field[int] = Field(int, 0)
    serving: Field[bool] = Field(bool, False)
    """True for a leader that has applied the first entry of its term."""
    fsync_p50: Field[timedelta | None] = optional(read_duration)
    fsync_p99: Field[timedelta | None] = optional(read_duration)
    tasks: Field[int] = Field(int, 0)
    """Number of task records."""
    sessions: Field[int] = Field(int, 0)
    queues: Field[int] = Field(int, 0)
    start_time: Field[datetime | None] = optional(read_time)
    version: Field[str] = Field(str, "")
    alarms: Field[list[str]] = repeated(str)
    """The alarms that it raises, such as DISK_LOW or HISTORY_COPYING."""
    counters: Field[dict[str, int]] = mapping(int)
    """entries, commands, elections, observed_death_failovers, …"""
    position: Field[Position | None] = optional(Position)
    feature_level: Field[int] = Field(int, 0)
    """The cluster's feature level."""
    newest_feature_level: Field[int] = Field(int, 0)
    """The highest level that this master supports."""
    disk_free: Field[int] = Field(int, 0)
    """Free bytes on the data directory's file system; 0 if unknown."""
    disk_total: Field[int] = Field(int, 0)
    cluster_time_offset: Field[timedelta | None] = optional(read_duration)
    """The cluster's time minus the time of a majority of the masters' clocks. Only the leader
    sets it."""
    security: Field[str] = Field(str, "")
    """`tls` if TLS is required, `mixed` if it is optional, `plain` if it is unavailable."""
    plain_callers: Field[list[PlainCaller]] = repeated(PlainCaller)
    cluster_key: Field[str] = Field(str, "")
    """The fingerprint of the signing cluster key. It is not secret."""
    handshake_failures: Field[list[HandshakeFailure]] = repeated(HandshakeFailure)
    ended_tasks: Field[int] = Field(int, 0)
    """Number of finished task records."""
    retain_count: Field[int] = Field(int, 0)
    """The cluster-wide limit on finished records; see SetRetention."""
    archive: Field[ArchiveStatus | None] = optional(ArchiveStatus)
    """This master's copy of the archive."""
    history_copy: Field[HistoryCopy | None] = optional(HistoryCopy)
    """Set while the master raises HISTORY_COPYING."""
    differing_settings: Field[list[str]] = repeated(str)
    """Flags that must be equal on all masters, and differ on another one."""
    unknown_key_issuers: Field[list[str]] = repeated(str)
    """The issuers for which it raises ISSUER_KEY_UNKNOWN."""
    blobs: Field[BlobStatus | None] = optional(BlobStatus)
    warnings: Field[list[str]] = repeated(str)
    """DISK_FILLING and MEMORY_FILLING: submits are still accepted."""
    tzdata_version: Field[str] = Field(str, "")
    """The version of the time zone database that it uses for schedules, such as 2026a."""
    finalize_time: Field[datetime | None] = optional(read_time)
    """When the leader will finalize the upgrade. Unset until all masters are upgraded, and while
    the upgrade is held."""
    upgrade_held: Field[bool] = Field(bool, False)
    """Only an operator finalizes the current upgrade."""


class Member(Record):
    """Member is a master in the cluster."""

    name: Field[str] = Field(str, "")
    server_id: Field[str] = Field(str, "")
    raft: Field[str] = Field(str, "")
    grpc: Field[str] = Field(str, "")
    http: Field[str] = Field(str, "")
    voter: Field[bool] = Field(bool, False)
    leader: Field[bool] = Field(bool, False)
    reachable: Field[bool] = Field(bool, False)
    """As seen by the answering master."""
    applied_index: Field[int] = Field(int, 0)
    """When reachable."""
    clock_offset: Field[timedelta | None] = optional(read_duration)
    """Its clock minus the responding master's clock."""
    version: Field[str] = Field(str, "")
    feature_level: Field[int] = Field(int, 0)
    """The highest level that it supports; 0 if it has never responded."""


class StateDigest(Record):
    """StateDigest is the SHA-256 digest of a master's whole state at a log index."""

    index: Field[int] = Field(int, 0)
    sha256: Field[str] = Field(str, "")
    position: Field[Position | None] = optional(Position)


class StateHash(Record):
    """StateHash is the running hash of a master's state at a log index."""

    index: Field[int] = Field(int, 0)
    hash: Field[str] = Field(str, "")
    """Sixteen hex digits."""
    position: Field[Position | None] = optional(Position)


class InputRecord(Record):
    """InputRecord is a task that came before another one. Retention keeps it until that one has
    succeeded or is removed itself."""

    id: Field[int] = Field(int, 0)
    unavailable: Field[str] = Field(str, "")
    """Why the other fields are empty: `deleted`, or `forbidden` if the token that submitted the
    later task may not read this one. It is `too large` if the input has a blob, and the
    caller cannot download blobs. A task's `follow_up` or `on_dead` callback keeps the state,
    kind, reason and request id of a deleted input."""
    state: Field[TaskState] = Field(unchanged, "TASK_STATE_UNSPECIFIED")
    queue: Field[str] = Field(str, "")
    kind: Field[str] = Field(str, "")
    payload: Field[bytes] = Field(b64decode, "")
    content_type: Field[str] = Field(str, "")
    result: Field[bytes] = Field(b64decode, "")
    result_content_type: Field[str] = Field(str, "")
    error: Field[str] = Field(str, "")
    reason: Field[str] = Field(str, "")
    """Why the task is DEAD or CANCELLED."""
    payload_blob: Field[str] = Field(str, "")
    """Instead of payload: the reference of a blob."""
    result_blob: Field[str] = Field(str, "")
    """Instead of result: the reference of a blob."""
    request_id: Field[str] = Field(str, "")
    """The request id that the task was submitted with."""


class Percentiles(Record):
    """Percentiles summarizes durations. The percentiles are approximate: they can be off by up
    to a factor of two."""

    p50: Field[timedelta | None] = optional(read_duration)
    p95: Field[timedelta | None] = optional(read_duration)
    p99: Field[timedelta | None] = optional(read_duration)
    max: Field[timedelta | None] = optional(read_duration)
    """The longest duration, which is exact."""


class KindStats(Record):
    """KindStats describes the attempts of one kind of task in one queue."""

    queue: Field[str] = Field(str, "")
    """Empty only if other is set, and the row adds up several queues."""
    kind: Field[str] = Field(str, "")
    """Empty for tasks without a kind, and if other is set."""
    other: Field[bool] = Field(bool, False)
    """The row adds up kinds that have no row of their own. A master tracks 1,000 pairs of queue
    and kind, and prefers those with the most run time."""
    run_time: Field[timedelta | None] = optional(read_duration)
    """How long attempts have occupied worker slots within the covered time, whatever their
    outcome. It includes the attempts that are still running, but not the time that a workflow
    is suspended."""
    share: Field[float] = Field(float, 0)
    """The row's fraction of the run time of all returned rows, from 0 to 1."""
    running: Field[int] = Field(int, 0)
    """Attempts that occupy a slot now."""
    stuck: Field[int] = Field(int, 0)
    """How many of those have a handler that keeps running after a timeout or a cancellation."""
    longest_running: Field[timedelta | None] = optional(read_duration)
    """The age of the oldest running attempt, if there is one."""
    attempts: Field[int] = Field(int, 0)
    """Attempts that have ended, including those that were cancelled, lost or suspended."""
    rate: Field[float] = Field(float, 0)
    """Ended attempts per second of the covered time."""
    succeeded: Field[int] = Field(int, 0)
    """Attempts that completed their task."""
    failures: Field[int] = Field(int, 0)
    """Attempts that failed or timed out, and failed tries of workflow steps."""
    lost: Field[int] = Field(int, 0)
    """Attempts that were lost with their worker, and that it can no longer resume."""
    run: Field[Percentiles | None] = optional(Percentiles)
    """The durations of the ended attempts. Unset if there are none."""
    wait: Field[Percentiles | None] = optional(Percentiles)
    """How long the attempts that started had waited for a worker, apart from those that resumed
    a workflow. Unset if there are none."""
    ready: Field[int] = Field(int, 0)
    """The backlog: tasks that are READY now."""
    max_running: Field[int] = Field(int, 0)
    """The concurrency limit that workers announce for the kind; 0 if there is none."""
    rate_limit: Field[RateLimit | None] = optional(RateLimit)
    """The rate limit that workers announce for the kind."""
    held_by: Field[str] = Field(str, "")
    """kind_concurrency or kind_rate, while that limit keeps READY tasks from starting."""


class KindReport(Record):
    """KindReport has the statistics of the kinds that were active in a window, or have READY
    tasks now."""

    kinds: Field[list[KindStats]] = repeated(KindStats)
    """Sorted by run_time, the largest first."""
    window: Field[timedelta | None] = optional(read_duration)
    """The requested window."""
    covered: Field[timedelta | None] = optional(read_duration)
    """The time that the statistics cover, up to now. It starts at a whole minute, so it can
    exceed the window by up to a minute. It is shorter if the master has restarted or loaded a
    snapshot."""
    incomplete: Field[bool] = Field(bool, False)
    """Attempts may be missing. So many queues and kinds are active that some share one row,
    which only a request for all queues by a caller who may watch all of them returns."""
    position: Field[Position | None] = optional(Position)


class AffectedTasks(Record):
    """AffectedTasks counts the tasks of one queue and state that an action reaches in the same
    way."""

    queue: Field[str] = Field(str, "")
    """Empty, like state, for tasks that the caller may not see."""
    state: Field[TaskState] = Field(unchanged, "TASK_STATE_UNSPECIFIED")
    """Unset for callbacks."""
    relation: Field[TaskRelation] = Field(unchanged, "TASK_RELATION_UNSPECIFIED")
    count: Field[int] = Field(int, 0)


class SkippedTasks(Record):
    """SkippedTasks counts the tasks that an action would leave out for one reason."""

    reason: Field[str] = Field(str, "")
    """Text for people, such as `its queue is full`."""
    count: Field[int] = Field(int, 0)
    can_force: Field[bool] = Field(bool, False)
    """A retry by id with at_once overrides the reason."""


class Preview(Record):
    """Preview describes what an action would do to the selected tasks."""

    count: Field[int] = Field(int, 0)
    """The selected tasks that the action would change."""
    affected: Field[list[AffectedTasks]] = repeated(AffectedTasks)
    """Those tasks and the related ones, largest group first; at most 1,000 groups."""
    skipped: Field[list[SkippedTasks]] = repeated(SkippedTasks)
    """The selected tasks that the action would leave out, by reason."""
    tasks: Field[list[TaskRecord]] = repeated(TaskRecord)
    """The newest 20 of the counted tasks, or all of them for ids. Without payloads and results."""
    scheduled_for: Field[ScheduledCounts | None] = optional(ScheduledCounts)
    """The SCHEDULED tasks among the counted ones, by reason."""
    filter: Field[str] = Field(str, "")
    """For a filter with a count above 0: the filter that makes the bulk call apply only to the
    counted tasks, however late it is made. Above 2,000,000 tasks or 100,000 ranges of ids, it
    fixes only the first and the last id. It is empty below feature level 8."""
    reversible: Field[bool] = Field(bool, False)
    """Retrying the counted tasks would restore everything that this cancellation changes."""
    undo_filter: Field[str] = Field(str, "")
    """With reversible and filter: the filter of that retry."""
    last_finish_time: Field[datetime | None] = optional(read_time)
    """For a retry: when the last of the counted tasks finished."""
    warnings: Field[list[str]] = repeated(str)
    position: Field[Position | None] = optional(Position)
    sagas: Field[int] = Field(int, 0)
    """For a cancellation: the affected workflows that will compensate."""


# END GENERATED
