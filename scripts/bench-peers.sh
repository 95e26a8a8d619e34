#!/usr/bin/env bash
# bench-peers.sh [FLAGS]: builds bench/ and runs it: Taskraft and its peers on
# the same work. `scripts/bench-peers.sh -help` lists the flags.
#
# Peers that come from Debian or conda-forge are first put into .tools if they are missing; INSTALL=no
# prevents that. The benchmark starts its own processes. A peer that is missing is skipped.
# With -sdk, the peers of those comparisons are installed into .tools, and are required.
set -euo pipefail
cd "$(dirname "$0")/.."
export PATH=$PWD/.tools/bin:$PATH
if [[ " $* " =~ \ --?sdk[\ =]([a-z,]+) ]]; then
	sdks=${BASH_REMATCH[1]}
	[[ $sdks != *python* ]] || scripts/install-tools.sh celery
	[[ $sdks != *typescript* ]] || { scripts/install-tools.sh bullmq && node sdk/typescript/build.mjs; }
	[[ $sdks != *workflows* ]] || { scripts/install-tools.sh workflows && node sdk/typescript/build.mjs; }
else
	scripts/install-tools.sh peers || echo "bench-peers: peers that are missing will be skipped" >&2
fi

go -C bench build -o ../bin/bench-peers .
exec bin/bench-peers "$@"
