"""Submits one task for each line of input: see script in sdks.go."""

import os
import sys

import taskraft

route = ""
for line in sys.stdin:
    if line != route:
        route = line
        client = taskraft.connect(
            *line.split()[1:],
            token=os.environ["TASKRAFT_TOKEN"],
            ca_file=os.environ.get("TASKRAFT_CA_FILE", ""),
            trust_proxy=os.environ.get("TASKRAFT_TRUST_PROXY", ""),
        )
    try:
        client.submit_sync(taskraft.call("nothing"))
        print("ok", flush=True)
    except taskraft.TaskraftError as e:
        print(repr(e), flush=True)
