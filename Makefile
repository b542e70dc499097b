# MiracleDB. `make run` is all a newcomer needs; `make test` does its own set-up.
GO      ?= go
BIN     := bin/miracledb
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2

# Every target compiles with these flags, so that all share one build cache. They leave out debug information, which only a debugger reads:
# stack traces and profiles do not need it. pg_query_go passes -g itself, and only GCC's -gtoggle undoes that.
# With -trimpath, clones and worktrees in different directories share that cache too.
# Most test binaries contain the whole server, so they are linked with mold where it is installed.
MOLD := $(if $(shell command -v mold),-ldflags=-extldflags=-fuse-ld=mold)
export GOFLAGS    := $(filter-out -gcflags=% -trimpath $(MOLD),$(shell $(GO) env GOFLAGS)) -trimpath -gcflags=all=-dwarf=false $(MOLD)
export CGO_CFLAGS := -O2 -g $(shell $(shell $(GO) env CC) -gtoggle -E -xc /dev/null >/dev/null 2>&1 && echo -gtoggle)
VERSION ?= $(shell git log -1 --format=0.%cd+%h --date=format:%Y%m%d 2>/dev/null)

.PHONY: package run build env test components lint lint-web check simulate bench figures conformance conformance-kafka race race-short fuzz clean

run: build ## build, serve, stream the flights sample, print what to try
	@$(BIN) demo

build:
	@mkdir -p bin
	@echo "building (the first time takes several minutes: see the README)"
	@GOGC=400 $(GO) build -ldflags='-w -X github.com/miracledb/miracledb/server/cli.release=$(VERSION)' -o $(BIN) ./cmd/miracledb

env: ## after eval "$$(make -s env)", go commands share the build cache of these targets
	@echo "export GOFLAGS='$(GOFLAGS)' CGO_CFLAGS='$(CGO_CFLAGS)'"

components: ## install the libraries and tools that tests use; tests would do it one by one
	@$(GO) run ./internal/testenv/install

lint: ## format, vet and staticcheck, over tests too
	@test -z "$$(gofmt -l cmd connectors backup features internal log processors server sql views deploy 2>/dev/null | tee /dev/stderr)" || (echo "run gofmt"; exit 1)
	@$(GO) vet ./...
	@$(GO) run $(STATICCHECK) ./...
	@cd connectors/clients/watermill && $(GO) vet . && $(GO) run $(STATICCHECK) .

lint-web: ## ESLint and the type checker, over the TypeScript and Svelte files that internal/tidy/web/unchecked.txt does not list
	@$(GO) test -count=1 -run '^TestWeb' ./internal/tidy

# Many tests wait for servers or timers, so twice as many packages run as there are cores, and at most eight. vet is part of lint.
# Compiler, linker and tests spend much of their time collecting garbage at the default GOGC.
PACKAGES_AT_ONCE ?= $(shell n=$$(getconf _NPROCESSORS_ONLN); echo $$((n < 4 ? 2 * n : 8)))
GOTEST = env GOGC=400 internal/testenv/scratch.sh $(GO) test -vet=off -p $(PACKAGES_AT_ONCE)

# These packages test through a whole server or an outside program, and take minutes. Of them, only the SQL scripts are in the quick loop.
SLOW := /log/kafka/ecosystem|/sql/(duck|historytest|ingest|isolationtest|logictest|physical|pgwire|pgwire/programs|session)
check: ## the quick loop: house rules, the tests of the core packages, the SQL scripts as queries and as live views, and some seeds of the simulation
	@$(GOTEST) -short $$($(GO) list ./internal/... ./log/... ./processors/... ./views/... ./sql/... ./backup/... ./server/runner/*/ ./server/simulation/... | grep -vE '($(SLOW))$$')
	@$(GOTEST) -short -parallel 4 -run '^TestScripts$$//^(row|view)$$' ./sql/logictest

# Packages start in this order. The quick packages come last, so that no core is idle while a slow package ends.
SLOW_FIRST := ./log/kafka ./server/... ./connectors/... ./internal/tidy ./deploy ./log/... ./sql/session ./sql/logictest ./sql/...
test: ## everything a clean machine can run; ends by listing what it skipped
	@$(GO) run ./internal/testenv/summary -allowed .ci/skips.txt $(GOTEST) -json -timeout 40m $(SLOW_FIRST) ./...
	@$(OVER_KAFKA) -p 3 -run '^(TestScripts|TestRecomputedViewsOverKill|TestEventStream|TestLiveReplayedRestored)$$/^(references|seed_0)$$/^row$$' ./sql/logictest ./connectors/websocket ./server/node/tests/recovery

# A failing history is shrunk, and saved with its trace in bin/simulation.
FOR  ?= 10m
SEED ?= $(shell date +%s)000
simulate: ## fresh seeds of the simulation for the time FOR, from SEED on
	@$(GOTEST) -count=1 -timeout 0 -v -run '^TestSeeds$$' ./server/simulation -seed $(SEED) -for $(FOR) -out $(CURDIR)/bin/simulation

conformance: ## the long suite: kills, cuts, thousands of generated queries, every client
	@MIRACLEDB_CONFORMANCE=1 $(GO) run ./internal/testenv/summary -allowed .ci/skips.txt $(GOTEST) -json -timeout 120m $(SLOW_FIRST) ./...
	@$(MAKE) -s conformance-kafka

# server/node/nodetest/kafka.txt lists the exceptions. Each test that runs at a time needs a broker of its own.
# The scripts leave out the configurations that differ only in who reads the stores.
OVER_KAFKA = MIRACLEDB_TEST_LOG=kafka $(GOTEST) -p 1 -parallel 1 -timeout 60m
conformance-kafka: ## the SQL, feed, view, backup and replay suites with Apache Kafka as the log
	@$(OVER_KAFKA) -skip '//^(memory|segments|postgres)$$' ./sql/logictest
	@$(OVER_KAFKA) ./sql/session ./connectors/websocket ./connectors/bus ./connectors/walsender
	@$(OVER_KAFKA) -run 'View|Window|Watermark|Tier|Produced|Constraint|Backup|Restore|Timelines|Replay|Kill' ./server/node/tests/...
	@$(OVER_KAFKA) -run 'OthersAreServed' ./server/runner

FUZZTIME ?= 5s
FUZZDIR  ?= .
fuzz: ## every fuzz target under FUZZDIR for FUZZTIME
	@grep -ro --include='*_test.go' '^func Fuzz[A-Za-z0-9_]*' $(FUZZDIR) | sort | while IFS=: read -r file target; do \
		echo "$${file%/*} $${target#func }"; \
		$(GO) test -run '^$$' -fuzz "^$${target#func }\$$" -fuzztime $(FUZZTIME) "./$${file%/*}" </dev/null >.fuzz.out 2>&1 || { cat .fuzz.out; exit 1; }; \
	done && rm -f .fuzz.out

race: ## every test under the race detector: an hour on two cores
	@$(GO) test -race -p 1 -timeout 60m ./...

race-short: ## small concurrent packages under the race detector
	@$(GO) test -race -short -timeout 10m ./internal/limit ./internal/ratelimit ./log/journal ./views

bench: build ## FLIGHTS names a Parquet file of real flights; without it they are generated
	@$(BIN) bench flights $(if $(FLIGHTS),--data-file $(FLIGHTS))
	@$(BIN) bench pgbench
	@$(BIN) bench log

figures: ## run the benchmarks of the manual, and write their tables into it; an interrupted run of the same commit continues
	@git diff --quiet HEAD || (echo "commit your changes first: the figures name the release"; exit 1)
	@command -v pgbackrest >/dev/null || (echo "install pgbackrest, the peer of the backups"; exit 1)
	@$(MAKE) -s build components
	@$(GO) run ./cmd/figures $(BIN)

package: ## a Debian package and an archive, into bin
	@deploy/package.sh bin

clean:
	@rm -rf bin
