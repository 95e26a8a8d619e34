"""What a worker asks for while handlers go on that the masters count no more."""

from taskraft._worker.attempt import Attempt
from taskraft._worker.report import released
from taskraft._worker.table import Slots, Table


def attempts(*fences: int, **more: object) -> list[Attempt]:
    return [Attempt({"task": str(n), "fence": str(n), **more}) for n in fences]


def test_slots_that_are_not_given_back() -> None:
    table = Table(Slots(2))
    first, second = table.take(attempts(1, 2))
    assert table.room() == (2, ["1", "2"])  # the masters know that both are taken
    first.stop("timed_out")
    assert table.room()[0] == 0 and not table.wait_free(0)
    new = table.take(attempts(3) + attempts(4, broadcast="4") + attempts(5))
    excess = table.excess(new)
    assert [a.fence for a in excess] == [3, 5]
    for attempt in (*excess, second):
        table.finish(attempt, released(attempt))
    assert table.wait_free(0) and table.room()[0] == 1
    assert table.excess(table.take(attempts(6))) == []
