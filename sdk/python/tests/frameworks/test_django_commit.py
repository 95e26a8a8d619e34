"""In a transaction of Django, submit_sync waits for the commit."""

import contextlib
import contextvars
import uuid

import pytest
from asgiref.sync import async_to_sync
from django.db import transaction
from django.test import override_settings
from transactions import like_a_test_case

import taskraft
from taskraft.django import submit_on_commit, submit_to_outbox

tenant = contextvars.ContextVar("tenant", default="")


@taskraft.task
def mail_receipt(to: str) -> str:
    return to


@taskraft.task
def mail_in_a_step() -> None:
    with transaction.atomic():
        taskraft.step_sync("mail", lambda: mail_receipt.submit_sync("step").id)
        mail_receipt.submit_sync("rolled back")
        transaction.set_rollback(True)


@taskraft.task
def mail_from_a_handler() -> int:
    return mail_receipt.submit_sync("handler").id


@pytest.fixture(params=["real commits", "TestCase"])
def recipients(request, taskraft_recorder):
    with like_a_test_case() if request.param == "TestCase" else contextlib.nullcontext():
        yield lambda: [task.arguments["to"] for task in taskraft_recorder.of(mail_receipt)]


def test_a_name_finds_the_task_after_the_commit(taskraft_recorder):
    names = uuid.uuid4(), uuid.uuid4()
    with transaction.atomic():
        mail_receipt.using(request_id=names[0]).submit_sync("on commit")
        submit_to_outbox(mail_receipt.using(request_id=names[1]).call("outbox"))
        with pytest.raises(taskraft.Refused, match="TASK_NOT_FOUND"):
            taskraft_recorder.by_request_id_sync(names[0])
    taskraft_recorder.drain_sync()
    assert [taskraft_recorder.by_request_id_sync(name, mail_receipt).result_sync() for name in names] == ["on commit", "outbox"]


def test_only_committed_submits_happen(recipients):
    assert mail_receipt.submit_sync("outside").id
    with transaction.atomic():
        kept = mail_receipt.submit_sync("kept")
        with transaction.atomic():
            mail_receipt.submit_sync("released")
        with transaction.atomic():
            dropped = mail_receipt.submit_sync("savepoint")
            transaction.set_rollback(True)
        assert recipients() == ["outside"]
        with pytest.raises(taskraft.TaskraftError, match="only when its transaction commits"):
            kept.result_sync()
    with contextlib.suppress(KeyError), transaction.atomic():
        mail_receipt.submit_sync("declined")
        raise KeyError
    assert recipients() == ["outside", "kept", "released"]
    taskraft.client().drain_sync()
    assert kept.result_sync() == "kept"
    with pytest.raises(taskraft.TaskraftError, match="only when its transaction commits"):
        dropped.cancel_sync()


@pytest.mark.parametrize("rolled_back", [None, "default", "other"])
def test_every_database_must_commit(recipients, rolled_back):
    with transaction.atomic():
        with transaction.atomic("other"):
            mail_receipt.submit_sync("both")
            transaction.set_rollback(rolled_back == "other", "other")
        assert recipients() == []
        transaction.set_rollback(rolled_back == "default")
    assert recipients() == ([] if rolled_back else ["both"])


@pytest.mark.parametrize("options", [{"unique_key": "x" * 140}, {"priority": 500}, {"delay": 60, "expires_in": 30}])
def test_invalid_option_raises_at_the_call(options, sql, taskraft_master):
    task, field = mail_receipt.using(**options), list(options)[-1]
    with transaction.atomic():
        with pytest.raises(taskraft.Refused, match=field):
            task.submit_sync("ada")
        for submit in (submit_on_commit, submit_to_outbox):
            with pytest.raises(taskraft.Refused, match=field):
                submit(task.call("ada"))


def test_failed_submit_raises_after_the_others(recipients, checked_at_commit):
    with pytest.raises(taskraft.Refused, match="priority"), transaction.atomic():
        mail_receipt.using(priority=1000).submit_sync("invalid")
        mail_receipt.submit_sync("valid")
    assert recipients() == ["valid"]


def test_failed_submit_skips_no_callback_of_the_application(taskraft_recorder, checked_at_commit):
    called = []
    with pytest.raises(taskraft.Refused), transaction.atomic():
        mail_receipt.using(priority=1000).submit_sync("invalid")
        transaction.on_commit(lambda: called.append(True))
    assert called == [True]


def test_failed_callback_of_the_application_drops_no_submit(taskraft_master):
    with pytest.raises(ZeroDivisionError), transaction.atomic():
        mail_receipt.submit_sync("before")
        transaction.on_commit(lambda: 1 / 0)
        mail_receipt.submit_sync("after")
        submit_on_commit(mail_receipt.using(at_latest=60).call("rejected by the masters"))
        submit_on_commit(mail_receipt.call("explicit"))
    assert len(list(taskraft_master.client.tasks_sync())) == 3


@pytest.mark.parametrize("block", [contextlib.nullcontext, transaction.atomic])
def test_submit_raises_while_autocommit_is_off(block, taskraft_inline):
    transaction.set_autocommit(False)
    try:
        with block():
            with pytest.raises(transaction.TransactionManagementError, match="autocommit is off"):
                mail_receipt.submit_sync("manual")
            with override_settings(TASKRAFT={"SUBMIT": "immediately"}):
                mail_receipt.submit_sync("setting")
            mail_from_a_handler.run_sync()
    finally:
        transaction.rollback()
        transaction.set_autocommit(True)
    assert [task.arguments["to"] for task in taskraft_inline.of(mail_receipt)] == ["setting", "handler"]


def test_submits_that_do_not_wait(recipients):
    with transaction.atomic():
        taskraft.client().submit_sync(mail_receipt.call("client"))
        async_to_sync(mail_receipt.submit)("awaited")
        with override_settings(TASKRAFT={"SUBMIT": "immediately"}):
            mail_receipt.submit_sync("setting")
        assert recipients() == ["client", "awaited", "setting"]


def test_middleware_sees_the_context_of_the_submit(recipients):
    seen = []

    class Tenants(taskraft.Middleware):
        def submit(self, call):
            seen.append(tenant.get())
            yield call

    middleware = Tenants()
    taskraft.add_middleware(middleware)
    try:
        with transaction.atomic():
            before = tenant.set("acme")
            mail_receipt.submit_sync("ada")
            tenant.reset(before)
    finally:
        taskraft.remove_middleware(middleware)
    assert seen == ["acme"]


def test_dependency_from_the_same_transaction(taskraft_master):
    with transaction.atomic():
        first = mail_receipt.submit_sync("first")
        second = mail_receipt.using(after=[first]).submit_sync("second")
    assert list(second.record_sync().spec.after) == [first.id]


def test_step_and_inline_handler_ignore_the_transaction_around_them(taskraft_inline):
    mail_in_a_step.run_sync()
    with transaction.atomic():
        assert mail_from_a_handler.run_sync()
    assert [task.arguments["to"] for task in taskraft_inline.of(mail_receipt)] == ["step", "handler"]
