#!/usr/bin/env bash
# check-oldest.sh [ARGUMENT...]: runs the tests of the Python SDK's transport with the oldest httptools and
# websockets that the SDK accepts (tools/oldest/requirements.txt). ARGUMENTs go to pytest.
#
# It needs bin/taskraft, and on its first run a C compiler.
set -euo pipefail
cd "$(dirname "$0")/../.."
scripts/install-tools.sh python
# shellcheck source=scripts/tool-cache.sh
source scripts/tool-cache.sh

install_oldest() {
	.tools/venv/bin/python -m venv "$2"
	PIP_ROOT_USER_ACTION=ignore "$2/bin/python" -m pip install --quiet --disable-pip-version-check -r tools/oldest/requirements.txt
}
pins=$(readlink .tools/venv && cat tools/oldest/requirements.txt)
use oldest "$pins" || with_cache_locked provide oldest "$pins" install_oldest

# shellcheck source=scripts/ports.sh
source scripts/ports.sh
cd sdk/python
exec ../../scripts/pytest.sh oldest tests/test_{wire,masters,proxy_answers,asyncio,session,progress}.py "$@"
