#!/usr/bin/env bash
# pytest.sh VENV [ARGUMENT...]: runs the pytest of .tools/VENV in the current directory, and saves the results
# for the summary. ONLY='FILE TEST' replaces the ARGUMENTs by one test, and the tests of left-out.sh
# do not run. Both name a file by its path from the repository's root.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
venv=$1
shift
[[ -z ${ONLY:-} ]] || set -- "$root/${ONLY/ /::}"
mapfile -t slow < <("$root/scripts/left-out.sh" | awk '$1 ~ /^[^#]*\.py$/ { print "--deselect=" $1 (NF > 1 ? "::" $2 : "") }')

# With -v, the last line of a run that hangs names its test.
exec "$root/scripts/suite.sh" "$venv" "$root/.tools/$venv/bin/python" -B -m pytest -v -rs -p no:cacheprovider --rootdir "$root" \
	${STAGE_RESULTS:+"--junitxml=$STAGE_RESULTS/$venv.xml"} "${slow[@]}" "$@"
