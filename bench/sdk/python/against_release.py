"""Compares the CPU time that the Python SDK needs for a task with that of a release, by turns.

    make test-build && scripts/install-tools.sh python
    .tools/venv/bin/python bench/sdk/python/against_release.py [--release COMMIT] [--rounds N] [--tasks N]

Both SDKs run today's sdk/python/bench.py against one master, alternately, so that other load on
the machine affects them alike. The last column is the median of the rounds' ratios: the share of
the release's throughput that the SDK has on one core.
"""

import argparse
import os
import re
import statistics
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
SDK = ROOT / "sdk" / "python"
MEASUREMENT = re.compile(r"(?m)^(.+): \d+ tasks/s, (\d+) µs of CPU time each$")


def released(*arguments: str) -> str:
    """Returns the last line that scripts/released.sh prints."""
    return subprocess.check_output([ROOT / "scripts" / "released.sh", *arguments], text=True).splitlines()[-1]


def measure(sdk: Path, address: str, tasks: int) -> dict[str, int]:
    """Returns the microseconds of CPU time for a task, by the name of the measurement."""
    command = [sys.executable, "-P", str(SDK / "bench.py"), f"--tasks={tasks}", "--idle=0.01"]
    env = os.environ | {"PYTHONPATH": str(sdk), "TASKRAFT_HTTP": address}
    output = subprocess.check_output(command, env=env, text=True)
    return {name: int(microseconds) for name, microseconds in MEASUREMENT.findall(output)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--release", help="a commit (default: the newest release)")
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--tasks", type=int, default=16_000)
    args = parser.parse_args()
    release = Path(released("--tree", args.release or released("--list"))) / "sdk" / "python"

    sys.path.insert(0, str(SDK))
    from taskraft.testing import Master

    os.environ.setdefault("TASKRAFT_BINARY", str(ROOT / "bin" / "taskraft"))
    results: dict[Path, list[dict[str, int]]] = {release: [], SDK: []}
    with Master() as master:
        for number in range(args.rounds):
            for sdk in (release, SDK) if number % 2 else (SDK, release):
                results[sdk].append(measure(sdk, master.http, args.tasks))

    print(f"{'µs of CPU time for a task':44}{'release':>8}{'now':>8}{'throughput':>12}")
    for name in results[SDK][0]:
        before = [result[name] for result in results[release]]
        now = [result[name] for result in results[SDK]]
        share = statistics.median(old / new for old, new in zip(before, now, strict=True))
        print(f"{name:44}{statistics.median(before):8.0f}{statistics.median(now):8.0f}{share:12.0%}")


if __name__ == "__main__":
    main()
