#!/usr/bin/env bash
# compat.sh proto|go|python|typescript|names: compares a public API with that of the newest release,
# and fails on a change that would break a program written against it,
# unless scripts/api-breaks.txt lists that change.
# It needs the tools of scripts/install-tools.sh lint.
set -euo pipefail
cd "$(dirname "$0")/.."
export PATH=$PWD/.tools:$PWD/.tools/bin:$PWD/.tools/linters/node_modules/.bin:$PATH
api=${1:?give proto, go, python, typescript or names}
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# Each function compares the working tree with the released tree in the directory $1.

# The API must keep its names, because code is generated from it and JSON uses them. The log and
# the snapshots only have to keep their encoding.
proto() {
	local entry dir released config status=0
	for entry in proto:PACKAGE fsm/fsmpb:WIRE; do
		dir=${entry%:*}
		released=$1/$dir
		config="{\"version\": \"v2\", \"breaking\": {\"use\": [\"${entry#*:}\"]}}"
		buf build "$released" -o "$scratch/released.binpb" || return
		(cd "$dir" && buf breaking --against "$scratch/released.binpb" --config "$config") || status=1
	done
	return "$status"
}

# A new RPC adds a method to the generated client and server interfaces. gRPC treats that as
# compatible: servers embed the Unimplemented type, and clients come from the constructor.
go() {
	local public='client(/taskjson)?|worker(/[a-z/]+)?|task|tasktest|sealed|outbox|rpc/taskraftv1|rpc/reason'
	local module=github.com/taskraft/taskraft
	[[ -e $scratch/current ]] || apidiff -m -w "$scratch/current" "$module" || return
	if [[ ! $1/apidiff.data -nt .tools/apidiff ]]; then # a release does not change
		(cd "$1" && apidiff -m -w "$scratch/released" "$module" && mv "$scratch/released" apidiff.data) || return
	fi
	apidiff -m -incompatible "$1/apidiff.data" "$scratch/current" >"$scratch/changes" 2>&1 || {
		cat "$scratch/changes"
		return 1
	}
	! grep -E "^- (\./($public)\.|package $module/($public):)" "$scratch/changes" |
		grep -vE '^- \./rpc/taskraftv1\.\w+(Client|Server)\.\w+: added$'
}

python() { [[ ! -d $1/sdk/python ]] || .tools/venv/bin/python -B tools/lint/compat.py "$1/sdk/python" sdk/python; }

typescript() { [[ ! -d $1/sdk/typescript ]] || node tools/lint/compat.mjs "$1/sdk/typescript" sdk/typescript; }

# Routes, commands with their flags, settings, environment variables, metrics, and reasons with their codes.
# The reference pages are generated from the code.
names() {
	local gone
	gone=$(comm -23 <(names_in "$1" | sort -u) <(names_in . | sort -u))
	[[ -z $gone ]] || {
		echo "${gone//$'\n'/: removed or changed$'\n'}: removed or changed"
		return 1
	}
}

names_in() {
	local pages=$1/docs/reference routes=$1/server/web/routes.yaml
	awk '/selector:/ { rpc = $NF } /^[ -]*(get|post|put|patch|delete|body|response_body):/ { print rpc, $(NF - 1), $NF }' "$routes"
	awk -F ' [|] ' '
		/^.Common flags/ { sub(/the connection flags/, "`--masters` `--cluster-key-file` `--token-file` `--ca-file` `--call-timeout` `--clusters` `--cluster`") }
		/^#+ taskraft/ { sub(/^#+ /, ""); print command = $0 }
		/^([|] `-|.Common flags|.Aliases)/ { for (s = $1; match(s, /`--?[a-zA-Z0-9-]+/); s = substr(s, RSTART + RLENGTH)) print command, substr(s, RSTART + 1, RLENGTH - 1) }
	' "$pages/cli.md"
	grep -ohE 'TASKRAFT_[A-Z0-9_]+|^[|] .[a-z0-9_.]+. [|]' "$pages/configuration.md"
	awk -F ' [|] ' '/^[|] `/ { print $1, $2, $3 }' "$pages/metrics.md"
	awk -F ' [|] ' '/^[|] `[A-Z]/ && NF >= 5 { print $1, $2, $3, $4 }' "$pages/errors.md"
}

# Prints the lines of a check's report, in the file $1, that are not intended breaks. Fails if there are none.
unintended() { grep -vFf <(sed -n "s/^$api: //p" scripts/api-breaks.txt) "$1"; }

[[ $api =~ ^(proto|go|python|typescript|names)$ ]] || {
	echo "compat: there is no API $api: give proto, go, python, typescript or names" >&2
	exit 2
}
status=0
for commit in $(scripts/released.sh --previous); do
	tree=$(scripts/released.sh --tree "$commit")
	"$api" "$tree" >"$scratch/report" && continue
	# A check that fails without a report has not run.
	if [[ ! -s $scratch/report ]] || unintended "$scratch/report"; then
		echo "compat: the $api API is not compatible with release $commit" >&2
		status=1
	fi
done
exit "$status"
