#!/usr/bin/env bash
# check.sh [ARGUMENT...]: compares a master with its OpenAPI document. ARGUMENTs go to pytest.
# It needs bin/taskraft, and the tools of scripts/install-tools.sh openapi.
set -euo pipefail
cd "$(dirname "$0")"
export HYPOTHESIS_STORAGE_DIRECTORY=$PWD/../../../.data/hypothesis
exec ../../../scripts/pytest.sh openapi --tb=short "$@"
