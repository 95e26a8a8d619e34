#!/usr/bin/env bash
# optional-sdk.sh python|typescript: installs the test libraries of an SDK into the user's cache. If its interpreter is
# missing or that fails, it notes that make test leaves the suite out, and fails.
set -euo pipefail
cd "$(dirname "$0")/.."
sdk=$1

leave_out() {
	scripts/not-run.sh "sdk-$sdk ($1)" "make sdk-$sdk"
	exit 1
}

case $sdk in
python) "${PYTHON:-python3}" -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 15))' 2>/dev/null || leave_out "needs Python 3.15 with venv" ;;
typescript) { node -e 'process.exit(+(parseInt(process.versions.node) < 26))' && npm --version; } &>/dev/null || leave_out "needs Node.js 26 and npm" ;;
esac
scripts/install-tools.sh "$sdk" >&2 || leave_out "its tools could not be installed"
