"""Durable steps and waits, behind the functions of taskraft.steps.

    history.py    the steps and waits of earlier attempts, and which wait gets which signal
    needs.py      the protocols of the attempt, the keys and a child task
    state.py      one run of a handler: its limits, its requests to the masters, its end
    context.py    which handler and step the running code belongs to
    waits.py      sleeps, calls and signal waits
    replay.py     hands results to an async handler in their recorded order
    idle.py       whether an async handler can continue by itself
    allowance.py  how long its work outside steps may take
    suspension.py suspends a task, and keeps its handler alive or has it unwind
    resources.py  database connections and transactions
    execute.py    runs a step, with its retry policy
    going_on.py   the check before a new step, wait or reply
    unrecorded.py the errors of steps that a replay would not get
    failed_steps.py which step has failed an attempt
    published.py  published values, and answers to requests
    in_hand.py    the requests without a reply, and the work that is done for them
    outcomes.py   the errors for a replay that contradicts a reply
    reruns.py     the failed steps before a rejection, in the histories of earlier SDKs
    restarts.py   checks that a restart loses no work, and repeats none
    consumed.py   when a handler should restart
    warned.py     warnings that are given once for a task
    children.py   child tasks and their results
    awaited.py    which calls the handler has never awaited
    digests.py    digests of inputs
    matching.py   finds the recorded calls whose inputs have changed places
    combine.py    several waits at once
    saga.py       compensation
    block.py      the state of one saga
    unfinished_sagas.py compensation after a cancellation or a lost race
    cut_off.py    the steps of a saga that a crash may have cut off
    postponement.py what a cancelled branch finishes, so that it can still add a compensation
    inputs.py     the tasks that came before
"""
