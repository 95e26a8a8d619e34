package tidy

import (
	"slices"
	"strconv"
	"strings"
	"testing"
)

// layer lists the imports that are allowed in the non-test files of dir and the packages below it.
type layer struct {
	dir string
	// local lists the allowed packages of this module. An entry that ends in "/…" includes the
	// packages below it. Packages below the importing package are always allowed.
	local []string
	// external lists the allowed other modules by prefix. If it is nil, only confinedModules
	// restricts them.
	external []string
	// std lists the standard library's packages; nil allows all.
	std    []string
	reason string
}

const noServerReason = "a user's program that imports it must never link Raft or our servers"

// openTelemetry lists only the API packages of OpenTelemetry. A program that wants tracing imports
// the OpenTelemetry SDK itself.
var openTelemetry = []string{"go.opentelemetry.io/otel/attribute", "go.opentelemetry.io/otel/codes", "go.opentelemetry.io/otel/propagation", "go.opentelemetry.io/otel/trace"}

var grpcModules = []string{"google.golang.org/grpc", "google.golang.org/genproto/googleapis/rpc", "google.golang.org/protobuf"}

const tiersReason = "imports run cluster → upkeep → consensus → leader → store: pass a function in the Config instead"

// clusterBaseImports are the packages that every tier of cluster may import.
var clusterBaseImports = []string{"fsm", "fsm/fsmpb", "cluster/await", "cluster/chanmutex", "cluster/fault", "cluster/mutant", "internal/clock/…", "internal/notify", "internal/security/…"}

// consensusImports are the packages that every package of cluster/consensus may import.
var consensusImports = slices.Concat(clusterBaseImports, []string{"cluster/consensus/…", "cluster/store/…"})

// layers defines the direction of imports: cmd → server → rpc → cluster → fsm,
// with task above the two SDKs. For each package, the entry with the longest matching dir applies.
var layers = []layer{
	stateMachineLayer("fsm", "fsm/fsmpb", "fsm/traceback"),
	stateMachineLayer("fsm/internal"),
	stateMachineLayer("fsm/internal/packed", "fsm/fsmpb", "fsm/internal/base", "internal/codec/protofast"),
	stateMachineLayer("fsm/internal/tokens", "fsm/fsmpb", "fsm/internal/base", "fsm/rights", "fsm/wildcard"),
	stateMachineLayer("fsm/internal/record", "fsm/fsmpb", "fsm/internal/base", "fsm/internal/packed", "fsm/traceback", "internal/codec/protofast"),
	stateMachineLayer("fsm/internal/logcodec", "fsm/fsmpb", "fsm/internal/base", "fsm/internal/record", "fsm/rights", "internal/codec/slab", "internal/codec/protofast"),
	stateMachineLayer("fsm/internal/search", "fsm/fsmpb", "fsm/internal/index", "fsm/internal/record"),
	{dir: "fsm/feature", local: []string{}, external: []string{}, std: []string{}, reason: "every package may import it"},
	{dir: "fsm/traceback", local: []string{}, external: []string{}, std: []string{"cmp", "slices", "strings"}, reason: "the state machine groups errors with it"},
	{dir: "fsm/wildcard", local: []string{}, external: []string{}, std: []string{"cmp", "strings"}, reason: "the table of tokens matches subjects with it"},
	{dir: "fsm/fsmpb", external: []string{"google.golang.org/protobuf"}, reason: "log and snapshot messages stand alone"},
	{dir: "cluster", local: []string{"fsm", "fsm/fsmpb", "cluster/…", "internal/clock/aligned", "internal/notify", "internal/security/localuser", "internal/clock/sleep", "internal/security/trust"}, reason: "the cluster orders commands; it knows nothing of its users"},
	{dir: "cluster/upkeep", local: slices.Concat(clusterBaseImports, []string{"cluster/upkeep/…", "cluster/consensus/…", "cluster/leader", "cluster/store/…"}), reason: tiersReason},
	{dir: "cluster/upkeep/readiness", local: []string{"cluster/consensus/peers"}, external: []string{}, reason: "it judges the facts that it is given"},
	{dir: "cluster/consensus", local: consensusImports, reason: tiersReason + "; only apply, peers and replica import leader"},
	{dir: "cluster/consensus/apply", local: slices.Concat(consensusImports, []string{"cluster/leader"}), reason: tiersReason},
	{dir: "cluster/consensus/apply/kindstats", local: []string{"cluster/leader", "fsm", "fsm/fsmpb"}, external: []string{}, reason: "it counts the events that it is given, and knows nothing of Raft"},
	{dir: "cluster/consensus/peers", local: slices.Concat(consensusImports, []string{"cluster/leader"}), reason: tiersReason},
	{dir: "cluster/consensus/replica", local: slices.Concat(consensusImports, []string{"cluster/leader"}), reason: tiersReason},
	{dir: "cluster/store", local: slices.Concat(clusterBaseImports, []string{"cluster/store/…"}), reason: tiersReason},
	{dir: "cluster/store/archive", local: []string{"cluster/store/backfill", "cluster/chanmutex", "cluster/store/datadir", "cluster/store/segment", "fsm", "fsm/fsmpb", "internal/clock/aligned", "internal/clock/sleep"}, reason: "it knows nothing of Raft: the node gives it events and peers"},
	{dir: "rpc/internal/textsearch", local: []string{}, external: []string{}, reason: "it compares bytes"},
	{dir: "internal/command/commandresult", local: []string{"rpc/taskraftv1"}, external: []string{}, reason: "clients, workers and masters share it"},
	{dir: "cluster/store/output", local: []string{"cluster/store/backfill", "cluster/store/datadir", "cluster/store/segment", "internal/clock/aligned", "internal/clock/sleep"}, reason: "it knows nothing of Raft or of the table: the node gives it chunks and peers"},
	{dir: "cluster/cron", local: []string{"internal/clock/zones", "internal/input/quantity"}, reason: "a rule is about clocks and calendars alone"},
	{
		dir: "cluster/leader", local: []string{"cluster/cron", "cluster/mutant", "cluster/store/output", "fsm", "fsm/fsmpb", "fsm/rights", "internal/clock/aligned", "internal/clock/sleep", "internal/clock/suspended", "internal/notify"}, external: []string{"google.golang.org/protobuf"},
		reason: "what leads knows nothing of Raft: the node gives it a replicator",
	},
	{dir: "rpc", local: []string{"internal/clock/zones", "internal/calls/tunnel", "internal/codec/blobref", "cluster", "cluster/consensus/apply/kindstats", "cluster/store/archive", "rpc/internal/textsearch", "cluster/store/backup", "cluster/cron", "cluster/store/events", "cluster/leader", "cluster/store/output", "fsm", "fsm/fsmpb", "fsm/rights", "fsm/wildcard", "internal/calls/callpool", "internal/command/cmdpayload", "internal/command/commandresult", "internal/input/cmdline", "internal/codec/grpccodec", "internal/security/localuser", "internal/security/people", "internal/security/preauth", "internal/input/suggest", "internal/input/quantity", "internal/input/tasklimit", "internal/codec/slab", "internal/calls/tracing", "internal/notify", "internal/security/trust", "rpc/…"}, reason: "the edge validates, calls the cluster once and converts back"},
	{dir: "fsm/rights", local: []string{}, external: []string{}, reason: "SDKs read a token's rights without our servers"},
	{dir: "rpc/taskraftv1", external: grpcModules, reason: "the API's messages stand alone"},
	{dir: "rpc/reason", external: []string{}, reason: "SDKs and the command line import the reasons without our servers"},
	{dir: "rpc/inproc", external: grpcModules, reason: "a transport knows nothing of what it carries"},
	{
		dir: "server/web", local: []string{"internal/calls/tunnel", "internal/codec/blobref", "cluster", "cluster/leader", "internal/input/quantity", "fsm/rights", "internal/calls/callpool", "internal/input/taskinput", "internal/codec/jsoncodec", "internal/security/trust", "rpc/auth", "rpc/inproc", "rpc/taskraftv1", "rpc/reason", "server/sso", "server/web/…"},
		reason: "the HTTP side is the same API in another form: it decides nothing about tasks",
	},
	{
		dir: "server/faktory", local: []string{"cluster", "fsm", "fsm/fsmpb", "fsm/rights", "internal/calls/callpool", "internal/calls/httprecord", "internal/security/localuser", "internal/security/trust", "rpc/auth", "rpc/reason", "rpc/stateview", "rpc/taskraftv1"},
		reason: "it is the same API in another protocol: it decides nothing about tasks",
	},
	{dir: "server/sso", local: []string{"cluster/leader", "fsm", "fsm/fsmpb", "fsm/wildcard", "internal/security/people", "internal/security/trust", "rpc/auth", "rpc/reason"}, reason: "it proves who holds a token, and knows nothing of tasks"},
	{dir: "server/sso/ssotest", local: []string{}, reason: "a provider shares no code with its client"},
	{dir: "server/web/gateway", local: []string{"rpc/taskraftv1"}, reason: "generated routes know only the API's messages"},
	{dir: "server/web/problem", local: []string{"rpc/reason"}, reason: "a refusal is written from a status alone"},
	{dir: "server/web/debug", local: []string{"rpc/reason", "server/web/problem"}, external: []string{}, reason: "it describes the process, and never a task"},
	{dir: "server/web/metrics", local: []string{"cluster", "cluster/leader", "fsm"}, reason: "it reads counters of the node and of the table"},
	{
		dir: "server/web/dashboard", local: []string{"internal/codec/blobref", "internal/command/cmdpayload", "cluster", "cluster/cron", "cluster/store/erasure", "cluster/store/events", "cluster/leader", "fsm", "fsm/fsmpb", "fsm/rights", "fsm/traceback", "internal/clock/aligned", "internal/input/cmdline", "internal/explain/errortally", "internal/explain/effects", "internal/explain/healthcheck", "internal/calls/callpool", "internal/calls/httprecord", "internal/input/quantity", "internal/explain/kindtext", "internal/explain/scheduled", "internal/explain/stuck", "internal/explain/timeline", "internal/explain/timeouts", "internal/security/trust", "rpc/auth", "rpc/reason", "rpc/stateview", "rpc/taskraftv1", "server/sso", "server/web/timeseries", "server/web/problem"},
		reason: "pages read this master's table, and act through the API",
	},
	{dir: "server/web/dashboard/chart", local: []string{}, external: []string{}, reason: "a picture knows only its values"},
	{dir: "server/web/timeseries", local: []string{"cluster"}, external: []string{}, reason: "it keeps what it is given"},
	{dir: "server/web/health", local: []string{"cluster", "cluster/leader"}, external: []string{}, reason: "it looks at the node, not at tasks"},
	{
		dir: "client", local: []string{"internal/calls/connenv", "internal/calls/handlerinfo", "internal/calls/blobcall", "internal/codec/blobref", "internal/calls/clustermap", "internal/command/commandresult", "internal/calls/leaderconn", "internal/codec/slab", "internal/calls/tracing", "internal/security/trust", "rpc/taskraftv1", "rpc/reason"},
		external: slices.Concat(grpcModules, openTelemetry), reason: noServerReason,
	},
	{
		dir: "worker", local: []string{"internal/clock/sleep", "client", "internal/calls/connenv", "internal/calls/handlerinfo", "internal/input/retryafter", "internal/calls/blobcall", "internal/codec/blobref", "fsm/rights", "internal/calls/clustermap", "internal/command/commandresult", "internal/codec/grpccodec", "internal/calls/leaderconn", "internal/calls/tracing", "internal/security/trust", "rpc/taskraftv1", "rpc/reason", "worker"},
		external: slices.Concat(grpcModules, openTelemetry), reason: noServerReason,
	},
	{
		dir: "worker/command/internal/stub", local: []string{}, external: []string{"golang.org/x/sys/unix"},
		reason: "every import would be initialised before each sandboxed command",
	},
	{
		dir: "worker/command", local: []string{"internal/codec/blobref", "internal/command/cmdpayload", "internal/command/commandresult", "internal/command/stepport", "internal/calls/handlerinfo", "internal/calls/tracing", "worker", "worker/command/internal/stub"},
		external: slices.Concat(openTelemetry, []string{"github.com/elastic/go-seccomp-bpf", "golang.org/x/net/bpf", "golang.org/x/sys/unix"}),
		reason:   "it starts programs and asks the kernel to confine them",
	},
	{
		dir: "worker/post", local: []string{"internal/calls/handlerinfo", "internal/input/retryafter", "internal/codec/blobref", "internal/calls/tracing", "internal/security/trust", "worker"}, external: slices.Concat(openTelemetry, []string{"golang.org/x/net/http"}),
		reason: "it makes HTTP requests, and knows nothing of the masters",
	},
	{dir: "task", local: []string{"internal/calls/handlerinfo", "client", "worker", "rpc/taskraftv1"}, external: []string{"google.golang.org/protobuf"}, reason: noServerReason},
	{
		dir: "sealed", local: []string{"client", "internal/dirsync", "internal/input/textfile", "worker", "rpc/taskraftv1"}, external: []string{"github.com/tink-crypto/tink-go", "google.golang.org/protobuf"},
		reason: noServerReason,
	},
	{
		dir: "tasktest", external: []string{"google.golang.org/protobuf"},
		local: []string{
			"client", "cluster", "cluster/leader", "fsm", "server", "internal/clock/sleep", "internal/input/textfile", "internal/security/localuser", "internal/testing/testport",
			"rpc", "rpc/taskraftv1", "worker",
		},
		reason: "the test kit runs a real master in its user's tests, so it alone among the libraries links one",
	},
	{
		dir: "server", local: []string{"client", "cluster", "fsm", "rpc", "rpc/reason", "rpc/taskraftv1"}, external: []string{},
		reason: "tasktest imports it: a user's test must not link the dashboard, the gateway or Prometheus",
	},
	{
		dir: "server/frontend", local: []string{"cluster", "server/faktory", "internal/security/localuser", "server", "rpc", "rpc/reason", "server/web", "server/web/debug", "server/web/metrics", "server/web/problem"}, external: []string{},
		reason: "it connects the other protocols to the gRPC server",
	},
	{dir: "server/servertest", local: []string{"cluster", "rpc", "server"}, external: []string{}, reason: "each test brings the frontends that it needs"},
	{dir: "outbox", local: []string{"internal/calls/handlerinfo", "client", "client/taskjson", "rpc/reason"}, external: grpcModules, reason: "who writes tasks into his own database brings its driver"},
	{dir: "client/taskjson", local: []string{"client", "internal/input/taskinput", "rpc/taskraftv1"}, external: grpcModules, reason: "the outbox and the command line read tasks alike"},
	{dir: "internal/codec/grpccodec", local: []string{"internal/codec/protofast", "rpc/taskraftv1"}, external: grpcModules, reason: noServerReason},
	{dir: "internal/codec/blobref", local: []string{}, external: []string{}, reason: "masters and SDKs name blobs alike"},
	{dir: "internal/codec/slab", local: []string{}, external: []string{}, std: []string{}, reason: "it is memory"},
	{dir: "internal/codec/jsoncodec", local: []string{"rpc/taskraftv1"}, external: []string{"google.golang.org/protobuf"}, reason: "it is an encoding of the API's messages"},
	{dir: "internal/codec/protofast", local: []string{}, external: []string{"google.golang.org/protobuf"}, reason: "the state machine and the SDKs import it"},
	{dir: "internal/command/stepport", local: []string{}, external: []string{}, reason: "both ends of a socket speak it"},
	{dir: "internal/input/suggest", local: []string{}, external: []string{}, std: []string{"iter"}, reason: "it compares words"},
	{dir: "internal/command/cmdpayload", local: []string{"internal/codec/blobref"}, external: []string{}, reason: "masters and workers read commands alike"},
	{dir: "internal/input/textfile", local: []string{}, external: []string{"golang.org/x/text"}, reason: "SDKs read their token and key files with it"},
	{dir: "internal/input/syntaxhint", local: []string{}, external: []string{}, reason: "it explains errors, and parses nothing"},
	{dir: "internal/input/records", local: []string{"internal/input/syntaxhint", "internal/input/textfile"}, reason: "it reads files, and knows nothing of tasks"},
	{dir: "internal/input/argsource", local: []string{"internal/input/records", "internal/input/textfile"}, external: []string{}, reason: "it yields values, and knows nothing of commands"},
	{dir: "internal/input/placeholder", local: []string{"internal/input/argsource", "internal/input/suggest", "internal/input/records"}, external: []string{"mvdan.cc/sh/v3/syntax"}, reason: "it builds commands, and starts nothing"},
	{dir: "internal/input/retryafter", local: []string{}, external: []string{}, reason: "it reads a header"},
	{dir: "internal/input/tasklimit", local: []string{}, external: []string{}, reason: "masters and clients share the limits"},
	{dir: "internal/input/quantity", local: []string{}, external: []string{}, reason: "the edges and the command line read values alike"},
	{dir: "internal/explain/healthcheck", local: []string{"internal/explain/stuck", "internal/input/quantity", "rpc/taskraftv1"}, external: []string{}, reason: "the command line and the dashboard judge what others have asked for"},
	{dir: "internal/calls/clustermap", local: []string{"internal/input/textfile"}, external: []string{}, reason: "it reads a file, and calls nobody"},
	{dir: "internal/clock/aligned", local: []string{}, external: []string{}, reason: "it tells a time"},
	{dir: "internal/explain/errortally", local: []string{}, external: []string{}, reason: "it counts the errors that it is given, for pages and terminals"},
	{dir: "internal/explain/kindtext", local: []string{"internal/input/quantity", "rpc/taskraftv1"}, external: []string{}, reason: "it only describes values of the API, for pages and terminals"},
	{dir: "internal/explain/effects", local: []string{"internal/explain/scheduled", "rpc/taskraftv1"}, external: []string{}, reason: "it only describes a preview of the API, for pages and terminals"},
	{dir: "internal/explain/scheduled", local: []string{"rpc/taskraftv1"}, external: []string{}, reason: "it only names values of the API, for pages and terminals"},
	{dir: "internal/explain/stuck", local: []string{"rpc/taskraftv1"}, external: []string{}, reason: "it only describes a worker's record, for pages and terminals"},
	{dir: "internal/explain/timeouts", local: []string{"internal/input/quantity", "internal/input/tasklimit", "rpc/taskraftv1"}, external: []string{}, reason: "it advises on a task's record, for pages and terminals"},
	{dir: "internal/explain/timeline", local: []string{"rpc/taskraftv1"}, external: grpcModules, reason: "it tells what it is given, to pages and to terminals"},
	{dir: "internal/logqueue", local: []string{}, external: []string{}, reason: "it passes lines on"},
	{dir: "internal/dirsync", local: []string{}, external: []string{}, reason: "SDKs write their key files with it"},
	{dir: "internal/notify", local: []string{}, external: []string{}, std: []string{"sync"}, reason: "it wakes goroutines, and knows nothing of their work"},
	{dir: "internal/calls/blobcall", local: []string{"internal/calls/leaderconn", "internal/codec/blobref", "rpc/taskraftv1"}, external: grpcModules, reason: noServerReason},
	{dir: "internal/calls/connenv", local: []string{}, external: []string{}, reason: "the CLI, the relay and the SDK read the environment alike"},
	{dir: "internal/calls/callpool", local: []string{"rpc/taskraftv1"}, external: []string{}, reason: "it numbers calls, and makes none"},
	{dir: "internal/calls/handlerinfo", local: []string{}, external: []string{}, reason: "it keeps client and worker from importing each other"},
	{dir: "internal/calls/httprecord", local: []string{}, external: []string{}, reason: "it stores what a handler writes"},
	{dir: "internal/testing/invariant", local: []string{}, external: []string{}, reason: "the tests of every package may import it"},
	{dir: "internal/testing/testport", local: []string{}, external: []string{}, reason: "tasktest links it into users' tests"},
	{dir: "internal/clock/sleep", local: []string{}, external: []string{}, std: []string{"context", "time"}, reason: "it waits, and does nothing else"},
	{dir: "internal/clock/zones", local: []string{}, external: []string{}, reason: "it reads time zone data"},
	{dir: "internal/clock/suspended", local: []string{}, external: []string{"golang.org/x/sys"}, reason: "it reads two clocks of the kernel"},
	{dir: "internal/security/trust", local: []string{"internal/dirsync", "internal/input/textfile", "internal/security/preauth"}, external: []string{}, reason: "keys and TLS come from the standard library alone, and SDKs import them"},
	{dir: "internal/security/redact", local: []string{}, external: []string{}, reason: "it edits text"},
	{dir: "internal/security/preauth", local: []string{}, external: []string{}, reason: "it counts bytes, and knows no protocol"},
	{dir: "internal/security/people", local: []string{"rpc/taskraftv1"}, external: []string{}, reason: "the masters and the CLI find a person in the same way"},
	{dir: "internal/security/localuser", local: []string{}, external: []string{"golang.org/x/sys"}, reason: "it asks the kernel, and nobody else"},
	{dir: "internal/calls/tunnel", local: []string{"rpc/taskraftv1"}, external: append([]string{"github.com/coder/websocket"}, grpcModules...), reason: noServerReason},
	{dir: "internal/calls/leaderconn", local: []string{"internal/calls/tunnel", "internal/codec/grpccodec", "internal/testing/testport", "internal/security/trust", "rpc/taskraftv1", "rpc/reason"}, external: grpcModules, reason: noServerReason},
	{
		dir: "cmd", local: []string{"cmd/…", "client", "cluster/…", "fsm", "server/faktory", "fsm/rights", "fsm/traceback", "fsm/wildcard", "rpc/…", "worker/…", "sealed", "internal/…", "client/taskjson", "lab/…", "server/…", "server/sso", "verify/checker", "server/web", "server/web/debug", "server/web/metrics", "server/web/problem"},
		reason: "the command wires the parts together",
	},
	{
		dir: "lab/localcluster", local: []string{"cluster/store/datadir", "internal/security/trust", "rpc/taskraftv1"},
		reason: "the harness looks at processes from outside",
	},
	{dir: "lab/ingress", local: []string{"lab/localcluster"}, reason: "it only puts a proxy in front of processes"},
	{dir: "lab/netspace", local: []string{"lab/localcluster"}, reason: "it only wires processes together"},
	{
		dir: "e2e", local: []string{"client", "worker/…", "rpc/taskraftv1", "rpc/reason", "lab/localcluster", "internal/clock/sleep"},
		reason: "end-to-end tests use what users have: the binary, the SDKs, the API",
	},
	{
		dir: "e2e/chaos", local: []string{"client", "worker", "rpc/taskraftv1", "verify/checker", "verify/faultdisk", "lab/faultbucket", "lab/faultproxy", "lab/localcluster", "lab/netspace", "internal/clock/sleep"},
		reason: "it does its worst to what users have, and has others judge",
	},
	{
		dir: "e2e/cost", local: []string{"client", "rpc/taskraftv1", "lab/localcluster", "lab/shape", "internal/clock/sleep"},
		reason: "it counts from outside, so that it can run a released binary too",
	},
	{
		dir: "e2e/failover", local: []string{"client", "worker", "lab/ingress", "lab/loadgen", "lab/localcluster", "lab/netspace", "internal/clock/sleep", "internal/security/trust"},
		reason: "it measures what callers see, by every protocol",
	},
	{
		dir: "e2e/rollout", local: []string{"internal/clock/sleep", "internal/security/trust", "client", "worker", "rpc/taskraftv1", "lab/localcluster"},
		reason: "it replaces masters and workers as users do",
	},
	{
		dir: "e2e/scale", local: []string{"client", "worker", "rpc/taskraftv1", "lab/…", "internal/clock/sleep", "verify/faultdisk"},
		reason: "it measures what users have: the binary, the SDKs, the API",
	},
	{
		dir: "e2e/wide", local: []string{"client", "worker", "task", "sealed", "rpc/taskraftv1", "lab/localcluster", "lab/measure"},
		reason: "it times each feature through the interfaces that users call",
	},
	{
		dir: "lab/loadgen", local: []string{"client", "worker", "rpc/taskraftv1", "verify/checker", "lab/measure", "lab/shape", "internal/clock/sleep"}, external: []string{},
		reason: "a load on a cluster comes from its clients, and what they saw is for the checker",
	},
	{dir: "examples", local: []string{"client", "worker", "task", "rpc/reason", "rpc/taskraftv1"}, external: []string{}, reason: "an example imports what its readers can"},
	{dir: "verify/faultdisk", local: []string{}, external: []string{"github.com/hanwen/go-fuse"}, reason: "a disk knows nothing of what is stored on it"},
	{dir: "internal/calls/tracing", external: openTelemetry, reason: "clients and workers import it: a program that does not trace links no SDK"},
	{dir: "verify/equivalence", local: []string{"fsm", "fsm/fsmpb", "verify/sim"}, external: []string{}, reason: "it sees the state machine as its callers do"},
	{
		dir: "verify/model", local: []string{"fsm/fsmpb"}, external: []string{"google.golang.org/protobuf"},
		reason: "a model that shares code with what it judges shares its bugs",
	},
	{
		dir: "verify/checker", local: []string{"verify/model", "verify/checker"}, external: []string{"github.com/anishathalye/porcupine"},
		reason: "who judges a history knows nothing of the product but its words",
	},
	{
		dir: "verify/sim", local: []string{"fsm", "fsm/fsmpb", "verify/model", "verify/sim"}, external: []string{"google.golang.org/protobuf"},
		reason: "the simulator is the state machine, the model and a world of its own",
	},
	{
		dir: "verify/sim/clustersim",
		local: []string{
			"client", "cluster", "cluster/store/archive", "cluster/store/datadir", "cluster/leader", "fsm", "fsm/fsmpb", "verify/checker", "internal/calls/leaderconn", "internal/security/trust", "verify/sim",
			"rpc", "rpc/reason", "rpc/taskraftv1", "worker",
		},
		external: grpcModules,
		reason:   "it is whole masters, the SDKs, the checker, and a world of its own",
	},
	{dir: "internal/input/cmdline", local: []string{}, external: []string{"github.com/kballard/go-shellquote"}, reason: "it splits a line, and starts nothing"},
	{
		dir: "internal/input/taskinput", local: []string{"internal/input/cmdline", "internal/input/suggest", "internal/input/quantity", "internal/codec/jsoncodec", "rpc/taskraftv1"}, external: []string{"google.golang.org/protobuf"},
		reason: "the command and the masters read tasks with it",
	},
	{dir: "devtools/vnext", local: []string{"fsm/fsmpb"}, external: []string{"google.golang.org/protobuf"}, reason: "it extends the format of the log"},
	{dir: "lab/shape", local: []string{"client"}, external: []string{}, reason: "it describes tasks as an application does"},
	{dir: "lab/faultbucket", reason: "a bucket knows nothing of what it stores"},
	{dir: "lab/faultproxy", external: []string{"golang.org/x/sys"}, reason: "a network knows nothing of what it carries"},
	{dir: "lab/measure", external: []string{}, reason: "loads of any system measure with it"},
	{dir: "devtools/testreport", local: []string{}, external: []string{}, reason: "it must summarize a test run even if nothing else compiles"},
	{
		dir: "devtools/gen", local: []string{}, external: []string{"go.yaml.in/yaml/v3", "google.golang.org/protobuf"},
		reason: "it must build while the code that it generates is out of date",
	},
	{dir: "devtools/tidy", external: []string{}, reason: "the style test depends on nothing that it judges"},
}

// confinedModules are external modules that only the packages in or below home may import.
var confinedModules = []struct{ prefix, home, why string }{
	{"github.com/hashicorp/", "cluster", "only cluster hides Raft, so that it can be replaced or repaired in one place"},
	{"github.com/adhocore/", "cluster", "rules are evaluated on the leader, never where the table is decided"},
	{"go.etcd.io/bbolt", "cluster", "only cluster touches the stores"},
	{"github.com/boltdb/bolt", "nowhere", "use go.etcd.io/bbolt: the old one has known corruption bugs"},
	{"github.com/grpc-ecosystem/", "server/web", "the gateway serves HTTP: a user's program must not link it"},
	{"github.com/prometheus/", "server/web", "metrics are collected where they are served, not where things happen"},
	{"github.com/coreos/go-oidc", "server/sso", "neither the state machine nor an SDK may link OpenID Connect"},
	{"github.com/go-jose/", "server/sso", "JWTs are verified in one place"},
	{"golang.org/x/oauth2", "server/sso", "only masters talk to identity providers"},
	{"github.com/spf13/", "cmd", "flags are read in one place"},
	{"charm.land/", "cmd", "only the command draws on terminals"},
	{"github.com/hanwen/", "verify/faultdisk", "file systems are mounted by tests alone"},
	{"github.com/golang/protobuf", "nowhere", "use google.golang.org/protobuf"},
	{"github.com/stretchr/testify", "nowhere", "tests use the standard library and go-cmp"},
}

func TestImportsRunOneWay(t *testing.T) {
	tree := loadTree(t)
	for _, p := range tree.pkgs {
		l, ok := findLayer(p.path)
		if !ok {
			t.Errorf("%s: no rule says what it may import: add a line to layers in devtools/tidy/imports_test.go", p.path)
			continue
		}
		for _, f := range p.files {
			for _, spec := range f.Imports {
				imported, err := strconv.Unquote(spec.Path.Value)
				if err != nil {
					t.Fatal(err)
				}
				if reason := confinementViolation(p.path, imported); reason != "" {
					t.Errorf("%s imports %s: %s", tree.position(f, spec), imported, reason)
				}
				if !f.test && !f.generated && !l.allows(p.path, imported) {
					t.Errorf("%s imports %s: %s", tree.position(f, spec), imported, l.reason)
				}
			}
		}
	}
}

func findLayer(dir string) (layer, bool) {
	var best layer
	for _, l := range layers {
		if isWithin(dir, l.dir) && len(l.dir) > len(best.dir) {
			best = l
		}
	}
	return best, best.dir != ""
}

// stateMachineLayer returns the layer of a package of the state machine.
func stateMachineLayer(dir string, local ...string) layer {
	return layer{
		dir: dir, local: local,
		external: []string{"github.com/tidwall/btree", "google.golang.org/protobuf"},
		std: []string{
			"bufio", "bytes", "cmp", "container/heap", "crypto/sha256", "encoding/binary", "encoding/hex", "errors", "fmt",
			"hash", "hash/crc32", "hash/fnv", "hash/maphash", "io", "iter", "maps", "math", "math/bits", "slices", "sort", "strconv",
			"strings", "unicode/utf8",
		},
		reason: "the state machine decides the same on every master only if nothing but its input reaches it (C4), and its layers import downwards",
	}
}

func (l layer) allows(from, imported string) bool {
	switch {
	case imported == modulePath+"/fsm/feature": // constants that SDKs and masters share
		return !isWithin(from, "verify/model") && !isWithin(from, "verify/checker")
	case imported == modulePath+"/cluster/fault" && slices.Contains(l.local, "cluster"): // the errors of package cluster's API
		return true
	case imported == modulePath+"/internal/security/redact": // for any package that quotes its input
		return !isWithin(from, "fsm")
	case imported == modulePath+"/internal/testing/invariant": // for test programs
		return isWithin(from, "e2e") || isWithin(from, "lab")
	case isWithin(imported, modulePath):
		relPath := strings.TrimPrefix(strings.TrimPrefix(imported, modulePath), "/")
		return isWithin(relPath, from) || slices.ContainsFunc(l.local, func(allowed string) bool {
			parent, recursive := strings.CutSuffix(allowed, "/…")
			return relPath == allowed || (recursive && isWithin(relPath, parent))
		})
	case isStandardLibrary(imported):
		return l.std == nil || slices.Contains(l.std, imported)
	default:
		return l.external == nil || slices.ContainsFunc(l.external, func(prefix string) bool { return isWithin(imported, prefix) })
	}
}

func confinementViolation(from, imported string) (reason string) {
	for _, f := range confinedModules {
		if strings.HasPrefix(imported, f.prefix) && !isWithin(from, f.home) {
			return f.why
		}
	}
	return ""
}

// isStandardLibrary reports whether an import path belongs to the standard library, that is,
// whether its first element has no dot.
func isStandardLibrary(imported string) bool {
	first, _, _ := strings.Cut(imported, "/")
	return !strings.Contains(first, ".")
}

// TestSDKsLinkNoServer checks the transitive imports of the SDK packages, which a user's program
// links.
func TestSDKsLinkNoServer(t *testing.T) {
	tree := loadTree(t)
	imports := make(map[string][]string)
	for _, p := range tree.pkgs {
		for _, imp := range p.types.Imports() {
			if isWithin(imp.Path(), modulePath) {
				imports[p.path] = append(imports[p.path], strings.TrimPrefix(imp.Path(), modulePath+"/"))
			}
		}
	}
	for _, sdk := range []string{"client", "worker", "worker/command", "worker/post", "task", "sealed"} {
		seen := map[string]bool{sdk: true}
		for todo := []string{sdk}; len(todo) > 0; {
			p := todo[0]
			todo = todo[1:]
			for _, next := range imports[p] {
				if !seen[next] {
					seen[next] = true
					todo = append(todo, next)
				}
				if next == "fsm/rights" || next == "fsm/feature" { // constants that masters and SDKs share
					continue
				}
				for _, banned := range []string{"cluster", "fsm", "cmd", "server", "tasktest"} {
					if isWithin(next, banned) || next == "rpc" {
						t.Errorf("%s links %s through %s: %s", sdk, next, p, noServerReason)
					}
				}
			}
		}
	}
}
