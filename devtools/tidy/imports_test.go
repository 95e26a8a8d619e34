package tidy

import (
	"slices"
	"strconv"
	"strings"
	"testing"
)

// layer is what the non-test files of the packages below dir may import.
type layer struct {
	dir string
	// mine lists the module's own packages, with everything below them if they
	// end in "/…". What lies below the importing package is always allowed.
	mine []string
	// foreign lists other modules by prefix; nil allows all but the fenced ones.
	foreign []string
	// std lists the standard library's packages; nil allows all.
	std []string
	why string
}

const grpcOnly = "a user's program that imports it must never link Raft or our servers"

// openTelemetry is its API alone: programs bring the SDK, if they want one.
var openTelemetry = []string{"go.opentelemetry.io/otel/attribute", "go.opentelemetry.io/otel/codes", "go.opentelemetry.io/otel/propagation", "go.opentelemetry.io/otel/trace"}

var grpcModules = []string{"google.golang.org/grpc", "google.golang.org/genproto/googleapis/rpc", "google.golang.org/protobuf"}

const tiers = "imports run cluster → upkeep → consensus → leader → store: pass a function in the Config instead"

// belowStores is what every tier of cluster may import.
var belowStores = []string{"fsm", "fsm/fsmpb", "cluster/await", "cluster/chanmutex", "cluster/fault", "cluster/mutant", "internal/clock/…", "internal/notify", "internal/security/…"}

// consensusImports is what every package of cluster/consensus may import.
var consensusImports = slices.Concat(belowStores, []string{"cluster/consensus/…", "cluster/store/…"})

// layers is the one way that imports run: cmd → {fwp, web, rpc, worker, client} →
// cluster → fsm, with task above the two SDKs. The most specific line counts.
var layers = []layer{
	stateMachine("fsm", "fsm/fsmpb", "fsm/traceback"),
	stateMachine("fsm/internal"),
	stateMachine("fsm/internal/packed", "fsm/fsmpb", "fsm/internal/base", "internal/codec/protofast"),
	stateMachine("fsm/internal/tokens", "fsm/fsmpb", "fsm/internal/base", "fsm/rights", "fsm/wildcard"),
	stateMachine("fsm/internal/record", "fsm/fsmpb", "fsm/internal/base", "fsm/internal/packed", "fsm/traceback", "internal/codec/protofast"),
	stateMachine("fsm/internal/logcodec", "fsm/fsmpb", "fsm/internal/base", "fsm/internal/record", "fsm/rights", "internal/codec/slab", "internal/codec/protofast"),
	stateMachine("fsm/internal/search", "fsm/fsmpb", "fsm/internal/index", "fsm/internal/record"),
	{dir: "fsm/feature", mine: []string{}, foreign: []string{}, std: []string{}, why: "every package may import it"},
	{dir: "fsm/traceback", mine: []string{}, foreign: []string{}, std: []string{"cmp", "slices", "strings"}, why: "the state machine groups errors with it"},
	{dir: "fsm/wildcard", mine: []string{}, foreign: []string{}, std: []string{"cmp", "strings"}, why: "the table of tokens matches subjects with it"},
	{dir: "fsm/fsmpb", foreign: []string{"google.golang.org/protobuf"}, why: "log and snapshot messages stand alone"},
	{dir: "cluster", mine: []string{"fsm", "fsm/fsmpb", "cluster/…", "internal/clock/aligned", "internal/notify", "internal/security/localuser", "internal/clock/sleep", "internal/security/trust"}, why: "the cluster orders commands; it knows nothing of its users"},
	{dir: "cluster/upkeep", mine: slices.Concat(belowStores, []string{"cluster/upkeep/…", "cluster/consensus/…", "cluster/leader", "cluster/store/…"}), why: tiers},
	{dir: "cluster/consensus", mine: consensusImports, why: tiers + "; only apply, peers and replica import leader"},
	{dir: "cluster/consensus/apply", mine: slices.Concat(consensusImports, []string{"cluster/leader"}), why: tiers},
	{dir: "cluster/consensus/peers", mine: slices.Concat(consensusImports, []string{"cluster/leader"}), why: tiers},
	{dir: "cluster/consensus/replica", mine: slices.Concat(consensusImports, []string{"cluster/leader"}), why: tiers},
	{dir: "cluster/store", mine: slices.Concat(belowStores, []string{"cluster/store/…"}), why: tiers},
	{dir: "cluster/store/archive", mine: []string{"cluster/store/backfill", "cluster/chanmutex", "cluster/store/datadir", "cluster/store/segment", "fsm", "fsm/fsmpb", "internal/clock/aligned", "internal/clock/sleep"}, why: "it knows nothing of Raft: the node gives it events and peers"},
	{dir: "rpc/internal/textsearch", mine: []string{}, foreign: []string{}, why: "it compares bytes"},
	{dir: "internal/command/commandresult", mine: []string{"rpc/taskraftv1"}, foreign: []string{}, why: "clients, workers and masters share it"},
	{dir: "cluster/store/output", mine: []string{"cluster/store/backfill", "cluster/store/datadir", "cluster/store/segment", "internal/clock/aligned", "internal/clock/sleep"}, why: "it knows nothing of Raft or of the table: the node gives it chunks and peers"},
	{dir: "cluster/cron", mine: []string{"internal/input/quantity"}, why: "a rule is about clocks and calendars alone"},
	{
		dir: "cluster/leader", mine: []string{"cluster/cron", "cluster/mutant", "cluster/store/output", "fsm", "fsm/fsmpb", "fsm/rights", "internal/clock/aligned", "internal/clock/sleep", "internal/clock/suspended", "internal/notify"}, foreign: []string{"google.golang.org/protobuf"},
		why: "what leads knows nothing of Raft: the node gives it a replicator",
	},
	{dir: "rpc", mine: []string{"internal/calls/tunnel", "internal/codec/blobref", "cluster", "cluster/store/archive", "rpc/internal/textsearch", "cluster/store/backup", "cluster/cron", "cluster/store/events", "cluster/leader", "cluster/store/output", "fsm", "fsm/fsmpb", "fsm/rights", "fsm/wildcard", "internal/calls/callpool", "internal/command/cmdpayload", "internal/command/commandresult", "internal/input/cmdline", "internal/codec/grpccodec", "internal/security/localuser", "internal/security/people", "internal/security/preauth", "internal/input/nearest", "internal/input/quantity", "internal/input/tasklimit", "internal/codec/slab", "internal/calls/tracing", "internal/notify", "internal/security/trust", "rpc/…"}, why: "the edge validates, calls the cluster once and converts back"},
	{dir: "fsm/rights", mine: []string{}, foreign: []string{}, why: "SDKs read a token's rights without our servers"},
	{dir: "rpc/taskraftv1", foreign: grpcModules, why: "the API's messages stand alone"},
	{dir: "rpc/reason", foreign: []string{}, why: "SDKs and the command line import the reasons without our servers"},
	{dir: "rpc/inproc", foreign: grpcModules, why: "a transport knows nothing of what it carries"},
	{
		dir: "web", mine: []string{"internal/calls/tunnel", "internal/codec/blobref", "cluster", "cluster/leader", "internal/input/quantity", "fsm/rights", "internal/calls/callpool", "internal/input/taskinput", "internal/codec/jsoncodec", "internal/security/trust", "rpc/auth", "rpc/inproc", "rpc/taskraftv1", "rpc/reason", "sso", "web/…"},
		why: "the HTTP side is the same API in another form: it decides nothing about tasks",
	},
	{
		dir: "fwp", mine: []string{"cluster", "fsm", "fsm/fsmpb", "fsm/rights", "internal/calls/callpool", "internal/calls/httprecord", "internal/security/localuser", "internal/security/trust", "rpc/auth", "rpc/reason", "rpc/stateview", "rpc/taskraftv1"},
		why: "it is the same API in another protocol: it decides nothing about tasks",
	},
	{dir: "sso", mine: []string{"cluster/leader", "fsm", "fsm/fsmpb", "fsm/wildcard", "internal/security/people", "internal/security/trust", "rpc/auth", "rpc/reason"}, why: "it proves who holds a token, and knows nothing of tasks"},
	{dir: "sso/ssotest", mine: []string{}, why: "a provider shares no code with its client"},
	{dir: "web/gateway", mine: []string{"rpc/taskraftv1"}, why: "generated routes know only the API's messages"},
	{dir: "web/problem", mine: []string{"rpc/reason"}, why: "a refusal is written from a status alone"},
	{dir: "web/debug", mine: []string{"rpc/reason", "web/problem"}, foreign: []string{}, why: "it describes the process, and never a task"},
	{dir: "web/metrics", mine: []string{"cluster", "cluster/leader", "fsm"}, why: "it reads counters of the node and of the table"},
	{
		dir: "web/dashboard", mine: []string{"internal/codec/blobref", "internal/command/cmdpayload", "cluster", "cluster/cron", "cluster/store/erasure", "cluster/store/events", "cluster/leader", "fsm", "fsm/fsmpb", "fsm/rights", "fsm/traceback", "internal/clock/aligned", "internal/input/cmdline", "internal/explain/findings", "internal/calls/httprecord", "internal/input/quantity", "internal/explain/tasklife", "internal/security/trust", "rpc/auth", "rpc/reason", "rpc/stateview", "rpc/taskraftv1", "sso", "web/history", "web/problem"},
		why: "pages read this master's table, and act through the API",
	},
	{dir: "web/dashboard/chart", mine: []string{}, foreign: []string{}, why: "a picture knows only its values"},
	{dir: "web/history", mine: []string{"cluster"}, foreign: []string{}, why: "it keeps what it is given"},
	{dir: "web/health", mine: []string{"cluster", "cluster/leader"}, foreign: []string{}, why: "it looks at the node, not at tasks"},
	{
		dir: "client", mine: []string{"internal/calls/handlerinfo", "internal/calls/blobcall", "internal/codec/blobref", "internal/calls/clustermap", "internal/command/commandresult", "internal/calls/leaderconn", "internal/codec/slab", "internal/calls/tracing", "internal/security/trust", "rpc/taskraftv1", "rpc/reason"},
		foreign: slices.Concat(grpcModules, openTelemetry), why: grpcOnly,
	},
	{
		dir: "worker", mine: []string{"internal/calls/handlerinfo", "internal/input/retryafter", "internal/calls/blobcall", "internal/codec/blobref", "fsm/rights", "internal/calls/clustermap", "internal/command/commandresult", "internal/codec/grpccodec", "internal/calls/leaderconn", "internal/calls/tracing", "internal/security/trust", "rpc/taskraftv1", "rpc/reason", "worker"},
		foreign: slices.Concat(grpcModules, openTelemetry), why: grpcOnly,
	},
	{
		dir: "worker/command/internal/stub", mine: []string{}, foreign: []string{"golang.org/x/sys/unix"},
		why: "every import would be initialised before each sandboxed command",
	},
	{
		dir: "worker/command", mine: []string{"internal/codec/blobref", "internal/command/cmdpayload", "internal/command/commandresult", "internal/command/stepport", "internal/calls/tracing", "worker", "worker/command/internal/stub"},
		foreign: slices.Concat(openTelemetry, []string{"github.com/elastic/go-seccomp-bpf", "golang.org/x/net/bpf", "golang.org/x/sys/unix"}),
		why:     "it starts programs and asks the kernel to confine them",
	},
	{
		dir: "worker/post", mine: []string{"internal/input/retryafter", "internal/codec/blobref", "internal/calls/tracing", "internal/security/trust", "worker"}, foreign: slices.Concat(openTelemetry, []string{"golang.org/x/net/http"}),
		why: "it makes HTTP requests, and knows nothing of the masters",
	},
	{dir: "task", mine: []string{"internal/calls/handlerinfo", "client", "worker", "rpc/taskraftv1"}, foreign: []string{}, why: grpcOnly},
	{
		dir: "sealed", mine: []string{"client", "internal/input/textfile", "worker", "rpc/taskraftv1"}, foreign: []string{"github.com/tink-crypto/tink-go", "google.golang.org/protobuf"},
		why: grpcOnly,
	},
	{
		dir: "tasktest", foreign: []string{"google.golang.org/protobuf"},
		mine: []string{
			"client", "cluster", "cluster/leader", "fsm", "server", "internal/clock/sleep", "internal/input/textfile", "internal/testing/testport",
			"rpc", "rpc/taskraftv1", "worker",
		},
		why: "the test kit runs a real master in its user's tests, so it alone among the libraries links one",
	},
	{
		dir: "server", mine: []string{"client", "cluster", "fsm", "rpc", "rpc/reason", "rpc/taskraftv1"}, foreign: []string{},
		why: "tasktest imports it: a user's test must not link the dashboard, the gateway or Prometheus",
	},
	{
		dir: "server/frontend", mine: []string{"cluster", "fwp", "internal/security/localuser", "server", "rpc", "rpc/reason", "web", "web/debug", "web/metrics", "web/problem"}, foreign: []string{},
		why: "it connects the other protocols to the gRPC server",
	},
	{dir: "server/servertest", mine: []string{"cluster", "rpc", "server"}, foreign: []string{}, why: "each test brings the frontends that it needs"},
	{dir: "outbox", mine: []string{"client", "client/taskjson", "rpc/reason"}, foreign: grpcModules, why: "who writes tasks into his own database brings its driver"},
	{dir: "client/taskjson", mine: []string{"client", "internal/input/taskinput", "rpc/taskraftv1"}, foreign: grpcModules, why: "the outbox and the command line read tasks alike"},
	{dir: "internal/codec/grpccodec", mine: []string{"internal/codec/protofast", "rpc/taskraftv1"}, foreign: grpcModules, why: grpcOnly},
	{dir: "internal/codec/blobref", mine: []string{}, foreign: []string{}, why: "masters and SDKs name blobs alike"},
	{dir: "internal/codec/slab", mine: []string{}, foreign: []string{}, std: []string{}, why: "it is memory"},
	{dir: "internal/codec/jsoncodec", mine: []string{"rpc/taskraftv1"}, foreign: []string{"google.golang.org/protobuf"}, why: "it is an encoding of the API's messages"},
	{dir: "internal/codec/protofast", mine: []string{}, foreign: []string{"google.golang.org/protobuf"}, why: "the state machine and the SDKs import it"},
	{dir: "internal/command/stepport", mine: []string{}, foreign: []string{}, why: "both ends of a socket speak it"},
	{dir: "internal/input/nearest", mine: []string{}, foreign: []string{}, std: []string{"iter"}, why: "it compares words"},
	{dir: "internal/command/cmdpayload", mine: []string{"internal/codec/blobref"}, foreign: []string{}, why: "masters and workers read commands alike"},
	{dir: "internal/input/textfile", mine: []string{}, foreign: []string{}, why: "SDKs read their token and key files with it"},
	{dir: "internal/input/syntaxhint", mine: []string{}, foreign: []string{}, why: "it explains errors, and parses nothing"},
	{dir: "internal/input/records", mine: []string{"internal/input/syntaxhint"}, why: "it reads files, and knows nothing of tasks"},
	{dir: "internal/input/argsource", mine: []string{"internal/input/records"}, foreign: []string{}, why: "it yields values, and knows nothing of commands"},
	{dir: "internal/input/placeholder", mine: []string{"internal/input/argsource", "internal/input/nearest", "internal/input/records"}, foreign: []string{"mvdan.cc/sh/v3/syntax"}, why: "it builds commands, and starts nothing"},
	{dir: "internal/input/retryafter", mine: []string{}, foreign: []string{}, why: "it reads a header"},
	{dir: "internal/input/tasklimit", mine: []string{}, foreign: []string{}, why: "masters and clients share the limits"},
	{dir: "internal/input/quantity", mine: []string{}, foreign: []string{}, why: "the edges and the command line read values alike"},
	{dir: "internal/explain/findings", mine: []string{"internal/input/quantity", "rpc/taskraftv1"}, foreign: []string{}, why: "the command line and the dashboard judge what others have asked for"},
	{dir: "internal/calls/clustermap", mine: []string{"internal/input/textfile"}, foreign: []string{}, why: "it reads a file, and calls nobody"},
	{dir: "internal/clock/aligned", mine: []string{}, foreign: []string{}, why: "it tells a time"},
	{dir: "internal/explain/tasklife", mine: []string{"rpc/taskraftv1"}, foreign: grpcModules, why: "it tells what it is given, to pages and to terminals"},
	{dir: "internal/logqueue", mine: []string{}, foreign: []string{}, why: "it passes lines on"},
	{dir: "internal/notify", mine: []string{}, foreign: []string{}, std: []string{"sync"}, why: "it wakes goroutines, and knows nothing of their work"},
	{dir: "internal/calls/blobcall", mine: []string{"internal/calls/leaderconn", "internal/codec/blobref", "rpc/taskraftv1"}, foreign: grpcModules, why: grpcOnly},
	{dir: "internal/calls/callpool", mine: []string{"rpc/taskraftv1"}, foreign: []string{}, why: "it numbers calls, and makes none"},
	{dir: "internal/calls/handlerinfo", mine: []string{}, foreign: []string{}, why: "it keeps client and worker from importing each other"},
	{dir: "internal/calls/httprecord", mine: []string{}, foreign: []string{}, why: "it stores what a handler writes"},
	{dir: "internal/testing/invariant", mine: []string{}, foreign: []string{}, why: "the tests of every package may import it"},
	{dir: "internal/testing/testport", mine: []string{}, foreign: []string{}, why: "tasktest links it into users' tests"},
	{dir: "internal/clock/sleep", mine: []string{}, foreign: []string{}, std: []string{"context", "time"}, why: "it waits, and does nothing else"},
	{dir: "internal/clock/suspended", mine: []string{}, foreign: []string{"golang.org/x/sys"}, why: "it reads two clocks of the kernel"},
	{dir: "internal/security/trust", mine: []string{"internal/input/textfile", "internal/security/preauth"}, foreign: []string{}, why: "keys and TLS come from the standard library alone, and SDKs import them"},
	{dir: "internal/security/preauth", mine: []string{}, foreign: []string{}, why: "it counts bytes, and knows no protocol"},
	{dir: "internal/security/people", mine: []string{"rpc/taskraftv1"}, foreign: []string{}, why: "the masters and the CLI find a person in the same way"},
	{dir: "internal/security/localuser", mine: []string{}, foreign: []string{"golang.org/x/sys"}, why: "it asks the kernel, and nobody else"},
	{dir: "internal/calls/tunnel", mine: []string{"rpc/taskraftv1"}, foreign: append([]string{"github.com/coder/websocket"}, grpcModules...), why: grpcOnly},
	{dir: "internal/calls/leaderconn", mine: []string{"internal/calls/tunnel", "internal/codec/grpccodec", "internal/testing/testport", "internal/security/trust", "rpc/taskraftv1", "rpc/reason"}, foreign: grpcModules, why: grpcOnly},
	{
		dir: "cmd", mine: []string{"cmd/…", "client", "cluster/…", "fsm", "fwp", "fsm/rights", "fsm/traceback", "fsm/wildcard", "rpc/…", "worker/…", "sealed", "internal/…", "client/taskjson", "lab/…", "server/…", "sso", "verify/checker", "web", "web/debug", "web/metrics", "web/problem"},
		why: "the command wires the parts together",
	},
	{
		dir: "lab/localcluster", mine: []string{"cluster/store/datadir", "internal/security/trust", "rpc/taskraftv1"},
		why: "the harness looks at processes from outside",
	},
	{dir: "lab/ingress", mine: []string{"lab/localcluster"}, why: "it only puts a proxy in front of processes"},
	{dir: "lab/netspace", mine: []string{"lab/localcluster"}, why: "it only wires processes together"},
	{
		dir: "e2e", mine: []string{"client", "worker/…", "rpc/taskraftv1", "rpc/reason", "lab/localcluster", "internal/clock/sleep"},
		why: "end-to-end tests use what users have: the binary, the SDKs, the API",
	},
	{
		dir: "e2e/chaos", mine: []string{"client", "rpc/taskraftv1", "verify/checker", "verify/faultdisk", "lab/faultproxy", "lab/localcluster", "lab/netspace", "internal/clock/sleep"},
		why: "it does its worst to what users have, and has others judge",
	},
	{
		dir: "e2e/cost", mine: []string{"client", "rpc/taskraftv1", "lab/localcluster", "lab/shape", "internal/clock/sleep"},
		why: "it counts from outside, so that it can run a released binary too",
	},
	{
		dir: "e2e/failover", mine: []string{"client", "worker", "lab/loadgen", "lab/localcluster", "lab/netspace", "internal/clock/sleep", "internal/security/trust"},
		why: "it measures what callers see, by every protocol",
	},
	{
		dir: "e2e/rollout", mine: []string{"internal/security/trust", "client", "worker", "rpc/taskraftv1", "lab/localcluster"},
		why: "it replaces masters and workers as users do",
	},
	{
		dir: "e2e/scale", mine: []string{"client", "worker", "rpc/taskraftv1", "lab/…", "internal/clock/sleep", "verify/faultdisk"},
		why: "it measures what users have: the binary, the SDKs, the API",
	},
	{
		dir: "lab/loadgen", mine: []string{"client", "worker", "rpc/taskraftv1", "verify/checker", "lab/measure", "lab/shape", "internal/clock/sleep"}, foreign: []string{},
		why: "a load on a cluster comes from its clients, and what they saw is for the checker",
	},
	{dir: "examples", mine: []string{"client", "worker", "task", "rpc/reason", "rpc/taskraftv1"}, foreign: []string{}, why: "an example imports what its readers can"},
	{dir: "verify/faultdisk", mine: []string{}, foreign: []string{"github.com/hanwen/go-fuse"}, why: "a disk knows nothing of what is stored on it"},
	{dir: "internal/calls/tracing", foreign: openTelemetry, why: "clients and workers import it: a program that does not trace links no SDK"},
	{dir: "verify/equivalence", mine: []string{"fsm", "fsm/fsmpb", "verify/sim"}, foreign: []string{}, why: "it sees the state machine as its callers do"},
	{dir: "verify/badinput", foreign: []string{}, why: "a list, and a test that reads sources"},
	{
		dir: "verify/model", mine: []string{"fsm/fsmpb"}, foreign: []string{"google.golang.org/protobuf"},
		why: "a model that shares code with what it judges shares its bugs",
	},
	{
		dir: "verify/checker", mine: []string{"verify/model", "verify/checker"}, foreign: []string{"github.com/anishathalye/porcupine"},
		why: "who judges a history knows nothing of the product but its words",
	},
	{
		dir: "verify/sim", mine: []string{"fsm", "fsm/fsmpb", "verify/model", "verify/sim"}, foreign: []string{"google.golang.org/protobuf"},
		why: "the simulator is the state machine, the model and a world of its own",
	},
	{
		dir: "verify/sim/clustersim",
		mine: []string{
			"client", "cluster", "cluster/store/archive", "cluster/store/datadir", "cluster/leader", "fsm", "fsm/fsmpb", "verify/checker", "internal/calls/leaderconn", "internal/security/trust", "verify/sim",
			"rpc", "rpc/reason", "rpc/taskraftv1", "worker",
		},
		foreign: grpcModules,
		why:     "it is whole masters, the SDKs, the checker, and a world of its own",
	},
	{dir: "internal/input/cmdline", mine: []string{}, foreign: []string{"github.com/kballard/go-shellquote"}, why: "it splits a line, and starts nothing"},
	{
		dir: "internal/input/taskinput", mine: []string{"internal/input/cmdline", "internal/input/nearest", "internal/input/quantity", "internal/codec/jsoncodec", "rpc/taskraftv1"}, foreign: []string{"google.golang.org/protobuf"},
		why: "the command and the masters read tasks with it",
	},
	{dir: "devtools/vnext", mine: []string{"fsm/fsmpb"}, foreign: []string{"google.golang.org/protobuf"}, why: "it extends the format of the log"},
	{dir: "lab/shape", mine: []string{"client"}, foreign: []string{}, why: "it describes tasks as an application does"},
	{dir: "lab/faultproxy", foreign: []string{"golang.org/x/sys"}, why: "a network knows nothing of what it carries"},
	{dir: "lab/measure", foreign: []string{}, why: "loads of any system measure with it"},
	{dir: "devtools/testreport", mine: []string{}, foreign: []string{}, why: "it must summarize a test run even if nothing else compiles"},
	{
		dir: "devtools/gen", mine: []string{}, foreign: []string{"go.yaml.in/yaml/v3", "google.golang.org/protobuf"},
		why: "it must build while the code that it generates is out of date",
	},
	{dir: "devtools/tidy", foreign: []string{}, why: "the style test depends on nothing that it judges"},
}

// fenced are foreign modules with one home.
var fenced = []struct{ prefix, home, why string }{
	{"github.com/hashicorp/", "cluster", "only cluster hides Raft, so that it can be replaced or repaired in one place"},
	{"github.com/adhocore/", "cluster", "rules are evaluated on the leader, never where the table is decided"},
	{"go.etcd.io/bbolt", "cluster", "only cluster touches the stores"},
	{"github.com/boltdb/bolt", "nowhere", "use go.etcd.io/bbolt: the old one has known corruption bugs"},
	{"github.com/grpc-ecosystem/", "web", "the gateway serves HTTP: a user's program must not link it"},
	{"github.com/prometheus/", "web", "metrics are collected where they are served, not where things happen"},
	{"github.com/coreos/go-oidc", "sso", "neither the state machine nor an SDK may link OpenID Connect"},
	{"github.com/go-jose/", "sso", "JWTs are verified in one place"},
	{"golang.org/x/oauth2", "sso", "only masters talk to identity providers"},
	{"github.com/spf13/", "cmd", "flags are read in one place"},
	{"charm.land/", "cmd", "only the command draws on terminals"},
	{"github.com/hanwen/", "verify/faultdisk", "file systems are mounted by tests alone"},
	{"github.com/golang/protobuf", "nowhere", "use google.golang.org/protobuf"},
	{"github.com/stretchr/testify", "nowhere", "tests use the standard library and go-cmp"},
}

func TestImportsRunOneWay(t *testing.T) {
	tree := loaded(t)
	for _, p := range tree.pkgs {
		l, ok := layerOf(p.path)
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
				if why := fence(p.path, imported); why != "" {
					t.Errorf("%s imports %s: %s", tree.position(f, spec), imported, why)
				}
				if !f.test && !f.generated && !l.allows(p.path, imported) {
					t.Errorf("%s imports %s: %s", tree.position(f, spec), imported, l.why)
				}
			}
		}
	}
}

func layerOf(dir string) (layer, bool) {
	var best layer
	for _, l := range layers {
		if within(dir, l.dir) && len(l.dir) > len(best.dir) {
			best = l
		}
	}
	return best, best.dir != ""
}

// stateMachine returns the layer of a package of the state machine.
func stateMachine(dir string, mine ...string) layer {
	return layer{
		dir: dir, mine: mine,
		foreign: []string{"github.com/tidwall/btree", "google.golang.org/protobuf"},
		std: []string{
			"bufio", "bytes", "cmp", "container/heap", "crypto/sha256", "encoding/binary", "encoding/hex", "errors", "fmt",
			"hash", "hash/crc32", "hash/fnv", "hash/maphash", "io", "iter", "maps", "math", "math/bits", "slices", "sort", "strconv",
			"strings", "unicode/utf8",
		},
		why: "the state machine decides the same on every master only if nothing but its input reaches it (C4), and its layers import downwards",
	}
}

func (l layer) allows(from, imported string) bool {
	switch {
	case imported == module+"/fsm/feature": // constants that SDKs and masters share
		return !within(from, "verify/model") && !within(from, "verify/checker")
	case imported == module+"/cluster/fault" && slices.Contains(l.mine, "cluster"): // the errors of its API
		return true
	case imported == module+"/internal/testing/invariant": // for the programs that test
		return within(from, "e2e") || within(from, "lab")
	case within(imported, module):
		mine := strings.TrimPrefix(strings.TrimPrefix(imported, module), "/")
		return within(mine, from) || slices.ContainsFunc(l.mine, func(allowed string) bool {
			below, all := strings.CutSuffix(allowed, "/…")
			return mine == allowed || all && within(mine, below)
		})
	case standard(imported):
		return l.std == nil || slices.Contains(l.std, imported)
	default:
		return l.foreign == nil || slices.ContainsFunc(l.foreign, func(prefix string) bool { return within(imported, prefix) })
	}
}

func fence(from, imported string) (why string) {
	for _, f := range fenced {
		if strings.HasPrefix(imported, f.prefix) && !within(from, f.home) {
			return f.why
		}
	}
	return ""
}

// standard reports whether a path is of the standard library: no dot in its
// first element.
func standard(imported string) bool {
	first, _, _ := strings.Cut(imported, "/")
	return !strings.Contains(first, ".")
}

// TestSDKsLinkNoServer follows the imports to their ends: what a user's program
// links through client or worker.
func TestSDKsLinkNoServer(t *testing.T) {
	tree := loaded(t)
	imports := make(map[string][]string)
	for _, p := range tree.pkgs {
		for _, imp := range p.types.Imports() {
			if within(imp.Path(), module) {
				imports[p.path] = append(imports[p.path], strings.TrimPrefix(imp.Path(), module+"/"))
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
				if next == "fsm/rights" || next == "fsm/feature" { // names, which masters and SDKs share
					continue
				}
				for _, banned := range []string{"cluster", "fsm", "cmd", "web", "tasktest"} {
					if within(next, banned) || next == "rpc" {
						t.Errorf("%s links %s through %s: %s", sdk, next, p, grpcOnly)
					}
				}
			}
		}
	}
}
