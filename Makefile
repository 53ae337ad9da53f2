# Development targets. CI runs them through .ci/run.
VERSION    ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
COMMIT     ?= $(shell git rev-parse HEAD 2>/dev/null)
DATE       ?= $(shell TZ=UTC git show -s --date=format-local:%Y-%m-%dT%H:%M:%SZ --format=%cd HEAD 2>/dev/null)
STAMP       = -X main.version=$(VERSION) -X main.commit=$(COMMIT) -X main.date=$(DATE)
PREFIX     ?= /usr/local
FUZZTIME   ?= 20s
DURATION   ?= 30m
STATICCHECK = go run honnef.co/go/tools/cmd/staticcheck@v0.8.2
REVIVE      = go run github.com/mgechev/revive@v1.18.0 -config $(CURDIR)/revive.toml
# Build without cgo, like releases. With cgo, a node exceeds its memory budget (docs/internals/design/memory.md#process-memory).
export CGO_ENABLED = 0

.PHONY: help
.PHONY: build test lint generate ci compat race simulate bench test-all
.PHONY: torture soak unattended partitions damage fuzz
.PHONY: servers processes clients metrics arm macos race-quick race-packages race-nodes lint-modules cover stages
.PHONY: container drop-in helm cli install-test reproduce vuln
.PHONY: install uninstall man image release notices screenshots

help:
	@awk -F ':.*## ' '/^##@/ { printf "%s%s\n", gap, substr($$0, 5); gap = "\n" } \
		/^[a-z-]+:.*## / { printf "  %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

##@ Everyday targets

build: ## Build bin/redoubt.
	go build -ldflags "$(STAMP) $(GO_LDFLAGS)" -o bin/redoubt ./cmd/redoubt
	@touch bin/redoubt

test: ## Run tier 1 of the tests; needs only Go.
	go test ./...

# The rules are in staticcheck.conf and revive.toml. revive ignores build tags, so tagged files are passed by name.
lint lint-modules: export GOGC = 300
lint: ## Run gofmt, go vet, staticcheck and revive.
	@files=$$(gofmt -l .); if [ -n "$$files" ]; then echo "not formatted:"; echo "$$files"; exit 1; fi
	go vet -tags e2e ./... && go vet -tags failpoints ./internal/system/failpoint ./test/tier
	$(STATICCHECK) -tags e2e ./... && $(STATICCHECK) -tags failpoints ./internal/system/failpoint ./test/tier
	$(REVIVE) ./... $$(grep -rlE --include='*_test.go' '^//go:build (e2e|failpoints)' .)
	go -C test/bench vet ./... && go -C test/suites/s3 vet ./...

generate: ## Regenerate the files derived from the setting, command, alarm and metric declarations.
	go run ./internal/generate

ci: ## Run tier 2, as CI does: about 30 minutes; needs root on Debian, and Docker.
	.ci/run

compat: ## Compare replies and events byte for byte with Redis; run "make servers" once before.
	go test -count=1 -tags e2e ./test/suites/compat/...

# The race detector skips the pure, file format and developer tool packages, whose tests use a single goroutine.
SEQUENTIAL = test|examples|internal/(command|datatype|interop/(aof|rebuild)|numeric/(detmath|geo)|redis/(glob|rdb|resp)|release|script|search)
RACE = $(shell go list -f '{{.Dir}}' ./... | sed 's|^$(CURDIR)|.|' | grep -vE '^\./($(SEQUENTIAL))(/|$$)') \
	./test/suites/embedding
# Timers in a synctest bubble share one race detector context, which crashes if two CPUs fire them at once
# (go.dev/issue/78156), so these packages run with -cpu 1. Package server is exempt: its bubbles use one goroutine.
FAKE_TIME = $(filter-out ./server,$(shell grep -rl --include='*_test.go' '"testing/synctest"' . | sed 's|/[^/]*$$||'))
# Race reports need no debug information, which accounts for an eighth of the compile time. Disabling inlining also
# speeds up compiling the dependencies.
RACE_FLAGS = -race -gcflags=all=-dwarf=false '-gcflags=github.com/...=-l -dwarf=false'

race: race-packages race-nodes ## Run the tests under the race detector; needs a C compiler.

simulate: export REDOUBT_TEST_LONG = 1
simulate: ## Run the randomized simulations with fresh seeds for DURATION (30m).
	go test -count=1 -tags e2e -timeout 1h ./test/suites/behaviour -shapes.all
	@from=$$(date +%s)000; \
	go test ./test/suites/compat -run TestReplicasAgree -replicas.for $(DURATION) -replicas.from $$from -timeout 0 & replicas=$$!; \
	go test ./test/suites/bounds -run TestBounds -bounds.halvings 0 -bounds.for $(DURATION) -bounds.seed $$from -timeout 0 & bounds=$$!; \
	go test ./internal/node -run 'TestSimShards$$' -sim.for $(DURATION) -sim.from $$from -timeout 0 & shards=$$!; \
	go test ./internal/node -run 'TestSimReplacement$$' -sim.for $(DURATION) -sim.from $$from -timeout 0 & replacements=$$!; \
	go test ./internal/node -run 'TestSimSearch$$' -sim.for $(DURATION) -sim.from $$from -timeout 0 & searches=$$!; \
	go test ./internal/node -run 'TestSim$$' -sim.for $(DURATION) -sim.from $$from -timeout 0; simulated=$$?; \
	wait $$replacements || simulated=1; \
	wait $$searches || simulated=1; \
	wait $$shards; sharded=$$?; wait $$replicas; agreed=$$?; wait $$bounds && exit $$((simulated | sharded | agreed))

bench: ## Benchmark against redis-server, print tables and draw the chart; try BENCH=--quick or BENCH=--help.
	go -C test/bench build -o ../../bin/bench .
	REDOUBT_TEST_SERVERS="$(or $(REDOUBT_TEST_SERVERS),$(wildcard bin/servers))" bin/bench --svg docs/reference/bench.svg $(BENCH)

test-all: ## Run tier 3, the release checklist: takes hours, and resumes where it stopped.
	.ci/run --all

##@ Fault injection

torture: export REDOUBT_TEST_LONG = 1
torture: ## Check linearizability under random faults for DURATION (30m); SEED=n sets the first seed, ROUND=Shards adds slot moves.
	go test -count=1 -timeout 0 -v -run TestLong$(or $(ROUND),Torture) ./test/suites/faults/torture -args -duration $(DURATION) -seed $(or $(SEED),0)

soak: export REDOUBT_TEST_LONG = 1
soak: ## Run three nodes under load and faults for DURATION (30m), and report memory, disk use and p99; needs root.
	REDOUBT_TEST_NAMESPACE_REQUIRED=1 go test -count=1 -tags e2e -timeout 0 -v ./test/suites/faults/soak -args -duration $(DURATION) -seed $(or $(SEED),0)

unattended: ## Kill, wipe, damage and move containers for 20 minutes, and time their recovery; UNATTENDED='-duration 5m -seed 1'; needs Docker.
	go test -count=1 -tags e2e -timeout 0 -v ./test/suites/faults/unattended -args -duration 20m $(UNATTENDED)

partitions: export REDOUBT_TEST_LONG = 1
partitions: ## Run the network partition tests on real processes; needs root, iproute2 and nftables.
	REDOUBT_TEST_NAMESPACE_REQUIRED=1 go test -count=1 -v ./test/partition
	REDOUBT_TEST_NAMESPACE_REQUIRED=1 go test -count=1 -v ./raftnode/transport -run TestTCPCutOff
	REDOUBT_TEST_NAMESPACE_REQUIRED=1 go test -count=1 -tags e2e -v ./test/suites/cluster ./test/suites/security -run 'TestLongPartition|TestJoinInProtectedMode'
	REDOUBT_TEST_NAMESPACE_REQUIRED=1 go test -count=1 -v ./test/suites/faults/torture -run TestLongPartition

damage: export REDOUBT_TEST_LONG = 1
damage: ## Run the extended file corruption tests, with DAMAGE (50) cases of each kind.
	go test -count=1 -tags e2e -timeout 2h ./test/suites/faults/damage -damage.count $(or $(DAMAGE),50)
	go test -count=1 -timeout 2h ./raftnode/raftlog -run TestLogDamage -log.damage $(or $(DAMAGE),50)

# Go's fuzzer sometimes reports the end of -fuzztime as the failure "context deadline exceeded", so that is retried once.
fuzz: export REDOUBT_TEST_LONG = 1
fuzz: ## Run every fuzz target for FUZZTIME (20s).
	@fuzz() { out=$$(go test -run '^$$' -fuzz "^$$2$$" -fuzztime $(FUZZTIME) $$1 2>&1); }; \
	grep -ro --include='*_test.go' '^func Fuzz[A-Za-z0-9_]*' . | sed 's|/[^/]*:func | |' | sort | while read -r target; do \
		echo "$$target"; \
		fuzz $$target || { echo "$$out" | grep -qx ' *context deadline exceeded' && fuzz $$target; } || { echo "$$out"; exit 1; }; \
	done

##@ Other tests

servers: ## Download the reference versions of Redis and Valkey into bin/servers; needs Debian.
	test/suites/compat/fetch-servers.sh bin/servers

# These suites use a fake clock by default, and real processes with -processes.
SCENARIOS = $(addprefix ./test/suites/,behaviour membership recovery shards)

processes: ## Run the scenario suites on real processes.
	go test -count=1 -tags e2e -timeout 2h $(SCENARIOS) -processes

clients: ## Test client libraries against three nodes across kill -9; test/suites/clients/run lists the prerequisites.
	test/suites/clients/run

metrics: ## Check a three-node cluster's Prometheus metrics across kill -9; needs redis, curl and promtool.
	test/suites/metrics/run

# These packages must compute identical floating-point results on every architecture. A fused multiply-add rounds only
# once, so convert a product to float64 wherever the compiler could fuse it with a sum.
PURE = ./fsm/... ./internal/command ./internal/datatype/... ./internal/numeric/detmath ./internal/numeric/geo ./internal/redis/rdb ./internal/redis/resp ./internal/script ./internal/search/...

arm: export REDOUBT_TEST_LONG = 1
arm: ## Replay released logs and run the numeric tests on emulated arm64; needs qemu-user-static.
	@fused=$$(GOARCH=arm64 go build -gcflags=-S $(PURE) 2>&1 | grep -E 'FN?M(ADD|SUB)[SD]' | grep -v detmath/wide.go); \
	if [ -n "$$fused" ]; then echo "fused operations:"; echo "$$fused"; exit 1; fi
	GOARCH=arm64 go test -tags e2e -count=1 -exec qemu-aarch64-static ./test/firstrelease ./internal/numeric/detmath ./internal/search/text ./internal/search/vector \
		./internal/search/partition
	GOARCH=arm64 go test -count=1 -exec qemu-aarch64-static ./internal/command ./internal/script -run 'TestDigits|NotANumber|SaturatedCount'

# deadcode type-checks every package from source, whereas cross-compiling takes minutes.
macos: export GOGC = 300
macos: ## Type-check the macOS build.
	GOBIN=$(CURDIR)/bin go install golang.org/x/tools/cmd/deadcode@v0.54.0
	GOOS=darwin bin/deadcode ./cmd/redoubt >/dev/null

race-quick: export GORACE = atexit_sleep_ms=0
race-quick: ## Run the server and two randomized clusters under the race detector; needs a C compiler.
	CGO_ENABLED=1 go test $(RACE_FLAGS) -short ./server -args -eventloops
	CGO_ENABLED=1 go test $(RACE_FLAGS) -cpu 1 ./test/suites/faults/chaos -seeds 2

# -short keeps the concurrency tests and skips the long single-goroutine ones.
race-packages: export GORACE = atexit_sleep_ms=0
race-packages: ## Test the concurrent packages under the race detector.
	CGO_ENABLED=1 go test $(RACE_FLAGS) -tags e2e -short $(filter-out $(FAKE_TIME),$(RACE))
	CGO_ENABLED=1 go test $(RACE_FLAGS) -tags e2e -short -cpu 1 $(filter $(FAKE_TIME),$(RACE))
	CGO_ENABLED=1 go test $(RACE_FLAGS) -tags e2e -short ./server -args -eventloops

# These tests set no failpoints, so they share one binary, linked from the packages that race-packages compiled. Tests
# kill their nodes and ignore the exit status, so race reports go to files.
RACE_NODES = ClusterGrowsAndShrinks|UsersAndSettingsOfAllShards|Routing|Follow|FollowRedisCluster|RestoreAcrossUpgrade|StoryOfFlush|TwoDamagedNodesHealInTurn
RACE_TEST = go test -count=1 -tags e2e -p 1 -parallel 2 -run '^Test($(RACE_NODES))$$'
race-nodes: export GORACE = atexit_sleep_ms=0 log_path=$(CURDIR)/bin/race/report
race-nodes: export REDOUBT_TEST_LONG = 1
race-nodes: export REDOUBT_BIN = $(CURDIR)/bin/race/redoubt
race-nodes: export REDOUBT_BIN_FAILPOINTS = $(REDOUBT_BIN)
race-nodes: ## Test shards, following, healing and the archive on race-enabled node processes.
	rm -rf bin/race
	CGO_ENABLED=1 go build $(RACE_FLAGS) -o $(REDOUBT_BIN) ./cmd/redoubt
	$(RACE_TEST) ./test/suites/migrate; status=$$?; \
	$(RACE_TEST) $(filter-out %/behaviour,$(SCENARIOS)) -processes || status=1; \
	go test -count=1 -tags e2e -run '^Test(Counter|MessageOfTransaction|Workers)$$/^(spread|moving)$$' ./test/suites/behaviour -processes || status=1; \
	! cat bin/race/report.* 2>/dev/null && exit $$status

lint-modules: ## Lint the separate modules under test, whose dependencies take minutes to compile.
	@for module in test/suites/clients/gored test/suites/clients/apps test/bench test/suites/s3 test/suites/web; do \
		(cd $$module && go vet ./... && $(STATICCHECK) ./... && $(REVIVE) ./...) || exit 1; \
	done
	cd test/suites/deploy/helm && $(REVIVE) ./... # go vet and staticcheck would compile Kubernetes

# A node writes its coverage counters on exit, so nodes that a test kills contribute nothing.
PRODUCT = . ./cmd/... ./fsm/... ./internal/... ./metrics/... ./raftnode/... ./server/... ./snapshot/... ./web/... ./wire/...
COVER_FLAGS = -coverpkg=$(shell echo $(PRODUCT) | tr ' ' ,)
COVER_PACKAGES = $(PRODUCT) ./test/suites/compat ./test/suites/embedding ./test/firstrelease
COVER_NODES = $(addprefix ./test/suites/,cluster migrate releases search security) ./test/suites/faults/failpoints
COVER = $(CURDIR)/bin/cover
COVER_TEST = GOCOVERDIR=$(COVER)/counters REDOUBT_BIN=$(COVER)/redoubt REDOUBT_BIN_FAILPOINTS=$(COVER)/redoubt \
	go test -count=1 -tags e2e -timeout 1h
cover: export REDOUBT_TEST_LONG = 1
cover: ## Measure statement coverage, including node processes; writes bin/cover/index.html.
	rm -rf $(COVER) && mkdir -p $(COVER)/counters
	go build $(COVER_FLAGS) -tags failpoints -o $(COVER)/redoubt ./cmd/redoubt
	-go test -count=1 -tags e2e -timeout 1h $(COVER_FLAGS) $(COVER_PACKAGES) -args -test.gocoverdir=$(COVER)/counters
	-$(COVER_TEST) $(COVER_NODES)
	-$(COVER_TEST) $(SCENARIOS) -processes
	go tool covdata percent -i $(COVER)/counters
	go tool covdata textfmt -i $(COVER)/counters -o $(COVER)/profile
	go tool cover -html $(COVER)/profile -o $(COVER)/index.html

stages: ## Benchmark the time and allocations of each stage of command processing.
	go test -run '^$$' -bench . -benchmem ./internal/redis/resp ./internal/system/scheduling ./server ./fsm ./internal/command ./raftnode/... ./internal/node

##@ Packaging tests

container: ## Build the image, and test faults and documented procedures on the Compose cluster; needs Docker.
	test/suites/deploy/container/run

drop-in: ## Build the redoubt-redis image and test replacing a Redis server with it; needs root, Docker and mmdebstrap.
	test/suites/deploy/dropin/run

# The Kubernetes packages compile much faster without optimisation and debug information.
UNOPTIMISED = k8s.io sigs.k8s.io helm.sh github.com/prometheus-operator github.com/google/gnostic-models

helm: export GOGC = 400
helm: export REDOUBT_TEST_LONG = 1
helm: ## Lint the Helm chart and run it on the Kubernetes stand-in (needs root); HELM=-write updates deploy/kubernetes.yaml.
	go -C test/suites/deploy/helm test -count=1 -vet=off -timeout 30m -parallel 10 \
		$(foreach path,$(UNOPTIMISED),'-gcflags=$(path)/...=-N -l -dwarf=false') . $(HELM)

cli: build ## Test the shell completions, man page and systemd unit; needs zsh, fish, mandoc and systemd.
	test/suites/deploy/cli/run bin/redoubt

install-test: ## Test installing from git and from a release archive, importing the library, and renaming the module.
	test/suites/deploy/install/run

reproduce: ## Check that release builds are reproducible, using two directories and no build cache.
	test/suites/deploy/cli/reproduce.sh

vuln: ## Scan dependencies for known vulnerabilities; needs network access.
	test/suites/deploy/vuln/run

##@ Installing and releasing

# The inputs of the binary and its version stamp. Listing them lets "sudo make install" work without Go after "make
# build".
SOURCES = $(shell find go.mod go.sum *.go cmd fsm internal metrics raftnode server snapshot web wire -type f) \
	$(wildcard .git/logs/HEAD .git/refs/tags)
bin/redoubt: $(SOURCES)
	@$(MAKE) --no-print-directory build

SHARE = $(DESTDIR)$(PREFIX)/share
install: bin/redoubt ## Install the binary, man page, shell completions and licences under PREFIX (/usr/local).
	install -d $(DESTDIR)$(PREFIX)/bin $(SHARE)/man/man1 $(SHARE)/bash-completion/completions \
		$(SHARE)/zsh/site-functions $(SHARE)/fish/vendor_completions.d $(SHARE)/doc/redoubt
	install -m 755 bin/redoubt $(DESTDIR)$(PREFIX)/bin/
	umask 022; bin/redoubt man >$(SHARE)/man/man1/redoubt.1
	umask 022; bin/redoubt completion bash >$(SHARE)/bash-completion/completions/redoubt
	umask 022; bin/redoubt completion zsh >$(SHARE)/zsh/site-functions/_redoubt
	umask 022; bin/redoubt completion fish >$(SHARE)/fish/vendor_completions.d/redoubt.fish
	install -m 644 LICENSE NOTICE THIRD-PARTY.txt $(SHARE)/doc/redoubt/

uninstall: ## Remove the installed files. Data directories are left alone.
	rm -rf $(DESTDIR)$(PREFIX)/bin/redoubt $(SHARE)/man/man1/redoubt.1 $(SHARE)/bash-completion/completions/redoubt \
		$(SHARE)/zsh/site-functions/_redoubt $(SHARE)/fish/vendor_completions.d/redoubt.fish $(SHARE)/doc/redoubt

man: build ## Generate the man page, bin/redoubt.1.
	bin/redoubt man >bin/redoubt.1

image: ## Build the redoubt image, and redoubt-redis, the drop-in replacement for the Redis and Valkey images.
	docker build --build-arg VERSION=$(VERSION) --build-arg COMMIT=$(COMMIT) --build-arg DATE=$(DATE) --tag redoubt .
	docker build --tag redoubt-redis deploy/redis-image

release: ## Build Linux and macOS archives with SBOMs and checksums in dist; see docs/internals/releasing.md.
	go run ./internal/release

notices: ## Regenerate THIRD-PARTY.txt after a dependency change.
	go run ./internal/release -notices

screenshots: ## Regenerate the status page screenshots; needs Chromium.
	go -C test/suites/web test -count=1 -run TestScreenshots . -screenshots $(CURDIR)/docs/getting-started
