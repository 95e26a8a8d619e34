"""Durable steps and waits, behind the functions of _handler/.

    history.py            the steps and waits of earlier attempts, and which wait gets which signal
    protocols.py          the protocols of the attempt, the keys and a child task
    state.py              one run of a handler: its limits, its requests to the masters, its end
    context.py            which handler and step the running code belongs to
    waits.py              sleeps, calls and signal waits
    replay.py             hands results to an async handler in their recorded order
    idle.py               whether an async handler can continue by itself
    allowance.py          how long its work outside steps may take
    suspension.py         suspends a task, and keeps its handler alive or has it unwind
    resources.py          database connections and transactions
    step_runner.py        runs a step, with its retry policy
    admission.py          the check before a new step, wait or reply
    unrecorded_errors.py  the errors of steps that a replay would not get
    failed_steps.py       which step has failed an attempt
    published.py          published values, and answers to requests
    pending_requests.py   the requests without a reply, and the work that is done for them
    replay_errors.py      the errors for a replay that contradicts a reply
    reruns.py             the failed steps before a rejection, in the histories of earlier SDKs
    restarts.py           checks that a restart loses no work, and repeats none
    history_usage.py      when a handler should restart
    task_warnings.py      warnings that are given once for a task
    children.py           child tasks and their results
    awaited.py            which calls the handler has never awaited
    digests.py            digests of inputs
    matching.py           finds the recorded calls whose inputs have changed places
    saga_block.py         the state of one saga
    unfinished_sagas.py   compensation after a cancellation or a lost race
    cut_off.py            the steps of a saga that a crash may have cut off
    postponement.py       what a cancelled branch finishes, so that it can still add a compensation
"""
