# 'make help' lists the targets. Everything is built under SCRATCH; only deps and install change the system.

SWIFT   ?= swift
SCRATCH ?= .build
PREFIX  ?= /usr/local
DESTDIR ?=
ROUNDS  ?= 10
SERVERS ?= 3
MINUTES ?= 10
RUNS    ?= 200
SCENARIO ?= operation
SEED    ?= $(shell od -An -N4 -tu4 /dev/urandom | tr -d ' ')

# The programs for installation: optimised, with Swift's libraries linked in and symbols stripped.
DIST = $(SCRATCH)/dist
# The package manager locks its directory. With one of its own, a release can be built while the tests run.
OPTIMISED = $(SCRATCH)/optimised
# The functions that serve requests lie side by side, on few pages (docs/internals/build-time.md). Only gold reads this.
ORDER := $(if $(shell command -v ld.gold),-Xswiftc -use-ld=gold \
  -Xlinker --section-ordering-file=$(CURDIR)/scripts/function-order.list)
# Nothing looks up the programs' symbols, whose names alone take 2 MB.
RELEASE := -c release --static-swift-stdlib --disable-local-rpath -debug-info-format none --scratch-path $(OPTIMISED) \
  -Xlinker --no-export-dynamic -Xlinker --icf=safe -Xswiftc -Xfrontend -Xswiftc -function-sections $(ORDER)
# What make up and make test share. Debug information takes time to write, and neither reads it.
QUICK := -debug-info-format none --scratch-path $(SCRATCH)
# The compiler remarks for each module that it is compiled whole, which Package.swift asks for.
QUIET := 2>&1 | sed -u '/^remark: Incremental compilation has been disabled/d'
# The same with one line for about every fifth module, and with all warnings and errors.
PROGRESS := $(QUIET) | sed -un '/^\[[0-9]*\/[0-9]*\] /!{p;d}; /^\[[0-9]*[05]\/.* Compiling/p'
# The compiler allocates much. Huge pages and larger caches in glibc's allocator save about a tenth of its time.
BUILD := GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.tcache_count=2000:glibc.malloc.top_pad=33554432 \
  $(SWIFT) build
SHELL := bash
.SHELLFLAGS := -o pipefail -c

.PHONY: help deps build release tools test test-slow test-all up down bench bench-gossip fuzz simulator sim \
  sim-soak sim-flaws torture conformance install packages docs clean

help: ## List the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

deps: ## Install missing libraries and tools, or list what to install
	@SWIFT="$(SWIFT)" scripts/deps.sh

build: deps ## Build everything for development
	$(BUILD) $(QUICK) $(QUIET)

release: deps ## Build the programs for installation, in .build/dist
	$(BUILD) $(RELEASE) --target Distribution
	@mkdir -p $(DIST)
	@for program in nomadd nomadd-entrypoint nomad nomad-bench; do \
	  strip -o $(DIST)/$$program.new $(OPTIMISED)/release/$$program && mv -f $(DIST)/$$program.new $(DIST)/$$program; \
	done
	@ls -lh $(DIST) | awk 'NR > 1 { print "  " $$5 "  $(DIST)/" $$NF }'

tools: deps ## Build all programs with optimisation, side by side: also the bench, the simulator and the fuzzer
	$(BUILD) $(RELEASE)

comma := ,
UNKNOWN_SUITES = $(strip $(foreach name,$(subst $(comma), ,$(SUITE)), \
  $(if $(wildcard Tests/$(name)/*Tests.swift Tests/*/$(name)/*Tests.swift),,$(name))))

test: export NOMADD_QUICK = $(if $(SUITE)$(FILTER),,1)
test: export NOMADD_SUITES = $(SUITE)
test: deps ## Run the quick tests; SUITE=Gossip,Raft builds only what those need; FILTER=NAME selects tests
	@$(if $(UNKNOWN_SUITES),echo "make test: no suite in Tests is named $(UNKNOWN_SUITES)" >&2; exit 2)
	@$(BUILD) $(QUICK) --build-tests $(PROGRESS)
	@$(if $(FILTER),$(SWIFT) test --skip-build $(QUICK) --filter '$(FILTER)',scripts/test.sh $(SCRATCH) quick)

test-slow: deps ## Run the other tests: simulated stories, real processes, other programs, limits
	@$(BUILD) $(QUICK) --build-tests $(PROGRESS)
	@scripts/test.sh $(SCRATCH) slow

test-all: ## Run both
	@$(MAKE) --no-print-directory test test-slow

up: deps ## Form a cluster of three servers and a client on 127.0.0.1 to 127.0.0.4
	@SWIFT="$(SWIFT)" scripts/deps.sh page || echo "Going on: the web UI will lack only its shell or its editor's colours."
	@echo "Building without optimisation, which is quick to build and slow to run. 'make release' is for real use."
	@$(BUILD) $(QUICK) --target Product $(PROGRESS)
	@NOMADD_BIN_DIR="$(abspath $(SCRATCH))/debug" scripts/up.sh

down: ## Stop that cluster; its data stays until make clean
	@NOMADD_BIN_DIR="$(abspath $(SCRATCH))/debug" scripts/down.sh

bench: release ## Measure how fast SERVERS=3 servers form a cluster, over ROUNDS=10 rounds
	$(DIST)/nomad-bench form --servers $(SERVERS) --clients 1 --failover --rounds $(ROUNDS)

bench-gossip: release ## Measure gossip pings per second, compared with a bare echo and HashiCorp's memberlist
	@scripts/bench-gossip.sh "$(DIST)"

fuzz: deps ## Send almost valid gossip packets and streams to members for MINUTES=10, from SEED=...
	$(BUILD) $(RELEASE) --product nomad-fuzz
	$(OPTIMISED)/release/nomad-fuzz --minutes $(MINUTES) --seed $(SEED)

simulator: deps
	$(BUILD) $(RELEASE) --product nomad-simulate

sim: simulator ## Simulate whole agents under load with RUNS=200 seeds from SEED=1; SCENARIO=raft and others
	$(OPTIMISED)/release/nomad-simulate --scenario $(SCENARIO) --seed $(if $(filter command% env%,$(origin SEED)),$(SEED),1) \
	  --runs $(if $(filter command% env%,$(origin RUNS)),$(RUNS),200)

sim-soak: simulator ## Simulate for MINUTES=10 from a random seed
	$(OPTIMISED)/release/nomad-simulate --scenario $(SCENARIO) --seed $(SEED) --minutes $(MINUTES)

sim-flaws: deps ## Plant one bug at a time, in a build of its own, and fail if the simulator misses one
	NOMADD_PLANTED_BUGS=1 $(BUILD) -c release -debug-info-format none --scratch-path $(SCRATCH)/planted \
	  --product nomad-simulate
	$(SCRATCH)/planted/release/nomad-simulate --flaw all --runs 2000

torture: release ## Break ROUNDS=10 real clusters under load, from SEED=...; ROUND=n repeats one. Needs root
	pytest-3 -v Tests/Clusters/forming/torture -k $(if $(SECURE),test_secure,test_open) --seed $(SEED) --bin $(DIST) \
	  --rounds $(or $(ROUND),$$(seq $(ROUNDS)))

conformance: release ## Compare with the recordings of Nomad in CORPUS=directory. Needs root
	@SWIFT="$(SWIFT)" scripts/conformance.sh "$(CORPUS)" $(SCRATCH)

install: ## Install programs, manual pages, systemd unit, system user, examples and docs under DESTDIR and PREFIX
	@test -x $(DIST)/nomadd || { echo "make install: run 'make release' first" >&2; exit 1; }
	install -d $(DESTDIR)$(PREFIX)/bin $(DESTDIR)$(PREFIX)/lib/systemd/system $(DESTDIR)$(PREFIX)/lib/sysusers.d \
	  $(DESTDIR)$(PREFIX)/lib/tmpfiles.d $(DESTDIR)$(PREFIX)/share/doc/nomadd $(DESTDIR)$(PREFIX)/share/man/man1 \
	  $(DESTDIR)$(PREFIX)/share/bash-completion/completions $(DESTDIR)$(PREFIX)/share/zsh/site-functions
	install -m 755 $(DIST)/nomadd $(DIST)/nomadd-entrypoint $(DIST)/nomad $(DIST)/nomad-bench $(DESTDIR)$(PREFIX)/bin
	for file in nomadd.service nomadd.service.d/10-server.conf; do \
	  sed 's|/usr/bin/nomadd|$(PREFIX)/bin/nomadd|g' deploy/$$file | \
	    install -D -m 644 /dev/stdin $(DESTDIR)$(PREFIX)/lib/systemd/system/$$file || exit 1; \
	done
	install -m 644 deploy/nomad.slice $(DESTDIR)$(PREFIX)/lib/systemd/system
	install -m 644 deploy/nomadd.sysusers $(DESTDIR)$(PREFIX)/lib/sysusers.d/nomadd.conf
	install -m 644 deploy/nomadd.tmpfiles $(DESTDIR)$(PREFIX)/lib/tmpfiles.d/nomadd.conf
	cp -R deploy/examples deploy/monitoring deploy/github-actions.yml docs $(DESTDIR)$(PREFIX)/share/doc/nomadd/
	install -m 644 README.md CHANGELOG.md LICENSE SECURITY.md $(DESTDIR)$(PREFIX)/share/doc/nomadd
	scripts/manual.sh $(DIST) $(DESTDIR)$(PREFIX)/share/man/man1
	install -m 644 deploy/completion/nomad.bash $(DESTDIR)$(PREFIX)/share/bash-completion/completions/nomad
	install -m 644 deploy/completion/nomadd.bash $(DESTDIR)$(PREFIX)/share/bash-completion/completions/nomadd
	install -m 644 deploy/completion/nomad.zsh $(DESTDIR)$(PREFIX)/share/zsh/site-functions/_nomad

packages: release ## Build the .deb, the .rpm and the archive, which need only glibc 2.34, in .build/packages
	@scripts/deps.sh package page
	@rm -rf $(SCRATCH)/portable $(SCRATCH)/packages
	@scripts/portable.sh $(OPTIMISED) $(SCRATCH)/portable
	@scripts/pack.sh $(SCRATCH)/portable $(SCRATCH)/packages
	@ls $(SCRATCH)/packages/*

docs: ## Build the documentation as a site with search, in .build/docs/site; downloads the generator from PyPI
	@scripts/deps.sh docs
	@SCRATCH="$(SCRATCH)" scripts/docs.sh

clean: down ## Stop the cluster of make up and remove everything that was built, including its data
	rm -rf $(SCRATCH) run
