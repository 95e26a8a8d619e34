#!/usr/bin/env bash
# check-frameworks.sh [ARGUMENT...]: tests the Python SDK with Django and FastAPI under real servers.
# ARGUMENTs go to pytest.
#
# It needs bin/taskraft and bin/taskraft-outbox.
set -euo pipefail
cd "$(dirname "$0")"
../../scripts/install-tools.sh frameworks
# shellcheck source=scripts/ports.sh
source ../../scripts/ports.sh
exec ../../scripts/pytest.sh frameworks tests/frameworks "$@"
