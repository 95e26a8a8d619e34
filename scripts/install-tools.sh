#!/usr/bin/env bash
# install-tools.sh [GROUP...]: installs the missing tools of each group (default: generate lint).
#
#   gotestsum   the runner of Go tests
#   generate    protoc, the Go tools pinned in tools/go.mod, and a virtual environment with tzdata
#   docs        a virtual environment with tools/docs/requirements.txt (MkDocs), and TypeDoc
#   lint        generate and docs, plus ruff, mypy, griffe, oxlint, buf, tsc and shellcheck
#   unit        a C compiler for the race detector, promtool, and the languages of the webhook examples
#   e2e         Chromium, axe-core, tmux, strace, ip, and the programs that the manual's examples call;
#               with micromamba also rclone, as an S3-compatible server
#   chaos       ip, which partitions networks
#   ingress     nginx, HAProxy and ip; with micromamba also Traefik
#   python      a virtual environment with tools/requirements.txt
#   frameworks  Django, FastAPI, Flask, their servers, Pydantic AI and PostgreSQL
#   typescript  the SDK's dependency ws, its compiler and its test libraries
#   bundler     also esbuild
#   typescript-tests  also Deno, Bun, and the frameworks of its recipes
#   openapi     a virtual environment with tools/openapi/requirements.txt (Schemathesis)
#   outbox      PostgreSQL, PgBouncer and MariaDB
#   kubernetes  python, Node, and with micromamba kube-apiserver, kubectl and etcd, which issue workloads' JWTs
#   chart       ip, the CRDs of Traefik and the Gateway API, and with micromamba Kubernetes, Helm and Traefik
#   keycloak    Chromium, Java, Maven, and Keycloak from Maven Central, at which people sign in
#   guest       QEMU, and the programs that build its disk
#   release     the builders of the Python and npm packages
#   peers       the servers of make bench-peers; with micromamba also RabbitMQ
#   celery, bullmq  these libraries and Redis, for its comparisons of the SDKs
#   collector   PostgreSQL and its drivers, for make bench-collector
#   workflows   Restate, DBOS, PostgreSQL and ip, for its comparison of workflows
#
# The groups unit, e2e and typescript-tests have only what the tests use that PACKAGES, ONLY and TESTARGS select.
# With MINIMAL=yes, as in make test, nothing comes from Debian, and there is no question.
#
# Go, Python and npm packages are installed once for all clones, into ~/.cache/taskraft/tools, and .tools/
# links to them. So are servers, which are only unpacked (scripts/unpack-deb.sh), so no system service
# starts. Other programs are Debian packages, installed as root or through sudo. What Debian lacks comes
# from conda-forge, if micromamba is installed. Without micromamba, the tests that need it are skipped,
# and with CI set the script fails.
#
# The script first prints its plan. On a terminal it then asks. INSTALL=yes skips the question, and
# INSTALL=no makes it fail instead of installing anything from Debian, PyPI, conda-forge, npm or Maven Central.
set -euo pipefail
cd "$(dirname "$0")/.."
export PATH=$PWD/.tools/bin:$PATH
# shellcheck source=scripts/tool-cache.sh
source scripts/tool-cache.sh

die() {
	echo "install-tools: $*" >&2
	exit 1
}
have() { command -v "$1" >/dev/null; }
have go || die "Go is not installed: see https://go.dev/doc/install"
[[ ${INSTALL:-yes} =~ ^(yes|no)$ ]] || die "INSTALL=$INSTALL: want yes or no"

# The plan. These are strings, because bash 3.2 (macOS) rejects empty arrays under set -u.
go_tools='' packages='' unpack='' venvs='' npm_sets='' conda_sets='' keycloak='' crds=''

# add LIST WORD...: appends the words that the list does not have yet.
add() {
	local list=$1 word
	shift
	for word; do
		[[ "${!list} " == *" $word "* ]] || printf -v "$list" '%s %s' "${!list}" "$word"
	done
}

# program NAME PACKAGE...: plans to install the Debian packages if the program is missing.
program() { have "$1" || add packages "${@:2}"; }

# The unpacked servers depend on the libraries of this release of the system.
servers=$(cached servers "$(cat /etc/os-release 2>/dev/null || true)")

use_servers() {
	[[ -d $servers/bin ]] || return 0
	touch "$servers"
	link_into .tools "$servers/debian"
	link_into .tools/bin "$servers"/bin/*
}

# server NAME PACKAGE: plans to unpack the Debian package if the program is missing.
server() {
	use_servers
	have "$1" || add unpack "$2"
}

postgresql() { compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || server initdb postgresql; }

python=${PYTHON:-python3}

# requirements VENV: prints the name of the file that pins the packages of .tools/VENV.
requirements() { if [[ $1 == venv ]]; then echo tools/requirements.txt; else echo "tools/$1/requirements.txt"; fi; }

# conda_packages NAME: prints the packages from conda-forge in .tools/NAME.
conda_packages() {
	case $1 in
	rclone) echo rclone=1.73.3 ;; # Debian's has no S3 server
	kubernetes) echo kubernetes-server=1.34.3 kubernetes-client=1.34.3 etcd=3.4.16 ;;
	helm) echo kubernetes-helm=3.19.0 ;;
	traefik) echo traefik=3.7.1 ;;
	rabbitmq) echo rabbitmq-server=4.2.5 ;; # Debian's is older than 4.2
	esac
}

have_conda() {
	have micromamba && return
	[[ -z ${CI:-} ]] || die "micromamba is not on the PATH, and CI skips no test: it installs rclone and Traefik"
	return 1
}

# conda_set NAME: plans to install these packages if they are missing or have other versions.
conda_set() { ! have_conda || use "$1" "$(conda_packages "$1")" || add conda_sets "$1"; }

# venv_pins NAME: prints everything that the virtual environment depends on.
venv_pins() {
	"$python" -c 'import sys; print(sys.base_prefix, sys.version_info[:2])' 2>/dev/null || true
	cat "$(requirements "$1")"
}

use_venv() { use "$1" "$(venv_pins "$1")" && ".tools/$1/bin/python" -c '' 2>/dev/null; }

# venv NAME: plans to create the virtual environment if it is missing, broken or has other versions.
venv() {
	! use_venv "$1" || return 0
	add venvs "$1"
	"$python" -c 'import ensurepip' 2>/dev/null || add packages python3-venv
}

# npm_packages SET: prints the pinned packages of .tools/SET.
npm_packages() {
	case $1 in
	axe) echo axe-core@4.14.2 ;;
	typescript) echo openapi-typescript@7.13.0 typescript@5.9.3 ;; # openapi-typescript needs the API of TypeScript 5
	bullmq) echo bullmq@6.9.14 ioredis@6.2.0 ;;
	workflows) echo @restatedev/restate-server@1.8.1 @restatedev/restate-sdk{,-clients}@1.18.4 @dbos-inc/dbos-sdk@5.3.0 ;;
	pg) echo pg@8.23.1 ;;
	faktory) echo faktory-worker@4.7.1 ;;
	typedoc) echo typedoc@0.28.20 typescript@6.0.3 ;; # TypeDoc needs the API of TypeScript 6
	linters) echo oxlint@1.101.0 @bufbuild/buf@1.76.0 ;;
	recipes) # what the TypeScript SDK's recipes are tested with. OpenTelemetry's SDK rejects its API 1.10.
		echo express@5.3.0 next@16.5.3 react@19.3.1 react-dom@19.3.1 @nestjs/{core,common,platform-express}@12.9.0 \
			reflect-metadata@0.2.2 rxjs@7.8.2 esbuild@0.28.2 jest@30.5.2 vitest@5.1.2 zod@4.7.4 \
			@opentelemetry/api@1.9.1 @opentelemetry/sdk-trace-node@2.12.2 @sentry/node@11.31.0 standardwebhooks@1.4.2 undici@8.14.1 knex@3.3.0 pg@8.23.1
		;;
	runtimes) echo deno@2.9.10 bun@1.5.0 ;;
	node) echo node@26.15.1 npm@12.2.3 ;; # Debian's npm runs only on Debian's Node
	sdk-typescript) # the newest ws of the SDK's range, and its devDependencies
		echo ws@8.23.4 "$(sed -n '/"devDependencies"/,/}/s/^ *"\(.*\)": "\(.*\)".*/\1@\2/p' sdk/typescript/package.json | xargs)"
		;;
	esac
}

use_npm() {
	use "$1" "$(npm_packages "$1")" || return
	[[ $1 != node ]] || { link_into .tools/bin "$PWD"/.tools/node/node_modules/.bin/{node,npm} && hash -r; }
}

# npm_set SET...: plans to install the sets that are missing or have other versions.
npm_set() {
	local set
	program npm npm
	if [[ -L .tools/bin/node ]] || ! node -e 'process.exit(+(parseInt(process.versions.node) < 26))' 2>/dev/null; then
		set -- node "$@"
	fi
	for set; do use_npm "$set" || add npm_sets "$set"; done
}

keycloak_artifact=org.keycloak:keycloak-quarkus-dist:26.7.3:tar.gz

# The Go modules that contain the CustomResourceDefinitions of the Gateway API and of Traefik.
gateway_module=sigs.k8s.io/gateway-api@v1.5.1
traefik_module=github.com/traefik/traefik/v3@v3.7.11

# The Go tools depend on their versions and on the compiler.
go_pins() { go version && cat tools/go.mod tools/go.sum; }

use_go() { use "go-${1##*/}" "$(go_pins)" && link_into .tools "$PWD/.tools/go-${1##*/}"/bin/*; }

# go_tool PATTERN: plans to build these packages of tools/go.mod if they are missing or have other versions.
go_tool() { use_go "$1" || add go_tools "$1"; }

plan_unit() {
	local cc selected
	plan gotestsum
	cc=$(go env CC)
	[[ ${RACE:-} == no ]] || program "${cc%% *}" gcc libc6-dev
	[[ ${MINIMAL:-} != yes ]] || return 0
	# shellcheck disable=SC2086 # a list of patterns
	selected=$(go list -e -find ${PACKAGES:-./...})
	if grep -qE '/worker/(post|command)$' <<<"$selected"; then
		program python3 python3
		program git git
	fi
	if grep -q '/worker/post$' <<<"$selected"; then
		program php php-cli
		program ruby ruby
		program node nodejs
	fi
	! grep -q '/web$' <<<"$selected" || server promtool prometheus
}

# e2e_runs PATTERN: reports whether the name of a selected end-to-end test matches the pattern.
e2e_runs() {
	local run=. flag="-run[ =][\"']?([^ /\"']+)"
	[[ ! ${TESTARGS:-} =~ $flag ]] || run=${BASH_REMATCH[1]}
	[[ ${ONLY:-} != *' '* ]] || run="^${ONLY#* }\$"
	sed -n 's/^func \(Test[^(]*\).*/\1/p' e2e/*_test.go | grep -E -e "$run" | grep -E "$1" >/dev/null
}

plan_e2e() {
	plan gotestsum
	plan chaos
	program python3 python3
	program curl curl
	program ps procps
	program git git
	if e2e_runs 'Dashboard|Login|UICommand|Keycloak'; then
		program chromium chromium fonts-dejavu-core
		npm_set axe
	fi
	! e2e_runs 'Install|SDK|Workload|PageExamples' || plan release
	! e2e_runs Ingress || plan ingress
	! e2e_runs OpenAPI || npm_set typescript
	! e2e_runs Faktory || npm_set faktory
	! e2e_runs 'WebhooksPage|PageExamples' || program php php-cli
	! e2e_runs TestTop || program tmux tmux
	! e2e_runs 'Sync|PackageUnits' || program strace strace
	! e2e_runs RunMatches || program parallel parallel
	! e2e_runs 'HistoryOutlives|DisasterDrill' || conda_set rclone
}

plan() {
	case $1 in
	gotestsum) go_tool gotest.tools/gotestsum ;;
	generate)
		go_tool tool
		venv tzdata
		program protoc protobuf-compiler libprotobuf-dev
		[[ $(command -v protoc) != /usr/bin/protoc || -e /usr/include/google/protobuf/duration.proto ]] || add packages libprotobuf-dev
		;;
	lint)
		plan generate
		plan python
		plan docs
		npm_set linters sdk-typescript
		program shellcheck shellcheck
		program git git
		;;
	unit | e2e) "plan_$1" ;;
	chaos) program ip iproute2 ;;
	ingress)
		program ip iproute2
		server nginx nginx
		server haproxy haproxy
		conda_set traefik
		;;
	python)
		program openssl openssl
		venv venv
		;;
	frameworks)
		venv frameworks
		postgresql
		;;
	docs)
		venv docs
		npm_set typedoc sdk-typescript
		;;
	openapi) venv openapi ;;
	typescript)
		npm_set sdk-typescript
		program ps procps
		program openssl openssl
		;;
	bundler)
		plan typescript
		npm_set recipes
		;;
	typescript-tests)
		plan typescript
		[[ ${MINIMAL:-} != yes ]] || return 0
		program git git
		# shellcheck disable=SC2046,SC2086 # lists of words
		npm_set $(sdk/typescript/selected-tests.sh ${TESTARGS:-} | cut -s -d ' ' -f 2-)
		;;
	outbox)
		plan gotestsum
		postgresql
		[[ -x /usr/sbin/mariadbd ]] || server mariadbd mariadb-server
		[[ -x /usr/sbin/pgbouncer ]] || server pgbouncer pgbouncer
		;;
	kubernetes)
		plan python
		npm_set sdk-typescript
		program jq jq
		conda_set kubernetes
		;;
	chart)
		program ip iproute2
		program curl curl
		program openssl openssl
		program python3 python3
		conda_set kubernetes
		conda_set helm
		conda_set traefik
		use crds "$gateway_module $traefik_module" || crds="$gateway_module $traefik_module"
		;;
	keycloak)
		program chromium chromium fonts-dejavu-core
		program java default-jre-headless
		use keycloak "$keycloak_artifact" || { keycloak=$keycloak_artifact && program mvn maven; }
		;;
	guest)
		program qemu-system-x86_64 qemu-system-x86
		program debootstrap debootstrap
		program mke2fs e2fsprogs
		;;
	release)
		venv venv
		npm_set sdk-typescript
		;;
	celery)
		server redis-server redis-server
		venv celery
		;;
	bullmq)
		server redis-server redis-server
		npm_set bullmq sdk-typescript
		;;
	workflows)
		postgresql
		program ip iproute2
		npm_set workflows sdk-typescript
		;;
	collector)
		plan frameworks
		npm_set pg sdk-typescript
		;;
	peers)
		postgresql
		server redis-server redis-server
		server beanstalkd beanstalkd
		conda_set rabbitmq
		;;
	*) die "there is no group $1: the head of scripts/install-tools.sh lists them" ;;
	esac
}

# confirm: prints the plan, and exits unless it may be carried out.
confirm() {
	local set answer
	{
		echo "install-tools: missing:"
		[[ -z $packages ]] || echo "  Debian packages, to install system-wide:$packages"
		[[ -z $unpack ]] || echo "  Debian packages, to unpack (no service starts):$unpack"
		for set in $venvs; do echo "  from PyPI, for $set: $(grep -oE '^[^# ]+' "$(requirements "$set")" | xargs)"; done
		for set in $conda_sets; do echo "  from conda-forge, for $set: $(conda_packages "$set")"; done
		for set in $npm_sets; do echo "  from npm, for $set: $(npm_packages "$set")"; done
		[[ -z $keycloak ]] || echo "  from Maven Central: $keycloak"
		[[ -z $crds ]] || echo "  Go modules, for their CRDs: $crds"
		[[ -z $unpack$venvs$conda_sets$npm_sets$keycloak$crds ]] || echo "  Everything that is not system-wide goes into $tool_cache."
	} >&2
	[[ ${INSTALL:-} != no ]] || die "nothing was installed, because INSTALL=no"
	if [[ ${MINIMAL:-} == yes ]]; then
		[[ -z $packages$unpack ]] || die "nothing was installed, because make test leaves the system alone"
	elif [[ -z ${INSTALL:-} && -t 0 ]]; then
		read -r -p "Install them? [Y/n] " answer || answer=n
		[[ $answer =~ ^([Yy].*)?$ ]] || die "nothing was installed"
	fi
}

install_debian() {
	have apt-get || die "this system has no apt-get: install the equivalents of$packages$unpack yourself"
	if ((EUID != 0)) && ! sudo -n true 2>/dev/null; then
		{ [[ -t 0 ]] && sudo -v; } || die "apt-get needs root: run this on a terminal as a user with sudo, or have these installed:$packages$unpack"
	fi
	scripts/apt.sh update -qq
	# shellcheck disable=SC2086 # lists of words
	{
		[[ -z $packages ]] || scripts/apt.sh install -y -qq --no-install-recommends $packages >/dev/null
		[[ -z $unpack ]] || scripts/unpack-deb.sh "$servers" $unpack
	}
	use_servers
}

# The installers fill the new directory DIR with the set NAME: see provide in scripts/tool-cache.sh.

install_conda() {
	# shellcheck disable=SC2046 # a list of words
	micromamba create --quiet --yes --prefix "$2" --override-channels --channel conda-forge $(conda_packages "$1") >/dev/null
}

install_venv() {
	"$python" -c 'import sys; sys.exit(sys.version_info < (3, 15))' || die "$python is older than 3.15: set PYTHON to a newer one"
	"$python" -m venv "$2"
	PIP_ROOT_USER_ACTION=ignore "$2/bin/python" -m pip install --quiet --disable-pip-version-check -r "$(requirements "$1")"
}

# Restate's package depends on Scarf, which would report the installation.
install_npm() {
	# shellcheck disable=SC2046 # a list of words
	SCARF_ANALYTICS=false npm install --loglevel=error --no-fund --no-audit --no-package-lock --prefix "$2" $(npm_packages "$1") >/dev/null
}

# Keycloak's build step runs here, because it would otherwise change the shared directory at every start.
install_keycloak() {
	mvn --batch-mode --quiet org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy -Dartifact="$keycloak_artifact" -DoutputDirectory="$2"
	tar -xzf "$2"/*.tar.gz -C "$2" --strip-components 1 --no-same-owner
	rm "$2"/*.tar.gz
	"$2/bin/kc.sh" build --db dev-file >/dev/null
}

# module_dir MODULE@VERSION: downloads the Go module, and prints its directory.
module_dir() { go -C / mod download -json "$1" | sed -n 's/^[[:space:]]*"Dir": "\(.*\)",$/\1/p' | grep .; }

install_crds() {
	local gateway traefik
	gateway=$(module_dir "$gateway_module")
	traefik=$(module_dir "$traefik_module")
	mkdir "$2"
	cp "$gateway"/config/crd/standard/*.yaml "$traefik/docs/content/reference/dynamic-configuration/kubernetes-crd-definition-v1.yml" "$2"
}

install_go() {
	echo "install-tools: building $(go -C tools list "$3" | sed 's|.*/||' | xargs)"
	GOGC=400 GOBIN=$2/bin go -C tools install "$3"
	[[ $3 != tool ]] || rm "$2/bin/gotestsum" # a set of its own, so that make quick need not build the others
}

# Each set is looked for again, because another clone may have installed it while this one waited for the lock.
install_missing() {
	local set
	[[ -z $packages$unpack ]] || install_debian
	for set in $conda_sets; do use "$set" "$(conda_packages "$set")" || provide "$set" "$(conda_packages "$set")" install_conda; done
	[[ -z $keycloak ]] || use keycloak "$keycloak" || provide keycloak "$keycloak" install_keycloak
	[[ -z $crds ]] || use crds "$crds" || provide crds "$crds" install_crds

	# The three installers run concurrently. A pipeline waits for all of them, fails if one does, and unlike
	# background jobs stops on Ctrl-C.
	for set in $venvs; do
		use_venv "$set" || provide "$set" "$(venv_pins "$set")" install_venv
	done | for set in $npm_sets; do
		use_npm "$set" || provide "$set" "$(npm_packages "$set")" install_npm
		use_npm "$set"
	done | for set in $go_tools; do
		use_go "$set" || provide "go-${set##*/}" "$(go_pins)" install_go "$set"
		use_go "$set"
	done
}

(($# > 0)) || set -- generate lint
[[ -L .tools/debian || ! -e .tools/debian ]] || rm -rf .tools/debian .tools/bin # unpacked by a commit without the cache
mkdir -p .tools/bin
for group; do plan "$group"; done
[[ -z $packages$unpack$venvs$npm_sets$conda_sets$keycloak$crds ]] || confirm
[[ -z $packages$unpack$venvs$npm_sets$conda_sets$keycloak$crds$go_tools ]] || with_cache_locked install_missing
link_into .tools/bin "$PWD/.tools/traefik/bin/traefik"

# The compiler and the test libraries are kept with the other tools, not among the sources.
modules=sdk/typescript/node_modules
# For a project that links to this checkout, build.mjs may have installed ws alone. The tools include ws.
[[ ! -d .tools/sdk-typescript || -L $modules || $(ls $modules 2>/dev/null) != ws ]] || rm -r $modules
if [[ -d .tools/sdk-typescript && (-L $modules || ! -e $modules) ]]; then
	target=../../.tools/sdk-typescript/node_modules
	[[ $(readlink $modules) == "$target" ]] || ln -sfn "$target" $modules
fi
