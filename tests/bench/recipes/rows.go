package main

// row is a line of the table.
type row struct {
	name string
	// size is the usual number N of other parties or keys.
	size int
	// prepare sets up n others, and returns the operation.
	prepare scenario
	repeats int
	// perParty means that all n parties take part in the operation, so the cost is divided by n.
	perParty bool
	etcd     bool // etcd has such a recipe
	// callsGrow means that the recipe is documented to need a call for each of the others.
	callsGrow bool
}

type scenario func(t *trial, n int) (operation func())

// often returns a row for an operation of one party.
func often(name string, size int, prepare scenario) row {
	return row{
		name:    name,
		size:    size,
		prepare: prepare,
		repeats: 200,
	}
}

// together returns a row for an operation of all parties.
func together(name string, size int, prepare scenario) row {
	r := often(name, size, prepare).times(3)
	r.perParty = true
	return r
}

func (r row) times(n int) row {
	r.repeats = n
	return r
}

func (r row) withEtcd() row {
	r.etcd = true
	return r
}

func (r row) withGrowingCalls() row {
	r.callsGrow = true
	return r
}

// roomy is the limit of a semaphore that is never full.
const roomy = 1_000_000

var (
	exclusive    = mode{}
	exclusiveTry = mode{try: true}
	shared       = mode{shared: true}
	sharedTry    = mode{shared: true, try: true}
	delayed      = mode{delayMs: 60_000}
	roomyTry     = mode{limit: roomy, try: true}
)

var rows = []row{
	often("`Mutex`: hand-over, N waiters", 100, handOver(mutex)).withEtcd(),
	often("`Mutex`: failed try, N waiters", 100, failedTry(mutex, tryMutex)).withEtcd(),
	often("`RWMutex`: read lock, N holders", 300, besideHolders(reader, reader)).withEtcd(),
	often("`RWMutex`: try to read, N holders", 300, besideHolders(reader, tryReader)),
	together("`RWMutex`: each of N readers behind a writer", 100, behindWriter(writer, reader)).withEtcd(),
	together("`RWMutex`: each of N readers before a writer", 100, beforeWriter(writer, reader)).withEtcd(),
	often("`Semaphore`: lock, N holders", 300, besideHolders(semaphore(roomy), semaphore(roomy))),
	often("`Semaphore` of 3: hand-over, N waiters", 100, handOver(semaphore(3))),
	often("`Election`: hand-over, N candidates", 100, handOver(election)).withEtcd(),
	often("`Election`: read the leader, N candidates", 100, readLeader).withEtcd(),
	together("`OncePer`: each of N callers", 20, oncePer),

	often("service: hand-over, N waiters", 100, handOver(exclusive.unary)).withEtcd(),
	often("service: hand-over, N `Hold` streams", 100, handOver(exclusive.stream)),
	often("service: hand-over with lock delay, N waiters", 100, handOver(delayed.unary)),
	often("service: hand-over, N candidates", 100, handOver(campaign)).withEtcd(),
	often("service: failed try, N waiters", 100, failedTry(exclusive.unary, exclusiveTry.unary)),
	often("service: shared lock, N holders", 300, besideHolders(shared.unary, shared.unary)),
	often("service: shared lock, N `Hold` streams", 100, besideHolders(shared.stream, shared.stream)),
	often("service: shared try, N holders", 300, besideHolders(shared.unary, sharedTry.unary)),
	often("service: semaphore try, N holders", 300, besideHolders(semaphore(roomy), roomyTry.unary)),
	together("service: each of N readers behind a writer", 100, behindWriter(exclusive.unary, shared.unary)),

	often("`Queue`: one value, backlog of N", 2000, backlog(plainQueue)).withEtcd(),
	often("`Queue`: one value, N idle goroutines", 20, idleConsumers(false)).times(20).withEtcd(),
	often("`Queue`: one value, N idle clients", 20, idleConsumers(true)).times(10).withEtcd().withGrowingCalls(),
	often("`PriorityQueue`: one value, backlog of N", 200, backlog(priorityQueue)).withEtcd(),
	together("`PriorityQueue`: each of N producers", 20, producers).withEtcd(),
	often("`JobQueue`: one job, N idle workers", 20, idleWorkers).times(50),
	often("`JobQueue`: one job, N busy workers", 100, busyWorkers).times(50),
	often("`JobQueue`: one job, backlog of N", 2000, jobBacklog),
	together("`JobQueue`: each of N jobs at once, N workers", 20, burstOfJobs),
	together("`Barrier`: each of N waiters", 20, barrierWaiters).withEtcd(),
	together("`DoubleBarrier`: each of N sessions", 20, doubleBarrierRound).withEtcd(),
	together("`Group`: join and leave, for each of N instances", 10, joinGroup),
	often("`Transact`: one key, N other keys", 2000, transact).withEtcd(),
}
