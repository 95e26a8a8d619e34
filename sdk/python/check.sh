#!/usr/bin/env bash
# check.sh [ARGUMENT...]: runs the Python SDK's tests, with the conformance cases. ARGUMENTs go to
# pytest: -m 'not conformance' leaves out the slow cases. make lint checks the types.
#
# It needs bin/taskraft.
set -euo pipefail
cd "$(dirname "$0")"
../../scripts/install-tools.sh python
# shellcheck source=scripts/ports.sh
source ../../scripts/ports.sh
# The tests start many interpreters with -B. Without cached bytecode, each would compile the SDK again.
# Python warns if the path of a virtual environment has "..".
"${PWD%/sdk/python}/.tools/venv/bin/python" -m compileall -qq taskraft || true # pytest reports a syntax error
exec ../../scripts/pytest.sh venv "$@"
