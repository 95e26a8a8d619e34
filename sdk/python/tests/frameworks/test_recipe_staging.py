"""The two environments of docs/recipes/staging.md, in one cluster and in two."""

import contextlib
import os
import subprocess

import pytest
from places import SECURE
from recipes import Project
from workers import until

import taskraft
from taskraft.testing import Master


@contextlib.contextmanager
def cluster(directory):
    """Starts a master with a new cluster key, and runs the administrator's commands of the page."""
    directory.mkdir()
    key, admin = str(directory / "cluster.key"), directory / "admin.pem"
    program = os.environ["TASKRAFT_BINARY"]
    subprocess.run([program, "key", "new", key], check=True)
    subprocess.run([program, "key", "cert", "--cluster-key-file", key, admin], check=True)
    (directory / "ca.pem").write_bytes(subprocess.check_output([program, "key", "ca", "--cluster-key-file", key]))
    address = f"127.0.0.1:{SECURE + 2}"
    settings = taskraft.Settings([address], cert_file=str(admin), ca_file=str(directory / "ca.pem"))
    with Master(port=SECURE, cluster_key_file=key, settings=settings, flags=["--raft-timing", "lan"]) as master:
        project = Project("staging", directory, master)
        project.run(project.commands[0], TASKRAFT_CLUSTER_KEY_FILE=key)
        yield master, project


def client_of(master, token_file):
    return contextlib.closing(taskraft.Client(taskraft.Settings([master.http], token_file=str(token_file))))


def reason_of(call, *arguments):
    with pytest.raises(taskraft.Refused) as refused:
        call(*arguments)
    return refused.value.reason


def test_environments_in_a_shared_cluster(tmp_path):
    with cluster(tmp_path / "shared") as (master, project), contextlib.ExitStack() as stack:
        prod, staging = (stack.enter_context(client_of(master, project.directory / f"{env}.token")) for env in ("prod", "staging"))
        request = "APP_ENV={0} TASKRAFT_TOKEN_FILE={0}.token python3 -c 'import tasks; print(tasks.request_digest(7).id)'"
        ids = {env: int(project.run(request.format(env))) for env in ("prod", "staging")}
        for number, command in enumerate(project.commands[1].splitlines()):
            stack.enter_context(project.serve(command, f"{number}.log"))
        assert prod.task(ids["prod"]).result_sync(timeout=60) == "prod: a digest for user 7"
        assert staging.task(ids["staging"]).result_sync(timeout=60) == "staging: a digest for user 7"
        until(lambda: {one.spec.task.queue for one in master.client.schedules_sync()} == {"prod.mail", "staging.mail"}, "both exist")

        assert reason_of(staging.task(ids["prod"]).record_sync) == "NO_RIGHT"
        assert reason_of(staging.task(ids["prod"]).cancel_sync) == "NO_RIGHT"
        assert reason_of(staging.submit_sync, taskraft.call("digest", queue="prod.mail")) == "NO_RIGHT"
        assert reason_of(staging.submit_sync, taskraft.call("digest")) == "NO_RIGHT"
        worker = "taskraft worker run --allow-command echo --token-file staging.token {} 2>&1 || true"
        assert "not for prod.mail" in project.run(worker.format("--queue prod.mail"))

        for option in ("unique_key", "request_id"):
            staging.submit_sync(taskraft.call("other", queue="staging.mail", **{option: "same"}))
            assert not prod.submit_sync(taskraft.call("other", queue="prod.mail", **{option: "same"})).existing
        staging.schedule_sync("same", "@yearly", taskraft.call("other", queue="staging.mail"))
        assert reason_of(prod.schedule_sync, "same", "@yearly", taskraft.call("other", queue="prod.mail")) == "NO_RIGHT"
        taken = next(one.worker_id for one in master.client.workers_sync() if "prod.mail" in str(one))
        assert "belongs to another token" in project.run(worker.format(f"--queue staging.mail --id {taken}"))


def test_a_token_of_another_cluster_does_not_authenticate(tmp_path):
    with cluster(tmp_path / "staging"):
        pass
    with cluster(tmp_path / "prod") as (_, project):
        assert project.run("taskraft submit --token-file ../staging/staging.token --queue staging.mail --kind digest || echo $?") == "14\n"
