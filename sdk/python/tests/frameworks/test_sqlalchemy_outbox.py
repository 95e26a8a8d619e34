"""The transactional outbox with SQLAlchemy's sessions and connections."""

import asyncio
import contextlib
import json

import pytest
import sqlalchemy
from places import MOCKS
from services import Postgres
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

import taskraft
from taskraft.sqlalchemy import create_outbox, submit_to_outbox

ran = []


@taskraft.task(queue="sqlalchemy-outbox")
def note(name: str) -> None:
    ran.append(name)


def submit_in_every_way(engine, is_committed):
    """Commits the calls a to d, and rolls the others back. is_committed tells whether a call has taken effect."""
    with orm.Session(engine) as session:
        submit_to_outbox(session, note.using(labels={"name": "rolled-back"}).call("rolled-back"))
        session.rollback()
        submit_to_outbox(session, note.using(labels={"name": "a"}).call("a"))
        with session.begin_nested():
            submit_to_outbox(session, note.using(labels={"name": "b"}).call("b"))
        with contextlib.suppress(LookupError), session.begin_nested():
            submit_to_outbox(session, note.using(labels={"name": "savepoint"}).call("savepoint"))
            raise LookupError
        assert not is_committed("a") and not is_committed("b")
        session.commit()
        submit_to_outbox(session, note.using(labels={"name": "closed"}).call("closed"))
    scoped = orm.scoped_session(orm.sessionmaker(engine))
    submit_to_outbox(scoped, note.using(labels={"name": "c"}).call("c"))
    scoped.commit()
    scoped.remove()
    with engine.connect() as connection:
        submit_to_outbox(connection, note.using(labels={"name": "rolled-back"}).call("rolled-back"))
        connection.rollback()
        submit_to_outbox(connection, note.using(labels={"name": "d"}).call("d"))
        connection.commit()


async def submit_asynchronously(url):
    engine = create_async_engine(url)
    async with AsyncSession(engine) as session, session.begin():
        await submit_to_outbox(session, note.using(labels={"name": "e"}).call("e"))
    await engine.dispose()


def names_in_outbox(engine):
    with engine.connect() as connection:
        rows = connection.exec_driver_sql("SELECT CAST(task AS text) FROM taskraft_outbox ORDER BY seq")
        return [json.loads(task)["labels"]["name"] for (task,) in rows]


@pytest.fixture(scope="module")
def postgres_url():
    with Postgres(MOCKS) as postgres:
        yield postgres.url.replace("postgres:", "postgresql+psycopg:")


@pytest.fixture(params=["sqlite", "postgresql"])
def engine(request, postgres_url, tmp_path):
    engine = sqlalchemy.create_engine(postgres_url if request.param == "postgresql" else f"sqlite:///{tmp_path}/db")
    with engine.begin() as connection:
        create_outbox(connection)
        connection.exec_driver_sql("DELETE FROM taskraft_outbox")
    yield engine
    engine.dispose()


def test_only_committed_calls_are_rows(engine):
    submit_in_every_way(engine, lambda name: name in names_in_outbox(engine))
    assert names_in_outbox(engine) == list("abcd")
    if engine.name == "postgresql":
        asyncio.run(submit_asynchronously(engine.url))
        assert names_in_outbox(engine) == list("abcde")
    with orm.Session(engine) as session, pytest.raises(ValueError, match="after_items"):
        submit_to_outbox(session, note.using(after_items=[0]).call("x"))


def test_inline_mode_runs_only_committed_calls(engine, taskraft_inline):
    ran.clear()
    submit_in_every_way(engine, ran.__contains__)
    assert (ran, names_in_outbox(engine)) == (list("abcd"), [])
    if engine.name == "postgresql":
        asyncio.run(submit_asynchronously(engine.url))
        assert ran == list("abcde")
