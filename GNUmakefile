# `make` lists the targets. Each target installs what it needs, except micromamba.
.DEFAULT_GOAL := help
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
MAKEFLAGS += --no-print-directory
.NOTPARALLEL:
# As in a release. All targets then share one build of the dependencies, apart from that for the race detector.
export CGO_ENABLED ?= 0
export GOFLAGS := $(GOFLAGS) $(shell cat tools/goflags)

# Each suite runs only the tests whose names match RUN. test-unit and test-lab look in the packages that match PKG.
PKG ?= ./...
RUN ?=
BENCH ?= .
# INCUS=7 runs test-lab on Incus 7.0, even if this machine has another release. INCUS=newest takes the newest that Debian has, also for test.
INCUS ?=
DEBIAN ?= 13
IMAGES ?= public
# The provider and the engine keep their tests on a real Incus in other packages.
lab_packages := $(PKG) $(if $(filter ./internal/provider ./internal/provider/ ./internal/provider/...,$(PKG)),./internal/test/acceptance)
lab_packages += $(if $(filter ./internal/rollout ./internal/rollout/,$(PKG)),./internal/rollout/labtest)
on_incus7 := $(if $(filter 7 newest,$(INCUS)),tools/incus7)
suite := RUN='$(RUN)' tools/suite

.PHONY: help
help: ## list these targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: demo
demo: lab-needs packages ## deploy, update and roll back a stack and Apps on a private Incus server (KEEP=1 keeps the App and the server)
	@tools/demo

.PHONY: compose-check
compose-check: ## run `homelabops init` in DIR: print a configuration for its Compose projects (needs no Incus and no root)
	@go build -o bin/compose-check/homelabops .
	@cd '$(or $(DIR),examples/stacks)' && '$(CURDIR)/bin/compose-check/homelabops' init

.PHONY: install
install: ## build the provider and install it for terraform init and tofu init (MIRROR=~/.terraform.d/plugins), and as the command homelabops (BINDIR=~/.local/bin)
	@tools/install

.PHONY: install-runner
install-runner: ## build the provider for remote runs, and put it into the folder CONFIGURATION (PLATFORM=linux_amd64, RUNNER_CLI=terraform)
	$(if $(CONFIGURATION),,$(error Set CONFIGURATION to the folder of your Terraform configuration))
	@platform='$(or $(PLATFORM),linux_amd64)'; GOOS=$${platform%_*} GOARCH=$${platform#*_} tools/install

.PHONY: test
test: ## run the tests in memory, and the main flows on a real Incus if this machine can run one
	@$(suite) $@

.PHONY: check
check: lab-needs micromamba npm setup ## the gate of a release: test, lint, docs, races, mutants, killed applies, the package, and tools/gate.txt
	@$(suite) $@

.PHONY: test-all
test-all: lab-needs micromamba npm setup ## run all tests except those of torture and test-host
	@$(suite) $@

.PHONY: test-fresh
test-fresh: packages ## run install and what CI runs in a minimal Debian without caches (DEBIAN=12 or 13; TARGETS=docs runs only that)
	@tools/fresh '$(DEBIAN)' $(TARGETS)

.PHONY: test-docker
test-docker: lab-needs setup ## run the same Compose files in a real Docker and as stacks, and compare what the services see
	@$(suite) $@

# The stand-ins for the images of test-public.
public_images := ^(application-(heimdall|server|jellyfin|immich-.*|nextcloud)|official-(caddy|postgres|miniflux|grafana|prometheus|valkey|restic)|immich-postgres)/
public_server := $(if $(filter lab,$(IMAGES)),HOMELABOPS_IMAGES='$(public_images)' tools/incus7,HOMELABOPS_IMAGES='^$$' tools/incus7 --online)

.PHONY: test-public
test-public: setup ## run the README's stack, the home server and the examples of stacks with their public images (IMAGES=lab takes stand-ins, offline)
	$(if $(filter-out public lab,$(IMAGES)),$(error IMAGES must be public or lab))
	@tools/setup --online
	$(public_server) tools/with-lab go test -tags lab -count=1 -timeout 150m -v -run '$(or $(RUN),^TestPublic)' ./internal/test/acceptance

.PHONY: test-trial
test-trial: lab-needs micromamba npm setup ## update, break and restore real applications (RUN=RealApplications/gitea runs one)
	@$(suite) $@

.PHONY: mutants
mutants: ## take out each guard of the rules about data and isolation, and fail unless its table notices (RUN=pattern of the tables)
	@GOGC=400 go run ./tools/mutants '$(RUN)'

.PHONY: test-status
test-status: ## print the results of the last run of each suite, with its commit
	@tail -n +1 bin/suite/*/results 2>/dev/null || echo 'No suite has run in this clone.'

.PHONY: test-tofu
test-tofu: lab-needs setup ## run a selection of the acceptance tests with OpenTofu
	@$(suite) $@

.PHONY: test-unit
test-unit: ## run the tests that need no Incus, without the race detector
	@tools/setup --unit
	go test -tags programs $(if $(RUN),-run '$(RUN)') $(PKG)

.PHONY: test-lab
test-lab: setup ## run selected tests on a real Incus and show their logs: make test-lab RUN=TestLabForward PKG=./internal/test/lab
	$(if $(on_incus7),go run ./internal/test/lab/cmd/lab image official)
	$(on_incus7) tools/with-lab $(if $(on_incus7),,--cluster) go test -tags lab -count=1 -timeout 60m -v -run '$(or $(RUN),^Test(Smoke|Lab))' $(lab_packages)

.PHONY: test-host
test-host: setup ## run tests on an emulated server with ZFS, LVM and power cuts (RUN=pattern; KVM=1 uses /dev/kvm)
	@$(suite) $@

.PHONY: torture
torture: lab-needs micromamba npm setup ## run the long fault tests: kills, server errors, signals, random configurations
	@$(suite) $@

# Benchmarks run on Incus 7.0, which has no network to build a missing image.
bench_images := ^(docker|web|postgres|etcd)/|^official-(service/|restic/|probe/latest|nginx/1.28.0|traefik/|postgres/(15.14|17.6|18.1)$$)
run_bench = COMMIT="$$(git rev-parse --short HEAD)" \
	HOMELABOPS_IMAGES='$(bench_images)' tools/incus7 tools/with-lab go test -vet=off -tags lab -v -run '^$$' -benchtime 1x -timeout 3h ./bench

.PHONY: bench
bench: setup ## compare the provider with the bare Incus API, and write bench/RESULTS.md (BENCH=pattern)
	$(run_bench) -bench '$(BENCH)' $(if $(findstring Data,$(BENCH)),,-skip '^BenchmarkData')

.PHONY: bench-data
bench-data: setup ## the same for the downtime with gigabytes of data
	$(run_bench) -bench '^BenchmarkData'

.PHONY: vet
vet: ## run go vet, also on the tests that need a real Incus
	go vet -tags lab ./...

.PHONY: vet-others
vet-others: ## build and vet for macOS and Windows
	for system in darwin windows; do GOOS=$$system go build ./...; GOOS=$$system go vet ./...; done

.PHONY: lint
lint: ## check wording, formatting, common mistakes, workflows and known vulnerabilities (the first run takes some minutes)
	go run ./tools/prose
	"$$(tools/get golangci-lint)" run
	tools/lint-new
	"$$(tools/get actionlint)"
	tools/vulncheck

.PHONY: lint-new
lint-new: ## run golangci-lint on new code only, with a line limit of 160 columns
	tools/lint-new

.PHONY: docs
docs: ## generate docs/ from the schema, templates/ and examples/
	go run ./tools/vocabulary internal >internal/app/mask/vocabulary.txt
	go generate ./internal/provider/typepage
	tools/docs/generate

.PHONY: docs-check
docs-check: ## fail if docs/ is out of date
	tools/docs/generate --check

.PHONY: recording
recording: packages ## record make demo for README.md (needs root, and installs asciinema and npm)
	tools/docs/record

.PHONY: build
build: ## build the provider into bin/
	tools/launcher --all
	go build -o bin/terraform-provider-homelabops .

.PHONY: release-check
release-check: setup ## build and verify a release in dist/, install it and apply an App and a stack (PLATFORMS=linux_amd64 builds only that platform)
	tools/release/check

.PHONY: release
release: ## publish the current Git tag on GitHub (needs GITHUB_TOKEN and GPG_FINGERPRINT)
	tools/release/build

.PHONY: lab-up
lab-up: setup ## start a private Incus server and a cluster for tests, and keep them running
	@go run ./internal/test/lab/cmd/lab up
	@go run ./internal/test/lab/cmd/lab status
	@go run ./internal/test/lab/cmd/lab cluster up
	@go run ./internal/test/lab/cmd/lab cluster status

.PHONY: lab-down
lab-down: ## stop and delete the test server and cluster
	@go run ./internal/test/lab/cmd/lab down
	@go run ./internal/test/lab/cmd/lab cluster down

.PHONY: cluster-up
cluster-up: setup ## start or repair only the test cluster
	@go run ./internal/test/lab/cmd/lab cluster up
	@go run ./internal/test/lab/cmd/lab cluster status

.PHONY: cluster-down
cluster-down: ## stop and delete only the test cluster
	@go run ./internal/test/lab/cmd/lab cluster down

.PHONY: setup
setup: packages launcher ## install the packages and the Terraform CLI that tests need (Debian 12 or 13, as root)
	@tools/cli >/dev/null

.PHONY: lab-needs
lab-needs:
	@lacking=$$(tools/lab-needs) || { printf '%s\n' "make $(MAKECMDGOALS) can't run here. Its Incus server needs:" "$$lacking" >&2; exit 1; }

.PHONY: packages
packages:
	@tools/setup

# Debian has neither micromamba nor the programs that it fetches for some images.
.PHONY: micromamba
micromamba:
	@type -P micromamba >/dev/null || \
		{ echo "This suite needs micromamba, to get Garage, Gitea, Traefik and CoreDNS from conda-forge. Install it, or run 'make test'." >&2; exit 1; }

.PHONY: npm
npm:
	@tools/setup --npm

.PHONY: launcher
launcher: ## build the programs that the provider puts into containers; a provider for a real Incus needs them
	@tools/launcher

.PHONY: clean
clean: ## delete build output
	rm -rf bin dist internal/guest/launcher/binary/built/launcher-* internal/guest/agent/binary/built/agent-* internal/guest/link/binary/built/link-*
