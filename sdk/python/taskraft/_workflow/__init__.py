"""Implements the durable steps and waits behind the public functions in _handler/.

A run is one call of a handler's function. A replay is a run that receives the recorded results of earlier runs. A
branch is an asyncio task or a thread within a run. A try is one call of a step's function. history.py explains the
terms for a history's entries, suspension.py explains kept handlers, and pending_requests.py explains owed rejections.

    history.py            holds the steps and waits of earlier attempts, and pairs signal waits with signals
    history_limits.py     measures a history against its size limits
    protocols.py          declares the protocols of the attempt, the encryption keys and a child task
    state.py              manages one run of a handler: its limits, its requests to the masters and its end
    context.py            tracks the handler and the step that the running code belongs to
    waits.py              waits for sleeps, child tasks and signals
    replay.py             delivers results to an async handler in their recorded order
    idle.py               finds out whether an async handler can continue without a new result
    allowance.py          limits the time for a handler's work outside steps
    suspension.py         suspends a task, and keeps or unwinds its handler
    resources.py          provides hooks for database connections and transactions
    step_runner.py        runs a step, with its retry policy
    step_records.py       sends the outcome of a step to the masters
    admission.py          checks whether a new step, wait or reply may start
    unrecorded_errors.py  tracks the step errors that a replay would not get
    unstarted.py          detects operations that were called without `await`
    failed_steps.py       finds the step that has failed an attempt
    published.py          records published values and replies to requests
    pending_requests.py   tracks the requests without a reply, and the work that is done for them
    replay_errors.py      builds the errors for a replay that contradicts its history
    reruns.py             reruns steps that failed before a rejection, in the histories of earlier SDK releases
    restarts.py           checks that a restart neither loses nor repeats work
    history_usage.py      decides when a handler should restart
    task_warnings.py      deduplicates the warnings about a task
    children.py           runs child tasks, and fetches their results
    awaited.py            finds the child tasks that the handler has never awaited
    digests.py            computes digests of inputs
    matching.py           matches calls of child tasks with recorded calls by their inputs
    saga_block.py         holds the state of one saga
    saga_steps.py         protects the running steps of sagas from a cancellation
    compensations.py      tracks the steps inside a compensation, for a manual retry
    compensation_runner.py  runs a compensation, and records its permanent failure
    unfinished_sagas.py   compensates sagas after a cancellation or a lost race
    cut_off.py            finds the steps of a saga that a crash may have interrupted
    postponement.py       delays a branch's cancellation, so that the branch can still add a compensation
"""
