# Common tasks. .ci/run runs all checks that a change must pass.
#
#   make build       build the program bin/coordd
#   make test        run all tests, including those of the modules tests/ and tests/clients/. Real processes are
#                    under faults for ten seconds; .ci/run does that for longer.
#   make check       check the format, and run vet, staticcheck and the rules of internal/archtest
#   make releases    test against earlier releases, which are built from the git history
#   make race        test the core packages with the race detector
#   make fuzz        run each fuzz target for FUZZTIME
#   make sim         simulate clusters under faults, in virtual time. SEED is the first seed, or 0 for the
#                    current time. N is the number of seeds. After the time FOR, no new seed starts.
#   make mutations   check that the simulation or a test finds deliberate bugs. This takes five minutes or
#                    more. ONLY is a pattern for the names of the bugs.
#   make gen         generate the code in api/ again (tools/)

SHELL       := bash
.SHELLFLAGS := -o pipefail -c
GO          ?= go
FUZZTIME    ?= 10s
SEED        ?= 1
N           ?= 20
FOR         ?= 0
ONLY        ?= .
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2

# The modules with tests of the program, all other modules, and the packages for the race detector. Those
# that do not exist are omitted.
tests   := $(patsubst %/go.mod,%,$(wildcard tests/go.mod tests/clients/go.mod))
modules := $(tests) $(patsubst %/go.mod,%,$(wildcard tools/go.mod))
core    := $(addprefix ./,$(addsuffix /...,$(wildcard pkg wal snap mvcc lease watch raftnode peer apply server)))

.PHONY: build test check releases race fuzz sim mutations gen

build:
	$(GO) build -o bin/coordd ./cmd/coordd

# make check runs go vet. Other people's clients mostly wait, so the tests with them run beside the others.
test: build
	$(GO) test -vet=off ./...
	for m in $(tests); do (cd $$m && COORDD_BINARY=$${COORDD_BINARY:-$(CURDIR)/bin/coordd} $(GO) test -vet=off -short ./...) & done; \
	failed=0; for job in $$(jobs -p); do wait $$job || failed=1; done; exit $$failed

check:
	@bad=$$(gofmt -l .) && test -z "$$bad" || { echo "not formatted; run gofmt -w on: $$bad"; exit 1; }
	$(GO) vet ./...
	$(GO) run $(STATICCHECK) ./...
	for m in $(modules); do (cd $$m && $(GO) vet ./... && $(GO) run $(STATICCHECK) ./...) || exit 1; done
	$(GO) test ./internal/archtest

releases: build
	cd tests && COORDD_BINARY=$(CURDIR)/bin/coordd $(GO) test -vet=off -count 1 -timeout 20m -v ./releases

race:
	$(GO) test -race $(core)

# go test fuzzes one target of one package at a time.
fuzz:
	@grep -rHo --include='*_test.go' --exclude-dir=tests --exclude-dir=tools '^func Fuzz[A-Za-z0-9_]*' . | \
	while IFS=: read -r file target; do \
		echo "fuzz $${file%/*} $${target#func }"; \
		$(GO) test -run '^$$' -fuzz "^$${target#func }\$$" -fuzztime $(FUZZTIME) "$${file%/*}" || exit 1; \
	done

# The simulation has its own time limits, so go test has none. A failure prints its seed. Run it again
# with SEED.
sim:
	$(GO) test ./internal/sim -run '^TestSeeds$$' -v -count 1 -timeout 0 -args \
		-sim.seed $(SEED) -sim.n $(N) -sim.budget $(FOR) $(SIMFLAGS)

# Each bug is added to a copy of the source, so this directory does not change.
mutations:
	$(GO) test -tags mutate ./internal/sim/mutation -run '^TestCaught$$' -v -count 1 -timeout 0 -args \
		-mutate.only '$(ONLY)' $(MUTATEFLAGS)

gen:
	cd tools && $(GO) run ./pbgen
