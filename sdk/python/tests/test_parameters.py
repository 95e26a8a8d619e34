"""Every parameter of the public API takes every sample: the value has its effect, or the call's error names the parameter.

The parameters come from the signatures, so a new one fails test_every_parameter_has_an_expectation.
test_workflow_parameters.py has the calls inside a workflow.
"""

import datetime
import enum
import inspect
import itertools
import re
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import pytest

import taskraft
from samples import SAMPLES, Sample
from taskraft._admin.queues import QueueOptions
from taskraft._admin.tasks import TaskFilter
from taskraft._client.client import use
from taskraft._client.task import registry
from taskraft._periodic import declared, not_applied
from taskraft._tasks.changes import Changes
from taskraft.testing import Master
from test_workflow_parameters import IN_WORKFLOWS

REJECTED = "an error that names the parameter"
OPEN = "either an effect or such an error"


class Effect(NamedTuple):
    """expect returns what a sample must cause, and observe finds that in the call's result."""

    expect: Callable[[Sample], Any]
    observe: Callable[[Any], Any] = lambda result: result
    wrap: Callable[[Any], Any] = lambda value: value  # puts the sample into the argument


def field(path: str) -> Callable[[Any], Any]:
    def observe(record: Any) -> Any:
        for name in path.split("."):
            record = getattr(record, name)
        return record.total_seconds() if isinstance(record, datetime.timedelta) else record

    return observe


def text(path: str, pattern: str = ".*") -> Effect:
    return Effect(lambda s: s.text if s.text and re.fullmatch(pattern, s.text) else REJECTED, field(path))


def path(name: str) -> Effect:
    return Effect(lambda s: s.text or OPEN, field(name))  # bytes and lone surrogates are valid file names


def integer(path: str, least: int = 0) -> Effect:
    return Effect(lambda s: s.number if s.number and s.number % 1 == 0 and s.number >= least else REJECTED, field(path))


def duration(path: str) -> Effect:
    return Effect(lambda s: s.seconds if s.seconds and s.seconds > 0 else REJECTED, field(path))


def label(sample: Sample) -> str:
    value = sample.make()
    if sample.text == "mail" and isinstance(value, str):
        return "mail"
    return OPEN if not sample.has_json else str(value)


def seconds_until_due(record: taskraft.TaskRecord) -> float:
    return (record.eligible_time - record.submit_time).total_seconds() if record.state == "SCHEDULED" else 0


QUEUE = "[a-z0-9][a-z0-9_.-]*"
SCHEDULE = "[A-Za-z0-9][A-Za-z0-9_.-]*"
DELAY = Effect(lambda s: max(s.seconds, 0) if s.seconds else REJECTED, seconds_until_due)
START = Effect(lambda s: s.time or REJECTED, field("eligible_time"))
BACKOFF = duration("spec.backoff.max")._replace(wrap=lambda value: (0.5, value))
ZONE = text("spec.time_zone", "Europe/Berlin")
ANY = Effect(lambda s: OPEN)
SIGNAL_NAME = Effect(text("").expect, lambda task: task.record_sync().steps[0].name)
FILES = ("ca_file", "cert_file", "token_file", "clusters")
ASKABLE = (("Client", "task_id"), ("Submitted", ""), ("KeyedTask", ""))  # each with its parameter for the task


def understood(names: str, **effects: Effect) -> dict[str, Effect]:
    """Returns the effects, and for the other names the weaker expectation that each error names the parameter."""
    return dict.fromkeys(names.split(), ANY) | effects


EXPECTED = {
    "Options": understood(
        "unique_until after_items after_policy on_success on_dead follow_up on_existing needs complete_output",
        queue=text("spec.queue", QUEUE),
        priority=integer("spec.priority", -100),
        delay=DELAY,
        run_at=START,
        timeout=duration("spec.timeout"),
        max_attempts=integer("spec.max_attempts"),
        backoff=BACKOFF,
        expires_in=Effect(duration("").expect, lambda r: (r.expire_time - r.submit_time).total_seconds()),
        request_id=text("spec.request_id"),
        retain=duration("spec.retain"),
        require=Effect(label, lambda r: r.spec.require["key"], lambda value: {"key": value}),
        concurrency_key=text("spec.concurrency_key"),
        unique_key=text("spec.unique_key"),
        labels=Effect(label, lambda r: r.spec.labels["key"], lambda value: {"key": value}),
        after=Effect(lambda s: list(s.items) if s.items else OPEN, field("spec.after")),
        at_latest=ANY,
        deadline=duration("spec.deadline"),
    ),
    "Changes": understood(
        "keep_start",
        to_queue=text("spec.queue", QUEUE),
        priority=integer("spec.priority", -100),
        delay=Effect(lambda s: ("SCHEDULED" if s.seconds > 0 else "READY") if s.seconds else REJECTED, field("state")),
        run_at=START,
        task_timeout=duration("spec.timeout"),
        max_attempts=integer("spec.max_attempts"),
    ),
    "QueueOptions": understood(
        "retain_bytes retain_dead_bytes keep_output archive archive_payloads max_bytes self_fence share require_signal_role "
        "keep_steps ordered",
        backoff=duration("settings.backoff.max")._replace(wrap=BACKOFF.wrap),
        rate=integer("settings.rate.tokens")._replace(wrap=taskraft.Rate),
        rate_per_key=duration("settings.rate_per_key.period")._replace(wrap=lambda value: taskraft.Rate(1, period=value)),
        weights=Effect(integer("").expect, lambda queue: queue.settings.weights["key"], lambda value: {"key": value}),
        key_limits=Effect(integer("").expect, lambda queue: queue.settings.key_limits["key"], lambda value: {"key": value}),
        priority=integer("settings.priority", -100),
        task_timeout=duration("settings.timeout"),
        **{name: duration(f"settings.{name}") for name in ("retain", "retain_dead", "idempotency_window", "stop_grace", "ageing")},
        **{name: integer(f"settings.{name}") for name in ("max_attempts", "retain_count", "retain_dead_count", "max_tasks")},
        **{name: integer(f"settings.{name}") for name in ("max_running", "max_running_per_key")},
    ),
    "TaskFilter": understood("state queue kind labels batch worker waits_for scheduled_for error since until text unique archived"),
    "Client.__init__": understood("settings patience"),
    "Client.submit": understood("call timeout"),
    "Client.submit_many": understood("calls until timeout"),
    "Client.run_all": understood("calls in_flight timeout"),
    "Client.batch": understood("calls on_success follow_up request_id keep_results timeout", name=text("name")),
    "Client.broadcast": understood("call workers acks deadline late_joiners timeout"),
    "Client.schedule": understood(
        "cron call misfire max_misfires overlap start end run_at_create replace paused timeout",
        name=text("name", SCHEDULE),
        time_zone=ZONE,
        jitter=duration("spec.jitter"),
    ),
    "Client.get_schedule": understood("name next timeout"),
    "Client.schedules": understood("timeout"),
    "Client.pause_schedule": understood("name timeout"),
    "Client.resume_schedule": understood("name timeout"),
    "Client.trigger": understood("name fire_time timeout"),
    "Client.backfill": understood("name start end timeout"),
    "Client.unschedule": understood("name timeout"),
    "Client.task": understood("id of"),
    "Client.find": understood("unique_key queue kind timeout"),
    "Client.tasks": understood("filter full timeout"),
    "Client.tasks_page": understood("filter size token timeout"),
    "Client.search_output": understood("contains filter ignore_case timeout"),
    "Client.cancel_all": understood("filter reason dry_run timeout"),
    "Client.kill_all": understood("filter reason dry_run timeout"),
    "Client.update_all": understood("filter dry_run timeout"),
    "Client.retry_all": understood("filter dependents dry_run timeout"),
    "Client.preview": understood("action filter dependents timeout"),
    "Client.sweep": understood("id timeout"),
    "Client.wait_sweep": understood("id timeout"),
    "Client.dead": understood("queue kind group timeout"),
    "Client.dead_groups": understood("queue kind timeout"),
    "Client.retry_dead": understood("queue kind group dependents dry_run timeout"),
    "Client.batches": understood("timeout"),
    "Client.get_batch": understood("id timeout"),
    "Client.get_broadcast": understood("id"),
    "Client.forget_requests": understood("request_ids timeout"),
    "Client.queues": understood("timeout"),
    "Client.queue": understood("name timeout"),
    "Client.kinds": understood("queue window timeout"),
    "Client.update_queue": understood("name dry_run timeout"),
    "Client.pause_queue": understood("name until timeout"),
    "Client.resume_queue": understood("name dry_run timeout"),
    "Client.purge_queue": understood("name running dry_run timeout"),
    "Client.delete_queue": understood("name records timeout"),
    "Submitted.result": understood("timeout"),
    "Submitted.wait": understood("timeout"),
    "Submitted.record": understood("timeout"),
    "Submitted.cancel": understood("timeout", reason=text("reason")),
    "Submitted.kill": understood("reason timeout"),
    "Submitted.retry": understood("dependents at_once from_step keep_steps payload timeout"),
    "Submitted.update": understood("timeout"),
    "Submitted.delete": understood("timeout"),
    "Submitted.follow": understood("output wait timeout"),
    "Submitted.output": understood("attempt complete timeout"),
    "Batch.results": understood("timeout"),
    "Batch.record": understood("timeout"),
    "Batch.wait": understood("timeout"),
    "Batch.cancel": understood("reason timeout"),
    "Worker.__init__": understood(
        "tasks queues labels drain_timeout exit_when_done client has setup_modules max_tasks_per_process "
        "max_memory_per_process kill_grace max_kept max_kept_bytes health_addr exit_when_stuck app queue_slots",
        slots=Effect(lambda s: 1 if s.make() is True else integer("").expect(s), field("slots")),
        id=text("id"),
    ),
    "Worker.wait_known": understood("timeout"),
    "call": understood("value", kind=text("spec.kind")),
    "task": understood("function process keys max_running rate burst retry_on no_retry_on", kind=text("kind")),
    "periodic": understood(
        "cron kwargs misfire overlap start end run_at_create", name=text("name", SCHEDULE), time_zone=ZONE, jitter=duration("spec.jitter")
    ),
    "timeout": understood("seconds"),
    "apply_schedules": understood("to app"),
    "Settings.__init__": understood(
        "masters", token=text("token"), trust_proxy=text("trust_proxy"), **{name: path(name) for name in FILES}
    ),
    "connect": understood("masters token trust_proxy", **dict.fromkeys(FILES, ANY)),
    "add_middleware": understood("middleware"),
    "remove_middleware": understood("middleware"),
    **{name: understood("function") for name in ("on_worker_start", "on_worker_stop", "on_process_start", "remove_hook")},
    "register_codec": understood("cls encode decode"),
    "Broadcast.answers": understood("timeout"),
    "Broadcast.targets": understood("timeout"),
    "Submitted.inputs": understood("timeout"),
    "Submitted.parked_for": understood("timeout"),
    "Submitted.signal": understood("value request_id timeout", name=SIGNAL_NAME),
    "signal": understood("task_id name value request_id timeout"),
    "Client.signal": understood("task_id name value request_id timeout"),
    "Client.signal_by_key": understood("unique_key name value queue kind request_id timeout"),
    "Client.signal_with_start": understood("call value request_id timeout", name=SIGNAL_NAME),
    "Task.signal_with_start": understood("value", name=SIGNAL_NAME),
    "Client.by_request_id": understood("name of queue kind timeout"),
    "Client.by_key": understood("unique_key of queue kind"),
    **{f"{owner}.{method}": understood(f"{id} name want timeout") for owner, id in ASKABLE for method in ("value", "watch_value")},
    **{f"{owner}.ask": understood(f"{id} name value want request_id timeout") for owner, id in ASKABLE},
    "Client.ask_with_start": understood("call name value want request_id timeout"),
    "Task.ask_with_start": understood("name value want"),
    "Client.events": understood("since follow task queue worker batch types timeout"),
    "Client.workers": understood("gone timeout"),
    "Client.worker": understood("id timeout"),
    "Client.drain_worker": understood("id undo timeout"),
    "Client.remove_worker": understood("id force timeout"),
    "Client.add_push_worker": understood("address timeout"),
    "Client.cluster": understood("name"),
    "Client.status": understood("master timeout"),
    "Client.digest": understood("master timeout"),
    "Client.state_hash": understood("master index timeout"),
    "Client.members": understood("timeout"),
    "Client.resume_cluster": understood("timeout"),
    "Client.add_member": understood("name raft replace timeout"),
    "Client.remove_member": understood("name force timeout"),
    "Client.transfer_leadership": understood("to timeout"),
    "Client.finalize": understood("level dry_run timeout"),
    "Client.hold_upgrade": understood("held timeout"),
    "Client.set_lock": understood("locked dry_run timeout"),
    "Client.set_retention": understood("count dry_run timeout"),
    "Client.set_blob_bytes": understood("limit timeout"),
    "Client.set_archive": understood("retain timeout"),
}

# test_handler_survives passes every sample to these.
IN_HANDLERS = {
    "Attempt.progress": ["fraction", "message"],
    "Attempt.progress_of": ["done", "total", "message"],
    "Attempt.write": ["text", "stderr"],
    "RetryAfter.__init__": ["seconds", "why"],
    "Snooze.__init__": ["seconds", "why", "hold"],
}

# The exempt functions, by their reason. *args and **kwargs are a task's own arguments, or options that are listed above.
# taskraft.testing and the integrations, such as taskraft.django, are outside taskraft.__all__.
EXEMPT = {
    "only the SDK calls it": r"Client\.(check_following|for_queues)|Attempt\.(enter|on_stop|record|result_problem|stop)|Submitted\.read"
    r"|Task\.(arguments|bind|decode_payload|encode|encode_result|result_reader)|Middleware\.(submit|handle)(_async)?",
    "its argument goes to the application's function unchanged": r"Collector\.add",
    "the SDK constructs these results and errors": r"(?!(Client|Settings|Worker|StepPolicy|RetryAfter|Snooze)\.)\w+\.__init__",
}

# The masters' errors have the names of the API's fields, and Python's have its own terms.
API_NAMES = {
    "to_queue": "queue",
    "task_timeout": "timeout",
    "dry_run": "validate_only",
    "acks": "require",
    "workers": "selector",
    "size": "page_size",
    "token": "page_token",
    "contains": "text",
    "seconds": "timeout",
    "kwargs": "keyword argument",
    "since": "time",
    "until": "time",
    "task_id": "id",
    "masters": "master",
    "trust_proxy": "trusted proxy",
    "address": "push",
    "count": "retain_count",
    "limit": "blob_bytes",
    "worker": "worker_id",
}


def signatures() -> Iterator[tuple[str, list[str]]]:
    """Yields the public functions and methods that have parameters. A blocking twin stands for its coroutine."""
    for options in (taskraft.Options, Changes, QueueOptions, TaskFilter):
        yield options.__name__, list(options.__annotations__)
    functions = {name: getattr(taskraft, name) for name in taskraft.__all__}
    for owner, cls in list(functions.items()):
        for name, method in inspect.getmembers(cls, inspect.isfunction) if inspect.isclass(cls) else ():
            if name == "__init__" or not name.startswith("_"):
                functions[f"{owner}.{name}"] = method
    for name, function in functions.items():
        name = name.removesuffix("_sync")
        if inspect.isfunction(function) and not any(re.fullmatch(pattern, name) for pattern in EXEMPT.values()):
            parameters = inspect.signature(function).parameters.values()
            names = [p.name for p in parameters if p.name not in ("self", "args") and p.kind is not p.VAR_KEYWORD]
            if names:
                yield name, names


def test_every_parameter_has_an_expectation():
    found = {name: sorted(parameters) for name, parameters in signatures()}
    assert found == {name: sorted(parameters) for name, parameters in (EXPECTED | IN_HANDLERS | IN_WORKFLOWS).items()}


@taskraft.task(queue="samples", max_attempts=1)
def idle() -> None:
    pass


@taskraft.task(queue="answers")
def answers() -> None:
    """Finishes without an answer, so that no request waits."""


@pytest.fixture(scope="module")
def client():
    with Master(flags=["--raft-timing", "lan"]) as master:
        before = use(master.client)
        master.client.submit_many_sync([taskraft.call("parent", queue="parents")] * 2)  # the tasks 1 and 2
        worker = taskraft.Worker(answers, client=master.client)
        worker.start()
        yield master.client
        worker.stop()
        use(before)


UNSERVED = taskraft.call("unserved", queue="unserved")
REQUIRED = {
    "call": UNSERVED,
    "calls": [],
    "name": "given",
    "cron": "@yearly",
    "id": 1,
    "task_id": 1,
    "unique_key": "key",
    "value": 1,
    "want": int,
    "contains": "text",
    "start": datetime.datetime(2020, 1, 1),
    "end": datetime.datetime(2020, 1, 2),
}
ALSO_REQUIRED = {
    "batch": {"calls": [UNSERVED]},
    "submit_many": {"calls": [UNSERVED]},
    "cancel_all": {"queue": "empty"},
    "kill_all": {"queue": "empty"},
    "retry_all": {"queue": "empty"},
    "preview": {"action": "retry", "queue": "empty"},
    "update_all": {"queue": "empty", "priority": 1},
    "update_queue": {"priority": 1},
    "update": {"priority": 1},
    "add_member": {"raft": "no port"},  # the master must not connect to anything
    "add_push_worker": {"address": "no port"},
    "watch_value": {"timeout": 0},  # a sample may be the ID of an unfinished task
    "ask": {"timeout": 0},
    "finalize": {"level": 1},
    "set_lock": {"locked": False},
    "set_retention": {"count": 0},
    "set_blob_bytes": {"limit": 0},
    "set_archive": {"retain": "30d"},
}
numbers = itertools.count()


def invoke(client: taskraft.Client, target: str, parameter: str, value: Any) -> Any:
    """Calls a target with one unusual argument, and returns an object that shows the effect."""
    given = {parameter: value}
    owner, _, method = target.partition(".")
    match target:
        case "Options":
            needed = {"unique_key": f"key-{next(numbers)}"} if parameter in ("unique_until", "on_existing", "at_latest") else {}
            needed |= {"on_existing": "replace"} if parameter == "at_latest" else {}
            call = idle.using(**{"queue": "unserved", **needed, **given}).call()
            call.spec()  # as Django's submit_on_commit does before the submit
            return client.submit_sync(call).record_sync()
        case "Changes":
            other = "max_attempts" if parameter == "priority" else "priority"  # None alone would change nothing
            return client.submit_sync(taskraft.call("unserved", delay=3600)).update_sync(**{other: 1, **given})
        case "QueueOptions":
            return client.update_queue_sync(f"queue-{parameter}", **given)
        case "TaskFilter":
            return client.tasks_page_sync(size=1, **given)
        case "Client.__init__":
            return taskraft.Client(**{"settings": client.settings, **given})
        case "Client.forget_requests" if parameter == "request_ids":
            return client.forget_requests_sync(value)
        case "Worker.__init__":
            return taskraft.Worker(value) if parameter == "tasks" else taskraft.Worker(idle, **given)
        case "Worker.wait_known":
            return taskraft.Worker(idle).wait_known(value)
        case "call":
            call = taskraft.call(value, queue="unserved") if parameter == "kind" else taskraft.call("unserved", value)
            return client.submit_sync(call).record_sync()
        case "task":
            defined = taskraft.task(value) if parameter == "function" else taskraft.task(**{"kind": "defined", **given})(idle.function)
            return registry.pop(defined.kind) if isinstance(defined, taskraft.Task) else None
        case "periodic":
            with not_applied():
                try:
                    taskraft.periodic(**{"cron": "@yearly", **given})(idle)
                    return client.get_schedule_sync(*taskraft.apply_schedules_sync())
                finally:
                    declared.clear()
        case "timeout":
            with taskraft.timeout(value):
                return client.status_sync()
        case "Settings.__init__":
            return taskraft.Settings(**given)
        case "connect":  # which sends no request
            try:
                return taskraft.connect(value) if parameter == "masters" else taskraft.connect("127.0.0.1:1", **given)
            finally:
                use(client)
        case "apply_schedules":
            with not_applied():
                return taskraft.apply_schedules_sync(**given)
        case "add_middleware" | "remove_middleware" | "on_worker_start" | "on_worker_stop" | "on_process_start" | "remove_hook":
            return getattr(taskraft, target)(value)
        case "register_codec":
            return taskraft.register_codec(**{"cls": type("Unused", (), {}), "encode": str, "decode": str, **given})
        case "signal":
            return taskraft.signal_sync(**{"task_id": client.submit_sync(UNSERVED).id, "name": "given", **given})
        case "Task.signal_with_start" | "Task.ask_with_start":
            arguments = {"name": "given", "value": 1, "want": int, **given}
            function = getattr((answers if method == "ask_with_start" else idle).using(unique_key=f"key-{next(numbers)}"), f"{method}_sync")
            return function(*list(arguments.values())[: len(EXPECTED[target])])
    subject = client if owner == "Client" else new_subject(client, owner, method)
    function = getattr(subject, f"{method}_sync", None) or getattr(subject, method)
    required = [name for name, p in inspect.signature(function).parameters.items() if p.default is p.empty and name in REQUIRED]
    arguments = {name: REQUIRED[name] for name in required} | ALSO_REQUIRED.get(method, {})
    if "task_id" in arguments:
        arguments["task_id"] = new_subject(client, "Submitted", method).id
    if method.endswith("_with_start"):
        arguments["call"] = (answers if method == "ask_with_start" else idle).using(unique_key=f"key-{next(numbers)}").call()
    result = function(**arguments | given)
    if isinstance(result, Iterator):
        return next(result, None)
    if target == "Submitted.cancel":
        return subject.record_sync()
    if target == "Submitted.signal":
        return subject
    return result.record_sync() if target == "Client.batch" else result


def new_subject(client: taskraft.Client, owner: str, method: str) -> Any:
    """Returns a task, a batch or a broadcast. It has finished unless the method needs an unfinished one."""
    if owner == "Broadcast":
        broadcast = client.broadcast_sync(UNSERVED, late_joiners=True)
        client.task(broadcast.id).cancel_sync()
        return broadcast
    key = f"key-{next(numbers)}"
    subject = client.batch_sync([UNSERVED]) if owner == "Batch" else client.submit_sync(idle.using(unique_key=key).call())
    if method not in ("cancel", "kill", "update", "signal"):
        subject.cancel_sync()
    return client.by_key(key) if owner == "KeyedTask" else subject


def outcome(client: taskraft.Client, target: str, parameter: str, sample: Sample) -> Any:
    effect = EXPECTED[target][parameter]
    try:
        result = invoke(client, target, parameter, effect.wrap(sample.make()))
    except FileNotFoundError as e:  # the value was used as a file's name
        return OPEN if sample.text in (None, e.filename) else e
    except (taskraft.TaskraftError, TypeError, ValueError) as e:
        if re.search(rf"(?<![a-z])({parameter}|{API_NAMES.get(parameter, parameter)})", str(e).lower()):
            return REJECTED
        is_expired = isinstance(e, taskraft.CallTimeout) and ((sample.seconds or 0) < 0 or parameter == "task_id")
        is_about_state = isinstance(e, (taskraft.TaskCancelled, taskraft.NoValue)) or getattr(e, "status", 0) in (404, 409, 410)
        is_unreachable = "no port" in str(e)  # the address of ALSO_REQUIRED
        return OPEN if is_expired or is_about_state or is_unreachable else e
    except Exception as e:
        return e
    return OPEN if effect.expect(sample) == OPEN or sample.make() is None else effect.observe(result)


@pytest.mark.parametrize("target", EXPECTED)
def test_value_has_its_effect_or_the_error_names_the_parameter(client, target):
    wrong = []
    for (parameter, effect), (name, sample) in itertools.product(EXPECTED[target].items(), SAMPLES.items()):
        wanted = OPEN if name == "None" else effect.expect(sample)  # None is the default of an optional parameter
        got = outcome(client, target, parameter, sample)
        if got != wanted and (wanted, got) != (OPEN, REJECTED):
            wrong.append(f"{parameter}={name}: got {got!r:.150}, want {wanted!r}")
    assert not wrong, "\n".join(wrong)


@taskraft.task(queue="samples", max_attempts=2, backoff=(0.001, 0.001))
def uses_sample(name: str, target: str, parameter: str):
    value = SAMPLES[name].make()
    if target == "result":
        return {"value": value}
    owner, _, method = target.partition(".")
    usual = {"fraction": 0.5, "done": 1, "total": 2, "text": "text", "seconds": 0}
    arguments = {key: usual[key] for key in IN_HANDLERS[target] if key in usual} | {parameter: value}
    if owner == "Attempt":
        getattr(taskraft.attempt(), method)(**arguments)
    elif taskraft.attempt().number == 1:
        raise getattr(taskraft, owner)(**arguments)
    return None


def test_handler_survives(client, warned, caplog):
    uses = [(target, parameter) for target, parameters in IN_HANDLERS.items() for parameter in parameters]
    cases = [(name, *use) for name in SAMPLES for use in [*uses, ("result", "")]]
    tasks = client.submit_many_sync([uses_sample.call(*case) for case in cases])
    worker = taskraft.Worker(uses_sample, client=client, slots=8)
    worker.start()
    try:
        for (name, target, parameter), task in zip(cases, tasks, strict=True):
            if parameter == "seconds":
                record = next(u.task for u in task.follow_sync(timeout=60) if u.task and u.task.ended)
                assert record.ended[0].error.startswith(("again after", "not before", "TypeError: seconds: got ")), (name, target)
            else:
                state = "DEAD" if target == "result" and not SAMPLES[name].has_json else "SUCCEEDED"
                assert task.wait_sync(60).state == state, (name, target, parameter)
    finally:
        worker.stop()
    assert warned("refuse") == []
    assert "has failed" not in caplog.text


@taskraft.task(queue="samples")
def takes_anything(argument) -> None:
    pass


@pytest.mark.parametrize("name", SAMPLES)
def test_argument_is_encoded_or_named(name):
    try:
        takes_anything.call(SAMPLES[name].make())
    except taskraft.EncodeError as e:
        assert str(e).startswith("argument argument: ")
        assert SAMPLES[name].text != "mail" or name in ("Path", "Enum")  # which need an annotation to arrive equal


def test_empty_filter_is_rejected_in_any_type(client):
    empty = enum.Enum("Queues", {"ALL": ""}).ALL
    for call in (client.cancel_all_sync, lambda q: client.cancel_all_sync(queue=q), lambda q: client.retry_dead_sync(queue=q)):
        with pytest.raises(ValueError, match="leave it out"):
            call(empty)
