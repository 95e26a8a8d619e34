"""Payloads and results that masters cannot read."""

import base64
import dataclasses
import datetime
import functools
import json
import os
import re
import shutil
import tempfile
from pathlib import Path

import pytest
from workers import until

import taskraft
from taskraft._tasks import keyring
from taskraft import _values as values
from taskraft.testing import Master

pytest.importorskip("cryptography", reason="Debian's python3-cryptography")

import taskraft.sealed  # noqa: E402
from taskraft.sealed import CONTENT_TYPE, NotOpened, UnknownKey  # noqa: E402


# A handler's process imports this module, too, and is killed in the end: it makes no folder.
if "SEALED_TEST_KEYS" not in os.environ:
    folder = tempfile.TemporaryDirectory()
    os.environ["SEALED_TEST_KEYS"] = folder.name


def key_file(ids: list[int], primary: int) -> str:
    """Writes the keys of the Go package's test: key 1 has the bytes 0 to 63, key 2 the next."""
    listed = []
    for id in ids:
        message = b"\x12\x40" + bytes(range(id * 64 - 64, id * 64))
        data = {
            "typeUrl": "type.googleapis.com/google.crypto.tink.AesSivKey",
            "keyMaterialType": "SYMMETRIC",
            "value": base64.b64encode(message).decode(),
        }
        listed.append(
            {"keyId": id, "status": "ENABLED", "outputPrefixType": "TINK", "keyData": data}
        )
    file = Path(os.environ["SEALED_TEST_KEYS"], f"{len(ids)}-{primary}.json")
    file.touch(0o600)
    file.write_text(json.dumps({"primaryKeyId": primary, "key": listed}))
    return str(file)


FILE = key_file([1, 2], 1)
keys = taskraft.sealed.keys(FILE)
newer = taskraft.sealed.keys(key_file([1, 2], 2))
plain_too = taskraft.sealed.keys(FILE, allow_plain=True)


@taskraft.task(queue="t", max_attempts=1, keys=keys)
async def whisper(text: str) -> str:
    return text + "!"


@taskraft.task(queue="t", max_attempts=1, keys=keys, process=True)
def whisper_in_process(text: str) -> None:
    assert text == "secret"


@taskraft.task(queue="t", max_attempts=1, keys=plain_too)
def either(text: str) -> str:
    return text


@pytest.mark.parametrize(
    ("role", "id", "queue", "data", "content_type", "sealed"),
    [
        ("payload", 1, "mail", b'{"to":"ada"}', "application/json", "010000000159b6d66d5a4231e93e23d1bcf08d0f7a8de4c3a37d796f7854286cc488afaae6d37e8a54acae0ec0804b36e189"),
        ("result", 2, "", b"3", "application/json", "01000000027228f783d92acb743691fe8d4c930486b56bdfed459b4723aae3e16fffc1f2c04312"),
        ("result", 1, "mail", b"", "", "01000000010a4e59a95733e3439489bbda0e152788d4"),
    ],
)
def test_golden_bytes(
    role: str, id: int, queue: str, data: bytes, content_type: str, sealed: str
) -> None:
    """The Go package's test has the same bytes: what one seals, the other opens."""
    name = b"\x01\x00\x00\x00" + bytes([id])
    assert keys._seal(name, role, queue, "send", data, content_type).hex() == sealed
    opened = keys.open(role, queue, "send", bytes.fromhex(sealed), CONTENT_TYPE)
    assert opened == (data, content_type)


def test_a_name_opens_a_result_of_another_queue(_taskraft_process: Master) -> None:
    client = _taskraft_process.client
    client.submit_sync(whisper.using(queue="other", request_id="note").call("secret"))
    taskraft.Worker(whisper, queues={"other": 1}, client=client, exit_when_done=True).run()
    assert client.by_request_id_sync("note", whisper).result_sync() == "secret!"


def test_masters_see_nothing(taskraft_master: Master) -> None:
    task = whisper.submit_sync("secret")
    assert task.result_sync() == "secret!"
    record = task.record_sync()
    assert record["result_content_type"] == record["spec"]["content_type"] == CONTENT_TYPE
    for part in (record["spec"]["payload"], record["result"]):
        assert b"secret" not in base64.b64decode(part)
    whisper_in_process.run_sync("secret")


@taskraft.task(queue="t", max_attempts=1, keys=keys)
async def whisper_and_wait(text: str) -> str:
    def heard() -> str:
        return text + "?"

    said = await taskraft.step("hear", heard)
    await taskraft.wait_signal("go on")
    return said + await whisper.step("whisper", text)


def test_masters_see_no_steps(taskraft_master: Master) -> None:
    task = whisper_and_wait.submit_sync("secret")
    until(task.parked_for_sync, "wait for the signal")
    step = task.record_sync()["steps"][0]
    assert step["content_type"] == CONTENT_TYPE
    assert b"secret" not in base64.b64decode(step["result"])
    taskraft.signal_sync(task.id, "go on")
    assert task.result_sync(timeout=30) == "secret?secret!"


def test_call_of_a_task_elsewhere(taskraft_master: Master) -> None:
    call = taskraft.Call("whisper", b'{"text": "a"}', {"queue": "t"})  # as from a process without the definition
    with pytest.raises(taskraft.TaskDead, match="the payload is not sealed"):
        taskraft_master.client.submit_sync(call).result_sync()
    assert taskraft_master.client.submit_sync(keys.seal(call)).result_sync() == "a!"


def test_results_have_the_key_of_their_payload(taskraft_master: Master) -> None:
    """A worker's new primary key is no matter to those who have not got it."""
    call = newer.seal(taskraft.call("whisper", {"text": "a"}, queue="t"))
    task = taskraft_master.client.submit_sync(call)
    assert task.result_sync() == "a!"
    assert base64.b64decode(task.record_sync()["result"])[:5] == b"\x01\x00\x00\x00\x02"


def test_plain_text_that_is_allowed(taskraft_master: Master) -> None:
    call = taskraft.Call("either", b'{"text": "a"}', {"queue": "t"})
    task = taskraft_master.client.submit_sync(call)
    assert task.result_sync() == "a"
    assert either.run_sync("b") == "b"


def test_what_cannot_be_opened() -> None:
    sealed = whisper.call("a").payload
    for role, queue, kind, data in (
        ("result", "t", "whisper", sealed),
        ("payload", "u", "whisper", sealed),
        ("payload", "t", "other", sealed),
        ("payload", "t", "whisper", sealed[:-1]),
        ("payload", "t", "whisper", sealed[:7]),
        ("payload", "t", "whisper", b""),
    ):
        with pytest.raises(NotOpened, match="changed"):
            keys.open(role, queue, kind, data, CONTENT_TYPE)


def test_a_key_that_the_file_gets_later(tmp_path: Path) -> None:
    file = str(shutil.copy(key_file([1], 1), tmp_path))
    late = taskraft.sealed.keys(file)
    sealed = newer.seal(taskraft.call("k", 1)).payload
    with pytest.raises(UnknownKey, match=r"not known here \(2\)"):
        late.open("payload", "", "k", sealed, CONTENT_TYPE)
    shutil.copy(FILE, file)
    assert late.open("payload", "", "k", sealed, CONTENT_TYPE) == (b"1", "application/json")


def test_files_that_are_refused(tmp_path: Path) -> None:
    file = tmp_path / "keys.json"
    for text in ("", "[]", "{}", '{"primaryKeyId": 3, "key": []}'):
        file.write_text(text)
        file.chmod(0o600)
        with pytest.raises(ValueError, match=str(file)):
            taskraft.sealed.keys(str(file))
    file.chmod(0o644)
    with pytest.raises(ValueError, match="chmod 600"):
        taskraft.sealed.keys(str(file))


@taskraft.task(queue="t", max_attempts=1, keys=keys, unique_key="safe")
async def safe() -> None:
    await taskraft.publish("content", await taskraft.step("fill", lambda: taskraft.step_sync("inner", lambda: "gold")))
    while True:
        request = await taskraft.next_request("open", str)
        await request.answer(request.value * 50_000)


def test_values_requests_and_answers_are_sealed(taskraft_master: Master, monkeypatch: pytest.MonkeyPatch) -> None:
    client = taskraft_master.client
    assert safe.ask_with_start_sync("open", "pin", str) == "pin" * 50_000
    task = client.task(client.find_sync("safe").id, safe)
    assert task.value_sync("content") == client.by_key("safe", safe).value_sync("content") == "gold"
    assert {step.content_type for step in task.record_sync().steps} == {CONTENT_TYPE}
    assert client.value_sync(task.id, "content") == "gold"
    monkeypatch.delitem(keyring.by_kind, "safe")  # as in a process without the definition
    with pytest.raises(ValueError, match="is encrypted"):
        client.value_sync(task.id, "content")
    with pytest.raises(ValueError, match="was carried out, .* request_id='keyless'"):
        client.ask_sync(task.id, "open", "pin", request_id="keyless")
    for name, request_id in (("open", "fits"), ("other", "misplaced")):
        sealed, _ = keys.seal_signal(name, b'""', "application/json")
        body = {"name": "open", "payload": base64.b64encode(sealed).decode(), "content_type": CONTENT_TYPE, "request_id": request_id}
        client.masters.change("POST", f"/v1/tasks/{task.id}:signal", body)
    client.signal_sync(task.id, "open", "", request_id="plain")
    assert task.ask_sync("open", request_id="fits") == task.ask_sync("open", request_id="plain") == ""
    with pytest.raises(taskraft.RequestRejected, match="the signal was changed"):
        task.ask_sync("open", request_id="misplaced")
    history = task.record_sync()
    assert taskraft.testing.replay_sync(safe, history).unused == []
    assert taskraft.testing.replay_sync(taskraft.Task(lambda: None, "safe", False, {}, keys), history).unused == ["fill", "open"]
    with pytest.raises(taskraft.testing.CannotReplay, match="is encrypted"):
        taskraft.testing.replay_sync(taskraft.Task(safe.function, "safe", False, {}), history)


async def _echo(text: str) -> None:
    request = await taskraft.next_request("echo")
    await request.answer(request.value)


def _echo_sync(text: str) -> None:
    request = taskraft.next_request_sync("echo")
    request.answer_sync(request.value)


@pytest.mark.parametrize("handler", [_echo, _echo_sync])
def test_a_request_with_an_unknown_key_waits_for_a_worker_that_has_it(_taskraft_process, handler) -> None:
    client, queue = _taskraft_process.client, f"rotation{handler.__name__}"
    options = {"kind": queue, "queue": queue, "max_attempts": 1}
    outdated = taskraft.task(**options, keys=taskraft.sealed.keys(key_file([1], 1)))(handler)
    current = taskraft.task(**options, keys=keys)(handler)
    task = client.submit_sync(outdated.call("a"))
    sealed, _ = newer.seal_signal("echo", b'"secret"', "application/json")
    body = {"name": "echo", "payload": base64.b64encode(sealed).decode(), "content_type": CONTENT_TYPE, "request_id": "r"}
    client.masters.change("POST", f"/v1/tasks/{task.id}:signal", body)

    worker = taskraft.Worker(outdated, client=client)
    worker.start()
    try:
        with pytest.raises(taskraft.TaskDead, match="not known here"):
            task.result_sync(timeout=30)
    finally:
        worker.stop()
    assert task.record_sync()["reason"] == "max_attempts"

    task.retry_sync()
    worker = taskraft.Worker(current, client=client)
    worker.start()
    try:
        assert task.ask_sync("echo", request_id="r", timeout=30) == "secret"
    finally:
        worker.stop()


CARD = "4242 4242 4242 4242"


@taskraft.task(queue="t", max_attempts=1, keys=keys)
async def tell_card() -> str:
    return CARD


@taskraft.task(queue="t", max_attempts=1, keys=keys)
async def misread(where: str, number: int = 0) -> None:
    """Expects an integer in every place where it gets a card number."""
    mistyped = keys.seal(dataclasses.replace(taskraft.call(tell_card.kind, queue="t"), read=values.reader(int)))
    if where == "request":
        await taskraft.next_request("card", int)
    elif where == "child":
        await mistyped.step("tell")
    elif where == "result":
        submitted = await taskraft.client().submit(mistyped)
        await submitted.result()
    elif where == "value":
        await taskraft.publish("card", CARD)
        await taskraft.client().task(taskraft.attempt().task, of=misread).value("card", int)
    elif where == "returned":

        def mistyped_step() -> datetime.date:
            return CARD

        await taskraft.step("read", mistyped_step)
    elif where == "step":

        def read() -> str:
            return CARD

        if taskraft.attempt().number > 1:
            read.__annotations__["return"] = int
        await taskraft.step("read", read)
        raise taskraft.Snooze(0.01)


@pytest.mark.parametrize("where", ["payload", "field", "request", "child", "result", "value", "returned", "step"])
def test_errors_do_not_quote_decrypted_values(taskraft_master: Master, caplog: pytest.LogCaptureFixture, where: str) -> None:
    payload = {"where": where, **{"payload": {"number": CARD}, "field": {CARD: 1}}.get(where, {})}
    submitted = taskraft.client().submit_sync(keys.seal(taskraft.call(misread.kind, payload, queue="t", max_attempts=1)))
    if where == "request":
        with pytest.raises(taskraft.RequestRejected, match="withheld"):
            submitted.ask_sync("card", CARD)
        submitted.signal_sync("card", 1)
    record = submitted.wait_sync(30)
    assert "withheld" in caplog.text
    assert "4242 4242" not in caplog.text + json.dumps(record)


@taskraft.task(queue="t", max_attempts=1, keys=keys)
async def vault(secret: str, heard: list[str] = ()) -> list[str]:
    """Collects what it is told, and passes it on in every way that a handler has."""
    heard = [*heard, secret]
    if "refused" in secret:
        raise taskraft.Permanent("no such vault")
    while (request := await taskraft.next_request("tell", str)).value != "end":
        heard.append(request.value)
        await request.answer(request.value)
    if "restarted" not in secret:
        await whisper.step("child", "hush child")
        await taskraft.call("whisper", {"text": "hush untyped child"}, queue="t").step("untyped child")
        await taskraft.fan_out("fan", [whisper.call("hush fan-out")])
        await taskraft.restart("hush restarted", heard)
    return heard


def stored_bytes(master: Master) -> bytes:
    return b"".join(file.read_bytes() for file in Path(master._dir.name).rglob("*") if file.is_file())


def test_the_masters_store_nothing_readable_that_was_sent_to_an_encrypted_task(taskraft_master: Master) -> None:
    client, keyed = taskraft_master.client, vault.using(unique_key="vault")
    task = keyed.submit_sync("hush refused")
    task.wait_sync(30)
    client.task(task.id).retry_sync(payload=taskraft.Call("vault", b'{"secret": "hush retried"}'))
    senders = {
        "handle": task.signal_sync,
        "handle by id": client.task(task.id, vault).signal_sync,
        "id": functools.partial(taskraft.signal_sync, task.id),
        "key": functools.partial(client.signal_by_key_sync, "vault"),
        "key and kind": functools.partial(client.signal_by_key_sync, "vault", kind="vault"),
        "start": lambda name, value: keyed.signal_with_start_sync(name, value, "hush start"),
        "untyped start": functools.partial(client.signal_with_start_sync, taskraft.call("vault", "hush", queue="t", unique_key="vault")),
        "ask": task.ask_sync,
        "ask by id": functools.partial(client.ask_sync, task.id),
        "ask by key": client.by_key("vault").ask_sync,
        "ask with start": lambda name, value: keyed.ask_with_start_sync(name, value, str, "hush start"),
    }
    for way, send in senders.items():
        send("tell", f"hush {way}")
    for _ in range(2):
        task.signal_sync("tell", "end")
    assert task.result_sync(30) == ["hush retried", *(f"hush {way}" for way in senders), "hush restarted"]

    untyped = taskraft.call("whisper", {"text": "hush untyped"}, queue="t")
    assert whisper.using(on_success=[untyped], on_dead=[whisper.call("hush follow-up")]).run_sync("hush") == "hush!"
    client.batch_sync([whisper.call("hush batch"), untyped], on_success=[untyped], follow_up=[whisper.call("hush")]).wait_sync(timeout=30)
    client.schedule_sync("nightly", "@daily", untyped, run_at_create=True)
    client.submit_sync(taskraft.call("plain", "readable control", queue="nobody")).signal_sync("tell", "readable signal")
    stored = stored_bytes(taskraft_master)
    assert b"readable control" in stored and b"readable signal" in stored
    assert re.findall(rb"hush.{0,20}", stored) == []
