"""The Python worker of make bench-collector."""

import os

from psycopg_pool import AsyncConnectionPool

import taskraft

pool = AsyncConnectionPool(os.environ["DATABASE_URL"], min_size=1, max_size=8, open=False, kwargs={"autocommit": True})


@taskraft.on_worker_start
async def connect(worker: taskraft.Worker) -> None:
    await pool.open(wait=True)


@taskraft.task(kind="single", queue="rows")
async def single(id: int, name: str) -> None:
    async with pool.connection() as connection:
        await connection.execute("INSERT INTO events VALUES (%s, %s)", (id, name))


async def insert_events(events: list[tuple[int, str]]) -> None:
    columns = [list(column) for column in zip(*events, strict=True)]
    async with pool.connection() as connection:
        await connection.execute("INSERT INTO events SELECT * FROM unnest(%b::bigint[], %b::text[])", columns)


insert = taskraft.Collector(insert_events)


@taskraft.task(kind="collected", queue="rows")
async def collected(id: int, name: str) -> None:
    await insert((id, name))


if __name__ == "__main__":
    taskraft.Worker(single, collected, slots=200).run()
