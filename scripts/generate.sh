#!/usr/bin/env bash
# generate.sh [DIR]: regenerates, in place or under DIR, every .pb.go from its
# .proto, the HTTP API (server/web/gateway, server/web/api/openapi.json) from server/web/routes.yaml, and what
# devtools/gen derives: the fast codecs, the SDKs' option types and two reference pages. It also packs the time
# zone database of internal/clock/zones.
set -euo pipefail
cd "$(dirname "$0")/.."
out=${1:-.}
export PATH="$PWD/.tools:$PATH"
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
mkdir -p "$out/fsm/fsmpb" "$out/rpc/taskraftv1" "$out/server/web/gateway" "$out/server/web/api"
protoc -I fsm/fsmpb --go_out="$out/fsm/fsmpb" --go_opt=paths=source_relative log.proto snapshot.proto

api=()
for name in task worker queue cluster batch dead schedule event token blob; do
	api+=("taskraft/v1/$name.proto")
done
module=module=github.com/taskraft/taskraft
protoc -I proto --go_out="$out" --go_opt=$module --go-grpc_out="$out" --go-grpc_opt=$module \
	"${api[@]}" taskraft/v1/executor.proto

# The gateway is a package of its own: an SDK that imports the API's messages links
# no HTTP server.
routes=grpc_api_configuration=server/web/routes.yaml
protoc -I proto --grpc-gateway_out="$scratch" --grpc-gateway_opt=paths=source_relative,standalone=true,$routes "${api[@]}"
rm -f "$out"/server/web/gateway/*.pb.gw.go
for file in "$scratch"/taskraft/v1/*.pb.gw.go; do
	sed -E 's/^([pP]ackage) taskraftv1/\1 gateway/' "$file" >"$out/server/web/gateway/${file##*/}"
done
protoc -I proto --openapiv2_out="$out/server/web/api" \
	--openapiv2_opt=allow_merge=true,merge_file_name=openapi,json_names_for_fields=false,simple_operation_ids=true,openapi_naming_strategy=simple,disable_default_errors=true,$routes "${api[@]}"
mv "$out/server/web/api/openapi.swagger.json" "$out/server/web/api/openapi.json"

# After the API, because the coverage table reads the gRPC stubs.
go build -o "$scratch/protoc-gen-taskraft" ./devtools/gen
protoc -I fsm/fsmpb -I proto --plugin="$scratch/protoc-gen-taskraft" --taskraft_out="$out" log.proto "${api[@]}"

mkdir -p "$out/internal/clock/zones"
.tools/tzdata/bin/python -B scripts/pack-tzdata.py "$out/internal/clock/zones/tzdata.zip"

# Last, because it is built from the generated code.
go run ./cmd/taskraft/internal/reference "$out"
