# Taskraft. `make` lists the targets, and CONTRIBUTING.md describes the test tiers.
#
# build, demo, quick and test need only Go and make. The other targets install the tools that they
# use (scripts/install-tools.sh), some of them from Debian.

SHELL       := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS   += --no-print-directory

# All Go commands use one configuration, also inside tests, so that each package is compiled once
# (and once more for the race detector).
export CGO_ENABLED := 0
export GOFLAGS     := $(filter-out -trimpath,$(shell go env GOFLAGS 2>/dev/null)) -trimpath
export PATH        := $(CURDIR)/.tools/bin:$(PATH)

comma   := ,
BIN     := bin/taskraft
VERSION := $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)
LDFLAGS  = -s -w -X main.version=$(VERSION)$(if $(CRASH_LOG), -X "main.crashLog=$(CRASH_LOG)")
GOBUILD  = env GOGC=400 go build -ldflags '$(LDFLAGS)'
# An optimised build shares no compiled package with other builds, so it can omit the debug information that -w drops.
OPTIMISE = -pgo $(PGO) $(if $(filter off,$(PGO)),,-gcflags all=-dwarf=false)
TIMED   := @scripts/timed.sh
RUN     := @scripts/stage.sh
LONG    := @HANG_TIMEOUT=0 scripts/stage.sh # for stages whose length you choose, or that have their own timeouts
TOOLS   := @scripts/install-tools.sh

# The tier of a stage: gate, as in make ci, or all, as in make test-all. This is the only difference
# between the two for the stages that both run.
export TIER ?= gate
ifeq ($(TIER),gate)
FSM_SEEDS     := 100
CLUSTER_SEEDS := 10
CHAOSARGS     ?= -for 20s
RAPID_SEED    := 1
else ifeq ($(TIER),all)
FSM_SEEDS     := 1000
CLUSTER_SEEDS := 200
CHAOSARGS     ?= -for 50s -history
RAPID_SEED    := 0
export HANG_TIMEOUT    ?= 2h
export PACKAGE_TIMEOUT ?= 90m
else
$(error TIER=$(TIER): want gate or all)
endif

# The seed of Go's property tests. 0 draws a new one, which a failure prints.
export RAPID_SEED

# The gate leaves out most slow tests and reruns failures. Tests that you select always run, and only once.
export TEST_GATE  := $(if $(filter all,$(TIER))$(TESTARGS)$(ONLY),,yes)
export SLOW_TESTS := $(if $(TEST_GATE),$(CURDIR)/scripts/slow-tests.txt)

# The tenth of the slow tests that the gate runs: 1 to 10, or 0 for none. The commit's files choose it, once for the whole run.
ifndef TENTH
TENTH := $(shell tree=$$(git rev-parse --verify 'HEAD^{tree}' 2>/dev/null); echo $$((0x0$${tree:0:7} % 10 + 1)))
test: TENTH := 0
else ifeq ($(filter $(TENTH),0 1 2 3 4 5 6 7 8 9 10),)
$(error TENTH=$(TENTH): want 1 to 10, or 0 for no slow tests)
endif
export TENTH

# ONLY='PATH TEST' selects one test of a stage, as the summary of a run prints it.
ifneq ($(ONLY),)
override PACKAGES := ./$(firstword $(ONLY))
endif
export ONLY PACKAGES

# A rerun of chaos has the same seed.
ifndef CHAOS_SEED
export CHAOS_SEED := $(shell date +%s)
endif

# Options, as in `make fuzz FUZZTIME=10m`. Others are TESTARGS, PACKAGES, CHAOSARGS, BENCHARGS and SCALEARGS.
FUZZTIME  ?= 20s
SIMTIME   ?= 1m
SOAKTIME  ?= 1h
PARALLEL  ?= 4
BASE      ?= HEAD
PGO       ?= cmd/taskraft/cpu.pgo

.PHONY: help
help:
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-15s %s\n", $$1, $$2 } /^##@ / { print "\n" substr($$0, 5) }' $(MAKEFILE_LIST)

##@ Start here

.PHONY: build
build: ## build the static binary bin/taskraft (the first build takes a few minutes)
	$(TIMED) build scripts/build-progress.sh $(GOBUILD) -v $(OPTIMISE) -o $(BIN) ./cmd/taskraft

# The demo's last line is its result, so it prints its own time before that.
.PHONY: demo
demo: build ## three masters, three workers, 300 real tasks, one kill -9 of the leader
	@$(GOBUILD) $(OPTIMISE) -o bin/demo ./e2e/demo
	@bin/demo -taskraft $(BIN)

# Tests that need other tools skip here, so a skip is no failure in CI either.
.PHONY: quick
quick: ## go vet and the short Go tests; needs only Go (PACKAGES=./fsm)
	$(TOOLS) gotestsum
	@CI= TENTH=0 scripts/stage.sh quick scripts/quick.sh $(TESTARGS)

# With MINIMAL=yes, a run leaves out what this machine cannot run without a change to the system.
.PHONY: test
test: export MINIMAL ?= yes
test: export RACE ?= no
test: ## the Go tests, a leader kill, and the SDKs whose interpreters are installed; needs only Go (RACE=yes)
	$(RUN) -group test $(MAKE) -k basic-stages

.PHONY: lint
lint: ## linters, types, generated code and API compatibility (TESTARGS='ruff shellcheck')
	$(TOOLS) lint
	$(RUN) lint scripts/check.sh $(or $(TESTARGS),$(LINT_GROUP))

.PHONY: ci
ci: export CI := true
ci: export RUN_TIMEOUT ?= 4800
ci: ## the gate before a merge: test with the race detector, lint and all stages below; needs root (TENTH=3)
	$(RUN) -group ci $(MAKE) test-stages

##@ Longer runs

.PHONY: test-all
test-all: ## every test of every stage, without reruns, before a release; needs root
	@TEST_GATE= scripts/stage.sh -group test-all $(MAKE) TIER=all all-stages

STAGE  ?= unit
IDLE   ?= 5
LOADED ?= 5
LOAD   ?= $(shell getconf _NPROCESSORS_ONLN)

.PHONY: flakes
flakes: ## repeat a stage, idle and beside a CPU load, and print failure rates (STAGE=e2e, or PACKAGES=./rpc; IDLE=5 LOADED=5)
	@scripts/flakes.sh '$(STAGE)' '$(IDLE)' '$(LOADED)' '$(LOAD)'

LONG_STAGES := sdk-python-oldest sdk-variants sdk-failover sso-providers chart-test package-test guest cost wide cases mutants fuzz sim sim-released sim-cluster chaos-long

.PHONY: all-stages
all-stages: test-stages
	@$(MAKE) -k $(LONG_STAGES)

# One installation for all stages, so that the only question comes at the start. -k continues after
# a build that fails.
.PHONY: test-stages
test-stages:
	$(TOOLS) lint unit e2e chaos python frameworks typescript-tests bundler openapi outbox
	@$(MAKE) precheck
	@$(MAKE) -k -j test-foreground test-background

# Stages with real processes run one after the other, and wait for much of their time. Stages that only
# compute use that time, at a low priority: at the lowest, any other load on the machine would starve them.
.PHONY: test-foreground test-background test-and-servers full-test
test-foreground:
	@$(MAKE) -k -j1 test-and-servers outbox e2e chaos rollout sdk-workflows
test-background:
	@nice -n 10 $(MAKE) -k -j1 lint seeds LINT_GROUP=late

# The SDK suites use little CPU, so they run beside the longest stage.
test-and-servers: test-build
	@$(MAKE) -k -j full-test server-suites
full-test:
	@$(MAKE) test MINIMAL=no RACE=yes

.PHONY: basic-stages own-suites server-suites unit-and-sdks
basic-stages: kill-leader
ifeq ($(MINIMAL),yes)
	@scripts/not-run.sh '$(if $(filter no,$(RACE)),race detector$(comma) )linters, simulators, end-to-end and fault tests, frameworks, bench/' 'make ci'
	@scripts/not-run.sh 'slow tests (scripts/slow-tests.txt)' 'make test-all'
endif
	@$(MAKE) -k -j unit own-suites
own-suites:
ifeq ($(MINIMAL),yes)
	@$(MAKE) -k -j -O test-build $$(for sdk in python typescript; do ! scripts/optional-sdk.sh $$sdk || echo sdk-$$sdk; done)
else
	@$(MAKE) -k -j -O sdk-python sdk-typescript
endif
server-suites:
	@$(MAKE) -k -j -O openapi python-frameworks
unit-and-sdks:
	@$(MAKE) -k -j unit sdks

##@ Stages of make ci (TIER=all runs all their slow tests, and ONLY='PATH TEST' selects one test)

.PHONY: precheck
precheck: ## the early checks of make lint, after whose failure make ci stops
	$(TOOLS) lint
	$(RUN) -required precheck scripts/check.sh early

# The binaries that tests run copy their panics into this file (cmd/taskraft/crashlog.go).
test-build chaos-build e2e: export CRASH_LOG := $(CURDIR)/.data/crashes.log

# Tests use a binary without profile-guided optimisation, which would compile everything once more.
.PHONY: test-build
test-build:
	$(TIMED) test-build scripts/build-progress.sh $(GOBUILD) -v -pgo off -o $(BIN) ./cmd/taskraft

.PHONY: unit
unit: ## Go tests in random order, with the race detector (PACKAGES=./rpc TESTARGS='-run Token' RACE=no)
	$(TOOLS) unit
	$(RUN) unit scripts/unit.sh $(TESTARGS)

.PHONY: kill-leader
kill-leader: test-build ## three real masters lose their leader under load, as in make demo
	$(TOOLS) gotestsum
	$(RUN) kill-leader env E2E_BINARY="$(CURDIR)/$(BIN)" scripts/gotest.sh kill-leader -count=1 ./e2e/demo $(TESTARGS)

# The SDK suites mostly wait, on ports of their own. -O keeps the output of each stage together.
.PHONY: sdks
sdks:
	@$(MAKE) -k -j -O sdk-python sdk-typescript openapi python-frameworks

.PHONY: seeds seeds-fsm seeds-cluster
seeds: seeds-cluster seeds-fsm ## the fixed seeds of the state machine and of whole clusters
seeds-fsm:
	$(RUN) seeds-fsm env GOGC=400 go run ./verify/sim/simulate -first 1 -seeds $(FSM_SEEDS) -for 0s $(TESTARGS)
seeds-cluster:
	$(RUN) seeds-cluster env GOGC=400 go test -vet=off ./verify/sim/clustersim -run TestSeeds -count=1 -timeout 0 -args -first 1 -seeds $(CLUSTER_SEEDS) -for 0s $(TESTARGS)

.PHONY: sdk-python
sdk-python: test-build ## the Python SDK, with the conformance cases (TESTARGS='-k steps')
	$(TOOLS) python
	$(RUN) sdk-python sdk/python/check.sh $(TESTARGS)

.PHONY: python-frameworks
python-frameworks: test-build outbox-relay ## Django and FastAPI under real servers (TESTARGS='-k outbox')
	$(TOOLS) frameworks
	$(RUN) python-frameworks sdk/python/check-frameworks.sh $(TESTARGS)

.PHONY: sdk-typescript
sdk-typescript: test-build ## the TypeScript SDK, with the conformance cases (TESTARGS=steps)
	$(TOOLS) typescript-tests
	$(RUN) sdk-typescript sdk/typescript/check.sh $(TESTARGS)

.PHONY: openapi
openapi: test-build ## requests generated from the OpenAPI document, against a real master (OPENAPI_EXAMPLES=200)
	$(TOOLS) openapi
	$(RUN) openapi server/web/tests/check.sh $(TESTARGS)

.PHONY: outbox
outbox: test-build ## the transactional outbox on PostgreSQL, PgBouncer, MariaDB and SQLite, with kills
	$(TOOLS) outbox
	$(RUN) outbox env E2E_BINARY="$(CURDIR)/$(BIN)" scripts/gotest.sh -C outbox/taskraft-outbox outbox -count=1 ./... $(TESTARGS)

# PGO=off is for the pages whose examples call make build.
.PHONY: e2e
e2e: test-build ## real masters and workers, real kills (TESTARGS='-run Failover' PARALLEL=1)
	$(TOOLS) e2e python
	$(RUN) e2e env PGO=off E2E_BINARY="$(CURDIR)/$(BIN)" scripts/gotest.sh -v e2e -count=1 -parallel $(PARALLEL) ./e2e $(TESTARGS)

.PHONY: chaos-build
chaos-build:
	$(TOOLS) chaos
	$(TIMED) chaos-build $(GOBUILD) -tags chaos -o bin/taskraft-chaos ./cmd/taskraft
	@go build -o bin/chaos ./e2e/chaos

.PHONY: chaos
chaos: chaos-build ## real processes, real faults, a checked history (CHAOSARGS='-for 10m -only "kill leader"')
	$(if $(filter file,$(origin CHAOSARGS)),$(RUN),$(LONG)) chaos bin/chaos -taskraft bin/taskraft-chaos -seed $(CHAOS_SEED) $(CHAOSARGS)

.PHONY: rollout
rollout: test-build ## restart all masters and replace all workers under load, beside a released version
	$(RUN) rollout scripts/rollout.sh $(TESTARGS)

# The tools have a newer Node where the system's is too old.
WITH_NODE = env PATH="$(CURDIR)/.tools/bin:$$PATH"

.PHONY: failover-build
failover-build:
	$(TOOLS) python typescript chaos
	$(TIMED) failover-build $(WITH_NODE) sh -c "(cd sdk/typescript && node build.mjs) && $(GOBUILD) -o bin/failover ./e2e/failover"

.PHONY: sdk-workflows
sdk-workflows: test-build failover-build ## the same workflow cases in every SDK, with kills (TESTARGS='-children 10000')
	$(TOOLS) gotestsum ingress bundler
	$(RUN) sdk-workflows $(WITH_NODE) E2E_BINARY="$(CURDIR)/$(BIN)" scripts/gotest.sh workflows -count=1 ./e2e/workflows $(TESTARGS)

##@ Stages that make test-all adds

.PHONY: sdk-python-oldest
sdk-python-oldest: test-build ## the Python SDK's transport with the oldest libraries that it accepts; needs a C compiler
	$(TOOLS) python
	$(RUN) sdk-python-oldest sdk/python/check-oldest.sh $(TESTARGS)

.PHONY: sdk-variants
sdk-variants: test-build failover-build ## the workflow cases bundled with esbuild, and under anyio and uvloop
	$(TOOLS) gotestsum frameworks
	$(RUN) sdk-variants $(WITH_NODE) E2E_BINARY="$(CURDIR)/$(BIN)" scripts/gotest.sh variants -count=1 ./e2e/workflows -run TestWorkflows \
		-languages bundled,anyio,uvloop $(TESTARGS)

.PHONY: sdk-failover
sdk-failover: test-build failover-build ## no call fails in any SDK when masters with tokens restart or freeze
	$(RUN) sdk-failover $(WITH_NODE) bin/failover -taskraft $(BIN) -tokens -faults restart,freeze -rounds 3

.PHONY: sso-providers
sso-providers: test-build ## single sign-on with real Keycloak, and workloads with a real Kubernetes API server (about 13 minutes)
	$(TOOLS) gotestsum keycloak kubernetes
	$(RUN) sso-providers env SLOW_TESTS= E2E_BINARY="$(CURDIR)/$(BIN)" scripts/gotest.sh -v sso-providers -count=1 ./e2e \
		-run 'TestKeycloakSignIn|TestKubernetesWorkloadIdentity' $(TESTARGS)

.PHONY: chart-test
chart-test: test-build ## the Helm chart with a real Kubernetes API server, Helm and Traefik (as root)
	$(TOOLS) gotestsum chart python
	$(RUN) chart-test env SLOW_TESTS= E2E_BINARY="$(CURDIR)/$(BIN)" scripts/gotest.sh -v chart-test -count=1 ./e2e \
		-run 'TestChartBehindTraefik|TestChartGrowsVolumes' $(TESTARGS)

.PHONY: package-test
package-test: build ## install the packages of a release and run its images, in memory only (as root)
	$(TOOLS) gotestsum
	$(RUN) package-test env E2E_BINARY="$(CURDIR)/$(BIN)" scripts/package-test.sh

.PHONY: guest
guest: test-build ## the package under a real kernel and systemd: crashes, OOM kills, reboots and power cuts (as root)
	$(TOOLS) guest
	$(RUN) guest scripts/guest.sh $(TESTARGS)

.PHONY: cost
cost: test-build ## a task's allocations, bytes and instructions are less than 5 % above the newest release's
	$(RUN) cost scripts/cost.sh

.PHONY: wide wide-build
wide: test-build wide-build ## the rows of make bench-wide at their small sizes give right results; no time is checked
	$(RUN) wide $(WITH_NODE) bin/wide -taskraft $(BIN) -small -rounds 1 $(TESTARGS)
wide-build:
	$(TOOLS) python typescript
	$(TIMED) wide-build $(WITH_NODE) sh -c "node sdk/typescript/build.mjs && $(GOBUILD) -o bin/wide ./e2e/wide"

.PHONY: cases
cases: export PACKAGE_TIMEOUT ?= 90m
cases: build ## the known failure cases of other queues at full size (about half an hour)
	$(TOOLS) gotestsum
	$(LONG) cases sh -c 'scripts/gotest.sh -v cases-fsm ./fsm -count=1 -full -run "FencesNeverRepeat|DespiteLostResponses|RetentionBounds|CountersEqual" && \
		E2E_BINARY="$(CURDIR)/$(BIN)" scripts/gotest.sh -v cases-e2e ./e2e -count=1 -changes 1000 -run ConsumeThroughLeaderChanges'

.PHONY: mutants
mutants: ## seed known bugs one at a time; the simulators must find each (TESTARGS='M5 S9')
	$(LONG) mutants scripts/mutants.sh $(TESTARGS)

.PHONY: fuzz
fuzz: ## every fuzz target for FUZZTIME (default 20s)
	$(LONG) fuzz scripts/fuzz.sh $(FUZZTIME)

.PHONY: sim
sim: ## new seeds of the state machine, compared with the model, for SIMTIME (default 1m)
	$(LONG) sim go run ./verify/sim/simulate -for $(SIMTIME) -cover

.PHONY: sim-released
sim-released: ## this version and the newest release decide alike on new seeds of each other's simulator (TESTARGS='SEEDS FIRST')
	$(LONG) sim-released scripts/sim-released.sh $(or $(TESTARGS),300)

.PHONY: sim-cluster
sim-cluster: ## new seeds of whole clusters with Raft, in virtual time, for SIMTIME
	$(LONG) sim-cluster go test ./verify/sim/clustersim -run TestSeeds -count=1 -timeout 0 -v -args -first $$RANDOM$$RANDOM -for $(SIMTIME) -cover

.PHONY: chaos-long
chaos-long: chaos-build ## chaos for 10 minutes per cluster, with the slow faults
	$(RUN) chaos-long bin/chaos -taskraft bin/taskraft-chaos -for 10m -long -history

##@ Outside the test tiers

.PHONY: soak
soak: test-build ## memory, files and descriptors stay level under small limits, for SOAKTIME (default 1h)
	$(LONG) soak go run ./e2e/soak -taskraft $(BIN) -for $(SOAKTIME)

##@ Benchmarks

.PHONY: bench
bench: build ## load a cluster of three processes that it starts itself (BENCHARGS=…)
	$(TIMED) bench $(BIN) bench --start 3 $(or $(BENCHARGS),--producers 64 --batch 1 --slots 64 --payload 256 --duration 10s)

.PHONY: bench-failover
bench-failover: build failover-build ## how long each SDK waits when a master is lost (BENCHARGS='-rounds 50', '-proxy nginx', or '-load 1h')
	$(if $(findstring -proxy,$(BENCHARGS)),$(TOOLS) ingress)
	$(TIMED) bench-failover $(WITH_NODE) bin/failover -taskraft $(BIN) $(BENCHARGS)

.PHONY: bench-peers
bench-peers: build ## Taskraft and its peers on the same work, side by side (BENCHARGS=…)
	$(TIMED) bench-peers scripts/bench-peers.sh $(BENCHARGS)

.PHONY: bench-collector
bench-collector: build ## CPU time and memory of PostgreSQL inserts in each SDK, singly and through a collector (BENCHARGS='-sdk go')
	$(TOOLS) collector
	@$(WITH_NODE) node sdk/typescript/build.mjs
	@go -C bench build -o ../bin/bench-collector ./collector
	@go -C bench build -o ../bin/bench-collector-worker ./collector/goworker
	$(TIMED) bench-collector $(WITH_NODE) bin/bench-collector -taskraft $(BIN) $(BENCHARGS)

.PHONY: bench-scale
bench-scale: build ## how cost grows with backlog, workers, queues, payloads, masters (SCALEARGS='-short')
	@$(GOBUILD) -o bin/scale ./e2e/scale
	$(TIMED) bench-scale bin/scale -taskraft $(BIN) $(SCALEARGS)

.PHONY: bench-wide
bench-wide: build wide-build ## CPU time of each feature in each SDK, HTTP, the CLI and the dashboard, against a floor (BENCHARGS='-only python -seed 7')
	$(TIMED) bench-wide $(WITH_NODE) bin/wide -taskraft $(BIN) $(BENCHARGS)

# With its symbols, which perf needs.
.PHONY: bench-budget
bench-budget: ## microseconds of CPU per lifecycle, stage by stage; needs perf (BENCHARGS='--batch 500 …')
	@go build -pgo $(PGO) -o bin/symbols/taskraft ./cmd/taskraft
	$(TIMED) bench-budget go run ./e2e/budget bin/symbols/taskraft $(or $(BENCHARGS),--producers 64 --batch 1 --slots 64)

.PHONY: bench-idle
bench-idle: build ## what an idle cluster with 100 workers uses: 20 s of CPU, and memory
	@$(GOBUILD) -o bin/scale ./e2e/scale
	$(TIMED) bench-idle bin/scale -taskraft $(BIN) -only idle $(SCALEARGS)

.PHONY: bench-dashboard
bench-dashboard: build ## how soon an open dashboard page shows a change, in Chromium
	$(TOOLS) e2e
	$(TIMED) bench-dashboard env E2E_BINARY="$(CURDIR)/$(BIN)" go test ./e2e -run '^$$' -bench DashboardUpdate -benchtime 20x $(BENCHARGS)

.PHONY: bench-compare
bench-compare: ## Go benchmarks of the tree against BASE (default HEAD), by benchstat
	$(TOOLS) generate
	$(TIMED) bench-compare scripts/bench-compare.sh $(BASE)

.PHONY: profile
profile: ## record anew the CPU profile by which the binary is optimised
	$(TIMED) profile scripts/profile.sh

##@ Maintenance

.PHONY: tools
tools: ## install the tools of make lint and make generate
	$(TIMED) tools scripts/install-tools.sh

.PHONY: generate
generate: ## regenerate all generated files
	$(TOOLS) generate
	$(TIMED) generate scripts/generate.sh

.PHONY: update-tzdata
update-tzdata: ## embed the newest time zone database; a step of every release
	$(TOOLS) generate
	scripts/update-tzdata.sh
	@$(MAKE) generate

.PHONY: docs
docs: ## build the manual as a website in .data/site (scripts/docs.sh serve shows it)
	$(TIMED) docs scripts/docs.sh

.PHONY: screenshots
screenshots: test-build ## take the manual's pictures of the dashboard again, from a real cluster (about 9 minutes)
	$(TOOLS) e2e python
	$(TIMED) screenshots env E2E_BINARY="$(CURDIR)/$(BIN)" SCREENSHOTS="$(CURDIR)/docs/img" go test -tags screenshots -count=1 -timeout 30m ./e2e -run TestTakeScreenshots $(TESTARGS)

.PHONY: recheck
recheck: ## check a recorded history again (DIR=.data/chaos/…)
	$(TIMED) recheck go run ./verify/checker/check $(DIR)

.PHONY: outbox-relay
outbox-relay: ## build bin/taskraft-outbox, the relay of the transactional outbox
	$(TIMED) outbox-relay go -C outbox/taskraft-outbox build -ldflags '$(LDFLAGS)' -o "$(CURDIR)/bin/taskraft-outbox" .

.PHONY: release
release: ## fill dist/ with archives, packages, wheels, npm packages, images and the chart (VERSION=v1.0.0, MINISIGN_KEY=FILE to sign them)
	$(TIMED) release scripts/release.sh $(VERSION)

.PHONY: freeze
freeze: ## register a released commit, and add the test data that its code writes (COMMIT=v1.1.0)
	$(TIMED) freeze scripts/freeze.sh $(COMMIT)

.PHONY: clean
clean: ## remove build output and all local data (not .tools)
	$(TIMED) clean rm -rf bin .data taskraft-dev

# Another name for make lint.
.PHONY: check
check: lint
