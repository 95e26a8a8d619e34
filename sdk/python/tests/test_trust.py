"""Whom the token is shown to, and who is believed to be a master."""

import asyncio
import contextlib
import os
import ssl
import subprocess
from pathlib import Path

import pytest
from authority import Authority, chain, token_for
from mocks import Mock
from places import SECURE

import taskraft
from taskraft import sealed
from taskraft._transport.masters import Masters
from taskraft._transport.proof import Proof
from taskraft.testing import Master
from taskraft._transport.token import pin_text, read_token
from taskraft._transport.trust import ZONE, pin_of_ca
from taskraft._core.sync_bridge import block

DONE = (200, {"id": "7"})


def masters(mock: Mock, **trust: str) -> Masters:
    return Masters(taskraft.Settings((mock.address,), **trust), patience=5)


@pytest.fixture(scope="module")
def ours(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("ours") / "ca")


def test_token_is_sent_to_its_cluster(ours: Authority) -> None:
    token = token_for(ours.pin)
    for trust in ({"token": token}, {"token": token, "ca_file": str(ours.file)}):
        with Mock(lambda m: DONE, ours.server()) as server:
            call = masters(server, **trust)
            assert call.get("/") == DONE[1] and call.get("/") == DONE[1]
            sent = {headers["Authorization"] for _, _, headers, _ in server.requests}
            assert sent == {f"Bearer {token}"}


def test_token_is_renewed(ours: Authority, tmp_path: Path) -> None:
    """A refused call reads the token's file again, whose new content counts from then on."""
    old, new = (token_for(ours.pin, bytes([n] * 16)) for n in (1, 2))
    file = tmp_path / "token"
    file.touch(mode=0o600)
    file.write_text(old)

    def answer(server: Mock) -> tuple[int, dict[str, str]]:
        return DONE if server.requests[-1][2]["Authorization"] == f"Bearer {new}" else (401, {})

    with Mock(answer, ours.server()) as server:
        call = masters(server, token_file=str(file))
        for half in (old, new[:30]):  # it may be written just now
            file.write_text(half)
            with pytest.raises(taskraft.Refused):
                call.get("/")
        file.write_text(new)
        assert call.get("/", patience=0.0) == DONE[1]


JWT = "eyJhbGciOiJFUzI1NiJ9.e30." + "s" * 86
EXPIRED = (401, {"reason": "TOKEN_EXPIRED", "detail": "the JWT expired"})


def test_only_a_jwt_may_be_world_readable(ours: Authority, tmp_path: Path) -> None:
    file = tmp_path / "token"
    for text, mode in ((token_for(ours.pin), 0o644), ("a.b.c", 0o644), (JWT, 0o666)):
        file.write_text(text)
        file.chmod(mode)
        with pytest.raises(ValueError, match="chmod 600"):
            read_token(str(file))
    file.chmod(0o644)
    assert read_token(str(file)) == JWT
    with pytest.raises(ValueError, match="the secret itself"):
        read_token(JWT)


@pytest.mark.parametrize("run", [block, asyncio.run])
def test_expired_jwt(ours: Authority, tmp_path: Path, run) -> None:
    file, ca = tmp_path / "token", str(ours.file)
    file.write_text(JWT)

    def answer(server: Mock) -> tuple[int, dict[str, str]]:
        if len(server.requests) == 3:
            file.write_text(JWT + "new")
        return DONE if server.requests[-1][2]["Authorization"].endswith("new") else EXPIRED

    with Mock(answer, ours.server()) as server:
        assert run(masters(server, token_file=str(file), ca_file=ca).write("POST", "/")) == DONE[1]
        first, *retries = ({**headers, "Authorization": ""} for _, _, headers, _ in server.requests)
        assert retries == [first] * 3  # with the same call number

        with pytest.raises(taskraft.Refused, match="TOKEN_EXPIRED"):
            run(masters(server, token=JWT, ca_file=ca).read("/"))
        assert len(server.requests) == 5

        file.write_text(JWT)
        with pytest.raises(taskraft.Refused, match="TOKEN_EXPIRED"):
            run(masters(server, token_file=str(file), ca_file=ca).read("/", patience=0.1))


def test_files_are_followed(ours: Authority, tmp_path: Path) -> None:
    ca = tmp_path / "ca.pem"
    ca.write_text(Authority(tmp_path / "other").file.read_text())
    proof = Proof(taskraft.Settings(("a:1",), ca_file=str(ca)))
    first = proof.trust
    ca.write_text("half of it")
    proof.look()
    assert proof.trust is first
    ca.write_text(ours.file.read_text())
    proof.look()
    assert proof.trust is not first


def test_token_is_sent_to_nobody_else(ours: Authority, tmp_path: Path) -> None:
    other = Authority(tmp_path / "other")
    foreign = other.server()
    # It shows our CA's certificate, which everybody can have, behind one that this did not sign.
    pretends = chain(
        tmp_path / "a", tmp_path / "other/leaf.pem", ours.file, tmp_path / "other/leaf.key"
    )
    trusts = [
        {"token": token_for(ours.pin)},
        {"token": token_for(ours.pin), "ca_file": str(ours.file)},
    ]
    for context in (foreign, pretends):
        for trust in trusts:
            with Mock(lambda m: DONE, context) as server:
                with pytest.raises(taskraft.NotTrusted, match="no master of"):
                    masters(server, **trust).get("/")
                assert not server.requests and not server.checks


def test_ca_of_another_cluster(ours: Authority, tmp_path: Path) -> None:
    other = Authority(tmp_path / "other")
    with pytest.raises(taskraft.NotTrusted, match="another cluster"):
        Masters(taskraft.Settings(("a:1",), token=token_for(ours.pin), ca_file=str(other.file)))


def test_two_cluster_keys(ours: Authority, tmp_path: Path) -> None:
    """While a cluster changes its key, `taskraft key ca` prints both CAs."""
    other = Authority(tmp_path / "other")
    both = tmp_path / "both.pem"
    both.write_text(other.file.read_text() + ours.file.read_text())
    for trust in ({}, {"token": token_for(ours.pin)}):
        with Mock(lambda m: DONE, ours.server()) as server:
            assert masters(server, ca_file=str(both), **trust).get("/") == DONE[1]


@pytest.mark.parametrize("given", ["company", "both", "both and a token"])
def test_other_cas_get_ordinary_tls(ours: Authority, tmp_path: Path, given: str) -> None:
    company, file = Authority(tmp_path / "company", company=True), tmp_path / "ca.pem"
    file.write_text(company.file.read_text() + ("" if given == "company" else ours.file.read_text()))
    token = token_for(ours.pin) if "token" in given else JWT

    def reaches(context: ssl.SSLContext, host: str = "localhost") -> bool:
        with Mock(lambda m: DONE, context) as server, contextlib.suppress(taskraft.NotTrusted):
            server.address = server.address.replace("127.0.0.1", host)
            masters(server, token=token, ca_file=str(file)).get("/")
        return bool(server.requests)

    routing = company.server("localhost")
    routing.sni_callback = lambda _, name, __: None if name == "localhost" else ssl.ALERT_DESCRIPTION_UNRECOGNIZED_NAME
    assert reaches(routing)
    assert reaches(company.server("localhost"))
    assert reaches(ours.server()) == (given != "company")
    assert not reaches(company.server("localhost"), "127.0.0.1")
    assert not reaches(company.server("wiki.example"))
    assert not reaches(company.server(pin_text(ours.pin) + ZONE))


def test_default_certificate_of_a_restarting_proxy_is_an_outage(tmp_path: Path) -> None:
    company = Authority(tmp_path / "company", company=True)
    proxy, default = company.server("localhost"), company.server("default.example")
    handshakes = []

    def choose_certificate(connection, *_):
        handshakes.append(connection)
        if len(handshakes) in (2, 3):
            connection.context = default

    proxy.sni_callback = choose_certificate
    with Mock(lambda m: None if len(m.requests) == 1 else DONE, proxy) as server:
        server.address = server.address.replace("127.0.0.1", "localhost")
        assert masters(server, token=JWT, ca_file=str(company.file)).get("/") == DONE[1]
    assert len(handshakes) >= 4
    assert len(server.requests) == 2


def test_token_stays_with_its_own_cluster_key(ours: Authority, tmp_path: Path) -> None:
    """Neither a second cluster in the CA file nor an open connection gets it."""
    other, both, file = Authority(tmp_path / "other"), tmp_path / "both.pem", tmp_path / "token"
    both.write_text(other.file.read_text() + ours.file.read_text())
    file.touch(0o600)
    file.write_text(token_for(other.pin))
    with Mock(lambda m: DONE, other.server()) as server:
        call = masters(server, token_file=str(file), ca_file=str(both))
        call.get("/")
        file.write_text(token_for(ours.pin))
        call._proof.look()
        with pytest.raises(taskraft.NotTrusted):
            call.get("/")
        assert len(server.requests) == 1


def test_servers_of_the_web_need_a_known_ca(ours: Authority) -> None:
    with Mock(lambda m: DONE, ours.server("127.0.0.1")) as server:
        with pytest.raises(taskraft.NotTrusted):
            masters(server, token="of-a-proxy").get("/")
        assert not server.requests and not server.checks


@pytest.fixture(scope="module")
def secure(tmp_path_factory: pytest.TempPathFactory):
    """A real master with a cluster key, and the files of who calls it."""
    directory = tmp_path_factory.mktemp("secure")
    key = directory / "cluster.key"

    def run(*arguments: str) -> bytes:
        env = {**os.environ, "TASKRAFT_CLUSTER_KEY_FILE": str(key)}
        command = [os.environ["TASKRAFT_BINARY"], *arguments]
        return subprocess.run(command, env=env, check=True, capture_output=True).stdout

    run("key", "new", str(key))
    (directory / "ca.pem").write_bytes(run("key", "ca"))
    run("key", "cert", str(directory / "cert.pem"), "--for", "24h")
    trust = taskraft.Settings(
        (f"127.0.0.1:{SECURE + 2}",),
        ca_file=str(directory / "ca.pem"),
        cert_file=str(directory / "cert.pem"),
    )
    with Master(port=SECURE, cluster_key_file=str(key), settings=trust) as master:
        create = ["token", "create", "builder", "--may", "work:tls", "--may", "submit:tls"]
        out = str(directory / "builder.token")
        run(*create, "--out", out, "--masters", f"127.0.0.1:{SECURE}")
        run("token", "create", "approver", "--may", "signal", "--out", str(directory / "approver.token"), "--masters", f"127.0.0.1:{SECURE}")
        run("key", "sealing", str(directory / "sealing.json"))
        yield master, directory


def test_master_with_a_cluster_key(secure: tuple[Master, Path]) -> None:
    master, directory = secure
    assert master.client.submit_sync(taskraft.call("a")).id > 0
    pin = pin_of_ca(ssl.PEM_cert_to_DER_cert((directory / "ca.pem").read_text()))
    stranger = Masters(taskraft.Settings((master.http,), token=token_for(pin)))
    with pytest.raises(taskraft.Refused) as refused:
        stranger.get("/v1/queues")
    assert refused.value.status == 401


def test_a_token_that_cannot_read_a_task_sends_it_no_plain_signal(secure: tuple[Master, Path]) -> None:
    master, directory = secure
    keys = sealed.keys(str(directory / "sealing.json"))
    approval = taskraft.task(kind="secret_approval", queue="nobody", keys=keys)(lambda: None)
    task = master.client.submit_sync(approval.call())
    approver = taskraft.Client(taskraft.Settings((master.http,), token_file=str(directory / "approver.token")))
    with pytest.raises(taskraft.Refused, match="may be encrypted"):
        approver.signal_sync(task.id, "approve", "hush")
    approver.task(task.id, approval).signal_sync("approve", "hush")
    assert [step["content_type"] for step in task.record_sync()["steps"]] == [sealed.CONTENT_TYPE]


@taskraft.task(queue="tls")
async def over_tls(n: int) -> int:
    return n + 1


@taskraft.task(queue="tls")
async def large_over_tls(text: str, child: bool = False) -> str:
    text = await taskraft.step("grow", lambda: text + "+")
    return text if child else await large_over_tls.step("child", text, child=True)


def test_large_values_with_a_token(secure: tuple[Master, Path]) -> None:
    master, directory = secure
    client = taskraft.Client(taskraft.Settings((master.http,), token_file=str(directory / "builder.token")))
    for size in (1 << 20, 5_000_000):  # without and with a request before the upload
        with pytest.raises(taskraft.Refused, match="not to other"):
            client.batch_sync([taskraft.call("a", "x" * (size - 2), queue="other")])
    worker = taskraft.Worker(large_over_tls, client=client, max_kept=0)
    worker.start()
    try:
        assert client.submit_sync(large_over_tls.call("x" * 2_000_000)).result_sync(60)[1_999_999:] == "x++"
    finally:
        worker.stop()


@pytest.mark.parametrize("by", ["certificate", "token"])
def test_worker_over_tls(secure: tuple[Master, Path], by: str) -> None:
    master, directory = secure
    client = master.client
    if by == "token":
        token_file = str(directory / "builder.token")
        client = taskraft.Client(taskraft.Settings((master.http,), token_file=token_file))
        with pytest.raises(taskraft.Refused, match="builder may submit to tls, not to other"):
            client.submit_sync(taskraft.call("a", queue="other"))
    worker = taskraft.Worker(over_tls, slots=2, client=client)
    worker.start()
    tasks = client.submit_many_sync([over_tls.call(n) for n in range(20)])
    assert sum(t.result_sync(timeout=30) for t in tasks) == 210
    worker.stop()


def test_asyncio_over_tls(secure: tuple[Master, Path]) -> None:
    """A task that the token may not watch closes the stream, and fails no other wait."""
    master, directory = secure
    client = taskraft.Client(taskraft.Settings((master.http,), token_file=str(directory / "builder.token")))
    foreign = client.task(master.client.submit_sync(taskraft.call("a", queue="other")).id)

    async def main() -> None:
        tasks = await asyncio.gather(*(client.submit(taskraft.call("over_tls", {"n": n, "pad": "x" * 50_000}, queue="tls")) for n in range(100)))
        results = asyncio.gather(*(t.result(timeout=60) for t in tasks))
        with pytest.raises(taskraft.Refused) as refused:
            await foreign.result(timeout=60)
        assert refused.value.status in (403, 404)
        async with taskraft.Worker(over_tls, slots=50, client=client) as worker:
            assert sum(await results) == 5050
            assert (await master.client.worker(worker.id)).mode == "stream"

    asyncio.run(main())


def test_callers_of_a_cluster_are_no_masters(secure: tuple[Master, Path], tmp_path: Path) -> None:
    """Who was given a certificate to call masters cannot stand between them and others."""
    _, directory = secure
    guest = chain(tmp_path / "chain", directory / "cert.pem", directory / "ca.pem")
    with Mock(lambda m: DONE, guest) as server:
        with pytest.raises(taskraft.NotTrusted):
            masters(server, ca_file=str(directory / "ca.pem")).get("/")
        assert not server.requests and not server.checks


@pytest.mark.parametrize("with_file", [False, True])
def test_ssl_is_patched_later(ours: Authority, with_file: bool, monkeypatch) -> None:
    """gevent replaces ssl.SSLContext after gunicorn --preload has loaded the application."""
    wrapped = []

    class Patched:
        def __init__(self, protocol):
            with monkeypatch.context() as original:  # the setters of the real class look it up
                original.setattr(ssl, "SSLContext", real)
                vars(self)["context"] = real(protocol)

        def __getattr__(self, name):
            wrapped.append(name)
            return getattr(self.context, name)

        def __setattr__(self, name, value):
            with monkeypatch.context() as original:
                original.setattr(ssl, "SSLContext", real)
                setattr(self.context, name, value)

    real, files = ssl.SSLContext, {"ca_file": str(ours.file)} if with_file else {}
    with Mock(lambda m: DONE, ours.server()) as server:
        call = masters(server, token=token_for(ours.pin), **files)
        call.get("/")
        call.close()
        monkeypatch.setattr(ssl, "SSLContext", Patched)
        assert call.get("/") == DONE[1] and "wrap_socket" in wrapped


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_previous_jwt_bridges_a_new_key(ours: Authority, tmp_path: Path, encoding) -> None:
    file, ca, valid = tmp_path / "token", tmp_path / "ca.pem", {f"Bearer {JWT}"}
    file.write_text(JWT)
    ca.write_text(Path(ours.file).read_text(), encoding=encoding, newline="\r\n")

    def answer(server):
        return DONE if server.requests[-1][2]["Authorization"] in valid else EXPIRED

    with Mock(answer, ours.server()) as server:
        call = masters(server, token_file=str(file), ca_file=str(ca))
        call.get("/")
        file.write_text(JWT + "new")
        call._proof.look()
        assert call.get("/") == DONE[1] and len(server.requests) == 3
        valid.clear()
        with pytest.raises(taskraft.Refused, match="TOKEN_EXPIRED"):
            block(call.read("/", patience=0.1))
