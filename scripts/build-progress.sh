#!/usr/bin/env bash
# build-progress.sh COMMAND...: runs go build -v, and turns its list of packages into one line every ten seconds.
set -euo pipefail
"$@" 2>&1 | {
	count=0 next=2
	while IFS= read -r line; do
		if [[ -z $line || $line == *[[:space:]]* ]]; then # a download or an error
			echo "$line"
			continue
		fi
		count=$((count + 1))
		((SECONDS >= next)) || continue
		((next > 2)) || echo "build: compiling taskraft; the first build has about 750 packages, and later ones reuse them"
		echo "build: package $count, $line"
		next=$((SECONDS + 10))
	done
} >&2
