# The targets of daily work. CI runs .ci/run, which uses them.
VERSION    ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
COMMIT     ?= $(shell git rev-parse HEAD 2>/dev/null)
DATE       ?= $(shell TZ=UTC git show -s --date=format-local:%Y-%m-%dT%H:%M:%SZ --format=%cd HEAD 2>/dev/null)
STAMP       = -X main.version=$(VERSION) -X main.commit=$(COMMIT) -X main.date=$(DATE)
PREFIX     ?= /usr/local
FUZZTIME   ?= 20s
DURATION   ?= 30m
STATICCHECK = go run honnef.co/go/tools/cmd/staticcheck@v0.8.2
REVIVE      = go run github.com/mgechev/revive@v1.17.1 -config $(CURDIR)/revive.toml
# Releases have no cgo, so nothing else has: with it, a node's memory grows beyond its plan (docs/adr/0011-memory.md).
export CGO_ENABLED = 0

.PHONY: help build generate install uninstall install-test test test-all processes api arm race race-quick race-packages race-nodes cover servers macos lint lint-modules fuzz simulate soak torture partitions compat clients metrics damage container drop-in unattended helm bench stages screenshots image release reproduce notices vuln man cli

help: ## Show this list.
	@awk -F ':.*## ' '/^[a-z-]+:.*##/ { printf "make %-13s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

build: ## Build bin/redoubt.
	go build -ldflags "$(STAMP) $(GO_LDFLAGS)" -o bin/redoubt ./cmd/redoubt
	@touch bin/redoubt

# What the program is made of, and what its version is made of. "make build && sudo make install" needs no Go
# for root.
SOURCES = $(shell find go.mod go.sum *.go cmd fsm internal metrics raftnode server snapshot web wire -type f) \
	$(wildcard .git/logs/HEAD .git/refs/tags)
bin/redoubt: $(SOURCES)
	@$(MAKE) --no-print-directory build

SHARE = $(DESTDIR)$(PREFIX)/share
install: bin/redoubt ## Install the program, its manual page, completion and licences below PREFIX (/usr/local).
	install -d $(DESTDIR)$(PREFIX)/bin $(SHARE)/man/man1 $(SHARE)/bash-completion/completions \
		$(SHARE)/zsh/site-functions $(SHARE)/fish/vendor_completions.d $(SHARE)/doc/redoubt
	install -m 755 bin/redoubt $(DESTDIR)$(PREFIX)/bin/
	umask 022; bin/redoubt man >$(SHARE)/man/man1/redoubt.1
	umask 022; bin/redoubt completion bash >$(SHARE)/bash-completion/completions/redoubt
	umask 022; bin/redoubt completion zsh >$(SHARE)/zsh/site-functions/_redoubt
	umask 022; bin/redoubt completion fish >$(SHARE)/fish/vendor_completions.d/redoubt.fish
	install -m 644 LICENSE NOTICE THIRD-PARTY.txt $(SHARE)/doc/redoubt/

uninstall: ## Remove what make install has installed. It does not touch data.
	rm -rf $(DESTDIR)$(PREFIX)/bin/redoubt $(SHARE)/man/man1/redoubt.1 $(SHARE)/bash-completion/completions/redoubt \
		$(SHARE)/zsh/site-functions/_redoubt $(SHARE)/fish/vendor_completions.d/redoubt.fish $(SHARE)/doc/redoubt

install-test: ## Install from a git address and from an archive, use the library elsewhere, and move the module.
	test/suites/deploy/install/run

test: ## The first tier of tests; needs only Go. The second is .ci/run.
	go test ./...

test-all: ## The third tier: all tests and checks, for hours; needs root on Debian, and Docker.
	.ci/run --all

# These suites run on a fake clock, and on real processes with the flag -processes.
SCENARIOS = $(addprefix ./test/suites/,behaviour membership recovery shards)

processes: ## Run the scenario suites on real processes.
	go test -count=1 -tags e2e -timeout 2h $(SCENARIOS) -processes

api: ## Check that the API of the last release is intact, and that EMBEDDING.md offers every addition.
	go test -count=1 -tags e2e -v -run '^TestAPIOfLastRelease$$' ./test/suites/exports

# Packages whose numbers must have the same digits on every processor. Where a compiler may fuse a product and a
# sum into one operation, which rounds once, the product has to be converted to float64.
PURE = ./fsm/... ./internal/command ./internal/datatype/... ./internal/numeric/detmath ./internal/numeric/geo ./internal/redis/rdb ./internal/redis/resp ./internal/script ./internal/search/...

arm: export REDOUBT_TEST_LONG = 1
arm: ## Repeat logs of all releases, and compute, as an arm64 processor does; needs qemu-user-static.
	@fused=$$(GOARCH=arm64 go build -gcflags=-S $(PURE) 2>&1 | grep -E 'FN?M(ADD|SUB)[SD]' | grep -v detmath/wide.go); \
	if [ -n "$$fused" ]; then echo "fused operations:"; echo "$$fused"; exit 1; fi
	GOARCH=arm64 go test -tags e2e -count=1 -exec qemu-aarch64-static ./test/firstrelease ./internal/numeric/detmath ./internal/search/text ./internal/search/vector \
		./internal/search/partition
	GOARCH=arm64 go test -count=1 -exec qemu-aarch64-static ./internal/command ./internal/script -run 'TestDigits|NotANumber|SaturatedCount'

# All packages of the product but the pure ones, the formats and the tools of developers, whose tests have one goroutine.
SEQUENTIAL = test|examples|internal/(command|datatype|interop/(aof|rebuild)|numeric/(detmath|geo)|redis/(glob|rdb|resp)|release|script|search)
RACE = $(shell go list -f '{{.Dir}}' ./... | sed 's|^$(CURDIR)|.|' | grep -vE '^\./($(SEQUENTIAL))(/|$$)') \
	./test/suites/embedding
# The timers of a synctest bubble share one context of the race detector, which crashes if two processors fire them at once
# (go.dev/issue/78156). These packages therefore get one processor. The bubbles of server have only one goroutine.
FAKE_TIME = $(filter-out ./server,$(shell grep -rl --include='*_test.go' '"testing/synctest"' . | sed 's|/[^/]*$$||'))
# Reports of races need no debug information, which takes an eighth of the time to compile.
# Other modules also compile faster without inlining.
RACE_FLAGS = -race -gcflags=all=-dwarf=false '-gcflags=github.com/...=-l -dwarf=false'

race-quick: export GORACE = atexit_sleep_ms=0
race-quick: ## Run the server and two randomized clusters under the race detector; needs a C compiler.
	CGO_ENABLED=1 go test $(RACE_FLAGS) -short ./server -args -eventloops
	CGO_ENABLED=1 go test $(RACE_FLAGS) -cpu 1 ./test/suites/faults/chaos -seeds 2

race: race-packages race-nodes ## Both of the following; needs a C compiler.

# With -short the packages keep their tests of concurrency, and skip those that work on one goroutine for long.
race-packages: export GORACE = atexit_sleep_ms=0
race-packages: ## Run the packages with concurrency under the race detector.
	CGO_ENABLED=1 go test $(RACE_FLAGS) -tags e2e -short $(filter-out $(FAKE_TIME),$(RACE))
	CGO_ENABLED=1 go test $(RACE_FLAGS) -tags e2e -short -cpu 1 $(filter $(FAKE_TIME),$(RACE))
	CGO_ENABLED=1 go test $(RACE_FLAGS) -tags e2e -short ./server -args -eventloops

# These tests set no failpoint, so one program serves all, and it is linked from what race-packages has compiled. Tests
# kill their nodes and ignore the exit status, so the reports go to files.
RACE_NODES = ClusterGrowsAndShrinks|UsersAndSettingsOfAllShards|Routing|Follow|FollowRedisCluster|RestoreAcrossUpgrade|StoryOfFlush|TwoDamagedNodesHealInTurn
RACE_TEST = go test -count=1 -tags e2e -p 1 -parallel 2 -run '^Test($(RACE_NODES))$$'
race-nodes: export GORACE = atexit_sleep_ms=0 log_path=$(CURDIR)/bin/race/report
race-nodes: export REDOUBT_TEST_LONG = 1
race-nodes: export REDOUBT_BIN = $(CURDIR)/bin/race/redoubt
race-nodes: export REDOUBT_BIN_FAILPOINTS = $(REDOUBT_BIN)
race-nodes: ## Test shards, following, healing and the archive on processes that run under the race detector.
	rm -rf bin/race
	CGO_ENABLED=1 go build $(RACE_FLAGS) -o $(REDOUBT_BIN) ./cmd/redoubt
	$(RACE_TEST) ./test/suites/migrate; status=$$?; \
	$(RACE_TEST) $(filter-out %/behaviour,$(SCENARIOS)) -processes || status=1; \
	go test -count=1 -tags e2e -run '^Test(Counter|MessageOfTransaction|Workers)$$/^(spread|moving)$$' ./test/suites/behaviour -processes || status=1; \
	! cat bin/race/report.* 2>/dev/null && exit $$status

# A node writes its counters when it exits, so the work of one that a test kills on purpose does not count.
PRODUCT = . ./cmd/... ./fsm/... ./internal/... ./metrics/... ./raftnode/... ./server/... ./snapshot/... ./web/... ./wire/...
COVER_FLAGS = -coverpkg=$(shell echo $(PRODUCT) | tr ' ' ,)
COVER_PACKAGES = $(PRODUCT) ./test/suites/compat ./test/suites/embedding ./test/firstrelease
COVER_NODES = $(addprefix ./test/suites/,cluster migrate releases search security) ./test/suites/faults/failpoints
COVER = $(CURDIR)/bin/cover
COVER_TEST = GOCOVERDIR=$(COVER)/counters REDOUBT_BIN=$(COVER)/redoubt REDOUBT_BIN_FAILPOINTS=$(COVER)/redoubt \
	go test -count=1 -tags e2e -timeout 1h
cover: export REDOUBT_TEST_LONG = 1
cover: ## Measure which statements the tests execute, also in real nodes; writes bin/cover/index.html.
	rm -rf $(COVER) && mkdir -p $(COVER)/counters
	go build $(COVER_FLAGS) -tags failpoints -o $(COVER)/redoubt ./cmd/redoubt
	-go test -count=1 -tags e2e -timeout 1h $(COVER_FLAGS) $(COVER_PACKAGES) -args -test.gocoverdir=$(COVER)/counters
	-$(COVER_TEST) $(COVER_NODES)
	-$(COVER_TEST) $(SCENARIOS) -processes
	go tool covdata percent -i $(COVER)/counters
	go tool covdata textfmt -i $(COVER)/counters -o $(COVER)/profile
	go tool cover -html $(COVER)/profile -o $(COVER)/index.html

# It checks the types of all packages from their sources. Compiling them for another system takes minutes.
macos: export GOGC = 300
macos: ## Check that the program can be compiled for macOS.
	GOBIN=$(CURDIR)/bin go install golang.org/x/tools/cmd/deadcode@v0.50.0
	GOOS=darwin bin/deadcode ./cmd/redoubt >/dev/null

# revive knows no build tags, so it gets the tagged files by name.
lint lint-modules: export GOGC = 300
lint: ## gofmt, go vet, staticcheck (staticcheck.conf) and revive (revive.toml), also for files with build tags.
	@files=$$(gofmt -l .); if [ -n "$$files" ]; then echo "not formatted:"; echo "$$files"; exit 1; fi
	go vet -tags e2e ./... && go vet -tags failpoints ./internal/system/failpoint ./test/tier
	$(STATICCHECK) -tags e2e ./... && $(STATICCHECK) -tags failpoints ./internal/system/failpoint ./test/tier
	$(REVIVE) ./... $$(grep -rlE --include='*_test.go' '^//go:build (e2e|failpoints)' .)
	go -C test/bench vet ./... && go -C test/suites/s3 vet ./...

lint-modules: ## The same for the modules below test, whose dependencies take minutes to compile.
	@for module in test/suites/clients/gored test/suites/clients/apps test/bench test/suites/s3 test/suites/web; do \
		(cd $$module && go vet ./... && $(STATICCHECK) ./... && $(REVIVE) ./...) || exit 1; \
	done
	cd test/suites/deploy/helm && $(REVIVE) ./... # go vet and staticcheck would compile Kubernetes

fuzz: export REDOUBT_TEST_LONG = 1
fuzz: ## Run every fuzz target for FUZZTIME (20s).
	@for package in $$(go list ./...); do \
		for target in $$(go test -list '^Fuzz' $$package | grep '^Fuzz'); do \
			echo "$$package $$target"; \
			go test -run '^$$' -fuzz "^$$target$$" -fuzztime $(FUZZTIME) $$package || exit 1; \
		done; \
	done

simulate: export REDOUBT_TEST_LONG = 1
simulate: ## All tests of behaviour in all shapes; then simulated clusters with and without shards, replicas of random logs, and bounds at full size, for DURATION (30m), from a seed that is new each time.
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

soak: export REDOUBT_TEST_LONG = 1
soak: ## Real nodes under everyday load and faults for DURATION (30m); needs root. See test/suites/faults/soak/out meanwhile.
	REDOUBT_TEST_NAMESPACE_REQUIRED=1 go test -count=1 -tags e2e -timeout 0 -v ./test/suites/faults/soak -args -duration $(DURATION) -seed $(or $(SEED),0)

torture: export REDOUBT_TEST_LONG = 1
torture: ## Faults and checked histories for DURATION (30m), round after round; SEED=n begins with that one; ROUND=Shards moves slots.
	go test -count=1 -timeout 0 -v -run TestLong$(or $(ROUND),Torture) ./test/suites/faults/torture -args -duration $(DURATION) -seed $(or $(SEED),0)

partitions: export REDOUBT_TEST_LONG = 1
partitions: ## Cut the network of real processes in all ways; needs root, iproute2, nftables.
	REDOUBT_TEST_NAMESPACE_REQUIRED=1 go test -count=1 -v ./test/partition
	REDOUBT_TEST_NAMESPACE_REQUIRED=1 go test -count=1 -v ./raftnode/transport -run TestTCPCutOff
	REDOUBT_TEST_NAMESPACE_REQUIRED=1 go test -count=1 -tags e2e -v ./test/suites/cluster ./test/suites/security -run 'TestLongPartition|TestJoinInProtectedMode'
	REDOUBT_TEST_NAMESPACE_REQUIRED=1 go test -count=1 -v ./test/suites/faults/torture -run TestLongPartition

servers: ## Fetch the versions of Redis and Valkey that tests compare with into bin/servers; needs Debian.
	test/suites/compat/fetch-servers.sh bin/servers

compat: ## Compare replies and events with live servers, byte by byte; needs make servers.
	go test -count=1 -tags e2e ./test/suites/compat/...

metrics: ## What Prometheus sees of three nodes, with kill -9; needs redis, curl and promtool.
	test/suites/metrics/run

clients: ## Client programs against three nodes, with kill -9; needs what test/suites/clients/run lists.
	test/suites/clients/run

damage: export REDOUBT_TEST_LONG = 1
damage: ## Damage the files of stopped nodes at many more places than go test does; DAMAGE=50 of each kind.
	go test -count=1 -tags e2e -timeout 2h ./test/suites/faults/damage -damage.count $(or $(DAMAGE),50)
	go test -count=1 -timeout 2h ./raftnode/raftlog -run TestLogDamage -log.damage $(or $(DAMAGE),50)

container: ## Build the image, and run the faults, stories and tasks of the compose cluster; needs Docker.
	test/suites/deploy/container/run

drop-in: ## Build the image redoubt-redis, and replace a real server with it; needs root, Docker and mmdebstrap.
	test/suites/deploy/dropin/run

unattended: ## Kill, wipe, damage and move containers for 20 minutes, and time their return; UNATTENDED='-duration 5m -seed 1'; needs Docker.
	go test -count=1 -tags e2e -timeout 0 -v ./test/suites/faults/unattended -args -duration 20m $(UNATTENDED)

# Without optimisation and debug information, the packages of Kubernetes compile much faster.
UNOPTIMISED = k8s.io sigs.k8s.io helm.sh github.com/prometheus-operator github.com/google/gnostic-models

helm: export GOGC = 400
helm: export REDOUBT_TEST_LONG = 1
helm: ## Check the Helm chart, and run it on a stand-in for Kubernetes (needs root); HELM=-write updates deploy/kubernetes.yaml.
	go -C test/suites/deploy/helm test -count=1 -vet=off -timeout 30m -parallel 10 \
		$(foreach path,$(UNOPTIMISED),'-gcflags=$(path)/...=-N -l -dwarf=false') . $(HELM)

bench: ## Compare nodes with one redis-server, as tables and docs/bench.svg; BENCH=--quick, BENCH=--help.
	go -C test/bench build -o ../../bin/bench .
	REDOUBT_TEST_SERVERS="$(or $(REDOUBT_TEST_SERVERS),$(wildcard bin/servers))" bin/bench --svg docs/bench.svg $(BENCH)

stages: ## Benchmarks of each stage that a command goes through, with what it allocates.
	go test -run '^$$' -bench . -benchmem ./internal/redis/resp ./internal/system/scheduling ./server ./fsm ./internal/command ./raftnode/... ./internal/node

screenshots: ## Take the pictures of the status page, docs/status-*.png, anew; needs Chromium.
	go -C test/suites/web test -count=1 -run TestScreenshots . -screenshots $(CURDIR)/docs

image: ## Build the image redoubt, and redoubt-redis, which replaces those of Redis and Valkey.
	docker build --build-arg VERSION=$(VERSION) --build-arg COMMIT=$(COMMIT) --build-arg DATE=$(DATE) --tag redoubt .
	docker build --tag redoubt-redis deploy/redis-image

release: ## Archives for Linux and macOS with bills of materials and checksums, in dist; see docs/RELEASING.md.
	go run ./internal/release

reproduce: ## Build a release twice, in two directories and without what is cached, and compare all bytes.
	test/suites/deploy/cli/reproduce.sh

generate: ## Write the files that follow from the declarations of settings, commands, alarms and metrics.
	go test -count=1 ./internal/settings ./internal/command ./internal/cluster/alarm ./metrics -run Docs -write

notices: ## Write THIRD-PARTY.txt anew, after modules have changed.
	go run ./internal/release -notices

man: build ## Write the manual page bin/redoubt.1.
	bin/redoubt man >bin/redoubt.1

cli: build ## Completion in real shells, the manual page, the systemd unit; needs zsh, fish, mandoc, systemd.
	test/suites/deploy/cli/run bin/redoubt

vuln: ## Look for known faults in what is linked; needs the network.
	test/suites/deploy/vuln/run
