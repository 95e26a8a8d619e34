"""When the answer of a proxy ends a call. e2e/workflows/proxy_faults_test.go has the outages that end none."""

import pytest

import taskraft
from mocks import Mock
from taskraft._transport import failover
from taskraft._transport.masters import Masters

PAGE = {"message": "of the proxy"}


@pytest.fixture(autouse=True)
def _short_grace(monkeypatch):
    monkeypatch.setattr(failover, "BLOCKED_AFTER", 0.2)


class Proxy(Mock):
    """Answers with its statuses in turn, and with the last one from then on. 0 is a master's answer."""

    def __init__(self, statuses, *, passes_probes):
        self.statuses = list(statuses)
        super().__init__(lambda _: None)
        self.passes_probes = passes_probes

    def answer(self, request):
        status = self.statuses.pop(0) if len(self.statuses) > 1 else self.statuses[0]
        return (status, PAGE) if status else (200, {"id": "1"})

    def masters(self, patience):
        masters = Masters(taskraft.Settings([self.address]), patience)
        masters.version_check.has_passed = self.status is not None  # so that the statuses are the first answers
        return masters


@pytest.mark.parametrize("status", [302, 401, 404, 501])
def test_a_wrong_address_fails_before_the_patience_ends(status):
    with Proxy([status], passes_probes=False) as proxy, pytest.raises(taskraft.Refused, match="is no master") as raised:
        proxy.status = None
        proxy.masters(3600).change("POST", "/v1/tasks", {})
    assert (raised.value.status, raised.value.reason) == (status, "")


def test_a_blocked_request_fails_before_the_patience_ends():
    with Proxy([0, 403], passes_probes=True) as proxy:
        masters = proxy.masters(3600)
        masters.get("/v1/tasks/1")
        with pytest.raises(taskraft.Refused, match="HTTP status 403"):
            masters.change("POST", "/v1/tasks/1:cancel", {})


@pytest.mark.parametrize(
    ("statuses", "passes_probes"), [([0, 404], False), ([0, 409], False), ([0, 520, 403], True), ([520, 404], False), ([500], False)]
)
def test_an_outage_is_no_rejection(statuses, passes_probes):
    with Proxy(statuses, passes_probes=passes_probes) as proxy:
        masters = proxy.masters(0.6)
        if statuses[0] == 0:
            masters.get("/v1/tasks/1")
        with pytest.raises(taskraft.NoMaster) as raised:
            masters.change("POST", "/v1/tasks", {})
    assert raised.value.maybe


def test_a_request_that_is_too_large_is_sent_once():
    with Proxy([413], passes_probes=True) as proxy, pytest.raises(taskraft.Refused, match="size limit"):
        proxy.masters(3600).change("POST", "/v1/tasks", {})
    assert len(proxy.requests) == 1


def test_a_long_poll_is_retried_without_waiting():
    with Proxy([504, 0], passes_probes=True) as proxy:
        taskraft._core.sync_bridge.block(proxy.masters(60).poll(lambda wait: f"/v1/tasks/1:wait?timeout={wait}", 10))
    assert [request[1].partition("=")[2] for request in proxy.requests] == ["10.000s", "0.001s"]
