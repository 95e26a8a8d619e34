#!/usr/bin/env bash
# selected-tests.sh [NAME...]: prints the test files that check.sh runs for these arguments, each followed by the
# npm sets of scripts/install-tools.sh that it needs beyond the SDK's own.
set -euo pipefail
cd "$(dirname "$0")"
files=(tests/*.test.ts)
if [[ -n ${ONLY:-} ]]; then
	files=("${ONLY#sdk/typescript/}")
elif (($# > 0)); then
	files=("${@/#/tests/}")
	files=("${files[@]/%/.test.ts}")
fi
slow=$(../../scripts/left-out.sh)
for file in "${files[@]}"; do
	! grep -qxF "sdk/typescript/$file" <<<"$slow" || continue
	case $file in
	tests/frameworks.test.ts | tests/isolation.test.ts) echo "$file recipes runtimes" ;;
	tests/observe.test.ts | tests/recipes.test.ts) echo "$file recipes" ;;
	tests/runtimes.test.ts) echo "$file runtimes" ;;
	*) echo "$file" ;;
	esac
done
