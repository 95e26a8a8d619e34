"""Compares a real master with the OpenAPI document that it serves (make openapi).

Schemathesis generates valid and invalid requests from the document, the same ones in each run. No response may be a server error, or have a
status, media type, header or field that the document lacks.
"""

import copy
import json
import os
import socket
import subprocess
import time
from pathlib import Path

import jsonschema_rs
import pytest
import requests
import schemathesis
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st
from schemathesis.specs.openapi import checks

ROOT = Path(__file__).parents[3]
BINARY = os.environ.get("TASKRAFT_BINARY") or str(ROOT / "bin/taskraft")
EXAMPLES = int(os.environ.get("OPENAPI_EXAMPLES", "10"))  # for each operation
CHECKS = [
    schemathesis.checks.not_a_server_error,
    checks.status_code_conformance,
    checks.content_type_conformance,
    checks.response_headers_conformance,
    checks.response_schema_conformance,
]

# The master connects to the address in these requests, so they get no generated one. TestContract calls them.
DIALS = {"POST /v1/workers", "POST /v1/cluster/members", "PATCH /v1/issuers/{name}"}
ENDLESS = "GET /v1/cluster/leader:watch"

OPERATIONS = sorted(
    f"{method.upper()} {path}"
    for path, methods in json.loads((ROOT / "server/web/api/openapi.json").read_text())["paths"].items()
    for method in methods
)


class Api:
    """A master with TLS, and its document."""

    def __init__(self, url, ca, token):
        self.url, self.session = url, requests.Session()
        self.session.trust_env, self.session.verify = False, ca
        self.authorization = {"Authorization": f"Bearer {token}"}
        self.document = self.session.get(f"{url}/openapi3.json").json()
        self.schema = schemathesis.openapi.from_dict(strict(self.document))

    def operation(self, name):
        method, path = name.split()
        return self.schema[path][method]

    def check(self, case, authenticated=True):
        case.headers.pop("Authorization", None)
        headers = {**case.headers, **(self.authorization if authenticated else {})}
        response = case.call(base_url=self.url, session=self.session, headers=headers, verify=self.session.verify, timeout=120)
        case.validate_response(response, checks=CHECKS)
        if media(response) == "application/x-ndjson":
            self.check_lines(case, response)
        return response

    def check_lines(self, case, response):
        document = self.schema.raw_schema
        line = document["paths"][case.path]["get"]["responses"]["200"]["content"]["application/x-ndjson"]["schema"]
        validator = jsonschema_rs.Draft4Validator({**line, "components": document["components"]}, validate_formats=False)
        for text in response.text.split("\n")[:-1]:
            validator.validate(json.loads(text))

    def want(self, status, operation, body=None, headers=None, **path):
        extra = {} if body is None else {"body": body, "media_type": "application/json"}
        response = self.check(self.operation(operation).Case(path_parameters=path, headers=headers, **extra))
        assert response.status_code == status, response.text
        return response.json() if media(response).endswith(("/json", "+json")) else response.text


def media(response):
    return response.headers.get("content-type", [""])[0]


def strict(document):
    """Returns the document without the catch-all response, and with objects that have no other fields than the named ones."""
    document = copy.deepcopy(document)
    for methods in document["paths"].values():
        for operation in methods.values():
            del operation["responses"]["default"]
    for schema in document["components"]["schemas"].values():
        if "properties" in schema:
            schema["additionalProperties"] = False
    return document


def free_addresses(count):
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    addresses = [f"127.0.0.1:{s.getsockname()[1]}" for s in sockets]
    for s in sockets:
        s.close()
    return addresses


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    home = tmp_path_factory.mktemp("master")
    grpc, raft, http = free_addresses(3)
    key = ["--cluster-key-file", str(home / "key")]
    environment = {"HOME": str(home)}

    def run(*words):
        return subprocess.run([BINARY, *words], env=environment, check=True, stdout=subprocess.PIPE, text=True).stdout

    run("key", "new", key[1])
    (home / "ca.pem").write_text(run("key", "ca", *key))
    flags = ["--name", "n1", "--data-dir", home / "n1", "--peers", f"n1={raft}", "--log-level", "error", *key]
    master = subprocess.Popen([BINARY, "master", *flags, "--grpc-addr", grpc, "--raft-addr", raft, "--http-addr", http], env=environment)
    try:
        while not ready(f"https://{http}", home / "ca.pem"):
            assert master.poll() is None, "the master has exited"
            time.sleep(0.05)
        run("token", "create", "the-schema-tester", "--may", "admin", "--out", home / "token", "--masters", grpc, *key)
        yield Api(f"https://{http}", str(home / "ca.pem"), (home / "token").read_text().strip())
    finally:
        master.kill()
        master.wait()


def ready(url, ca):
    with requests.Session() as session:
        session.trust_env = False
        try:
            return session.get(f"{url}/readyz", verify=str(ca)).ok
        except requests.ConnectionError:
            return False


@pytest.fixture(scope="module")
def populated(api):
    """One of everything, named "a" or numbered 1, so that generated requests also find something."""
    api.want(201, "POST /v1/batches", {"batch": {"name": "a"}, "tasks": [{"queue": "a", "labels": {"k": "v"}}] * 3})
    poll = {"boot_id": "a", "queues": [{"queue": "a"}], "slots": 3, "max": 3, "poll_seq": "1", "wait": "60s"}
    done, dead, _ = ({"task": a["task"], "fence": a["fence"]} for a in worker(api, 200, "poll", poll)["assignments"])
    worker(api, 200, "complete", {"boot_id": "a", "completion": {**done, "result": "e30="}})
    worker(api, 200, "fail", {"boot_id": "a", "failure": {**dead, "error": "no", "permanent": True}})
    api.want(201, "POST /v1/schedules", {"name": "a", "spec": {"cron": "0 3 * * *", "task": {"queue": "a"}}})
    api.want(200, "POST /v1/tokens", {"name": "a", "may": ["watch"]})
    return done


def worker(api, status, verb, body):
    return api.want(status, f"POST /v1/workers/{{worker_id}}:{verb}", body, worker_id="a")


def test_answers_that_need_a_history(api, populated):
    wait = {"Prefer": "wait=1"}
    task = api.want(202, "POST /v1/tasks", {"queue": "idle"}, wait)
    assert task["state"] == "READY"
    assert api.want(201, "POST /v1/tasks", {"queue": "idle", "expires_in": "0.001s"}, {"Prefer": "wait=60"})["state"] == "CANCELLED"
    assert api.want(200, "GET /v1/tasks/{id}", headers=wait, id=populated["task"])["state"] == "SUCCEEDED"
    for status, queue, payload in (201, "idle", 1), (200, "idle", 1), (422, "idle", 2), (201, "other", 2):
        api.want(status, "POST /tasks", {"queue": queue, "payload": payload}, {"Idempotency-Key": "k"})
    for verb in "cancel", "kill":
        assert api.want(409, f"POST /v1/tasks/{{id}}:{verb}", {}, id=populated["task"])["outcome"] == "ALREADY_TERMINAL"
    assert worker(api, 409, "complete", {"boot_id": "a", "completion": populated})["outcome"] == "CONFLICT"
    assert api.want(409, "POST /v1/tasks/{id}:signal", {"name": "s"}, id=populated["task"])["reason"]
    events = {"Accept": "text/event-stream"}
    stream = api.want(200, "GET /v1/tasks/{id}:follow", headers=events, id=populated["task"])
    last = [line for line in stream.splitlines() if line.startswith("id: ")][-1].removeprefix("id: ")
    api.want(204, "GET /v1/tasks/{id}:follow", headers={**events, "Last-Event-ID": last}, id=populated["task"])
    api.want(413, "POST /v1/tasks", {"text": "x" * (2 << 20)})


def test_unset_fields_as_generated_clients_send_them(api):
    """OpenAPI Generator's clients send an empty value for each list and map that is not nullable, and the default of each enum."""
    schemas = api.document["components"]["schemas"]

    def unset(name):
        body = {}
        for key, field in schemas[name]["properties"].items():
            field = field.get("allOf", [field])[0]
            field = schemas[field["$ref"].split("/")[-1]] if "$ref" in field else field
            if "default" in field:
                body[key] = field["default"]
            elif (field.get("type") == "array" or "additionalProperties" in field) and not field.get("nullable"):
                body[key] = [] if field["type"] == "array" else {}
        return body

    task = {**unset("TaskSpec"), "queue": "unset", "kind": "k"}
    api.want(201, "POST /v1/tasks", task)
    api.want(201, "POST /v1/batches", {"batch": unset("BatchSpec"), "tasks": [task]})
    api.want(201, "POST /v1/schedules", {"name": "unset", "spec": {**unset("ScheduleSpec"), "cron": "0 3 * * *", "task": task}})
    api.want(200, "PATCH /v1/queues/{name}", {"share": True, "weights": {"tenant": 3}}, name="unset")
    queue = api.want(200, "PATCH /v1/queues/{name}", {**unset("QueueSettings"), "max_running": 3}, name="unset")
    assert queue["settings"]["weights"] == {"tenant": 3}
    before = api.want(200, "PATCH /v1/queues/{name}", {"ordered": "ORDERING_STRICT", "archive": "ARCHIVING_FAILED"}, name="enums")
    after = api.want(200, "PATCH /v1/queues/{name}", {**unset("QueueSettings"), "max_running": 3}, name="enums")
    assert after["settings"] == {**before["settings"], "max_running": 3}


def test_every_operation_requires_the_token(api):
    assert api.document["components"]["securitySchemes"]["token"]["scheme"] == "bearer"
    assert {"token": []} in api.document["security"]
    for name in OPERATIONS:
        operation = api.operation(name)
        case = operation.Case(path_parameters={p.name: "1" for p in operation.path_parameters})
        want = 426 if name == "GET /v1/cluster:tunnel" else 401  # its caller authenticates inside the WebSocket
        assert api.check(case, authenticated=False).status_code == want, name


def without_waiting(case):
    """Changes a request so that the master answers immediately."""
    if case.path.endswith(":wait"):
        case.query["timeout"] = "0.001s"
    if case.path.endswith((":follow", "events:watch")):
        case.query["once"] = "true"
    for values in case.query, case.body:
        for name in "wait", "min_index", "since", "index":  # the last three wait for a log entry
            if isinstance(values, dict) and name in values:
                values[name] = "0.001s" if name == "wait" else "1"
    case.headers.pop("Last-Event-ID", None)


def plausible(case):
    """Makes a request name something that exists, and drops the optional parts that random text rarely satisfies."""
    case.path_parameters = {name: "1" if name == "id" else "a" for name in case.path_parameters}
    case.headers.clear()
    case.query = {name: value for name, value in case.query.items() if not name.startswith("call.") and name != "page_token"}
    if isinstance(case.body, dict):
        case.body.pop("call", None)
        if "boot_id" in case.body:
            case.body["boot_id"] = "a"


# Deletions come last, so that the other operations still find their targets.
@pytest.mark.parametrize("name", sorted(set(OPERATIONS) - DIALS - {ENDLESS}, key=lambda name: (name.startswith("DELETE"), name)))
def test_generated_requests(api, populated, name):
    cases = st.one_of(api.operation(name).as_strategy(generation_mode=mode) for mode in schemathesis.GenerationMode)

    @settings(
        max_examples=EXAMPLES,
        derandomize=True,
        database=None,
        deadline=None,
        phases=[Phase.generate],  # a master remembers, so a shrunk request would not see the same state
        suppress_health_check=list(HealthCheck),
    )
    @given(case=cases, likely=st.booleans())
    def run(case, likely):
        if likely:
            plausible(case)
        without_waiting(case)
        api.check(case)

    run()
