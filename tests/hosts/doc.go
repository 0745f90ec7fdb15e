// Package hosts tests real processes under faults as people deploy them: on machines of their own, with
// TLS, with host names, and behind proxies. It needs root.
//
// A test calls [Isolated], which repeats it in new namespaces. Nothing in there can reach the real
// network, and the kernel removes all processes, mounts and devices when the test ends. The test then
// combines four parts, of which only the first is needed by the others:
//
//   - [Deploy] starts three members, two name servers and two or three proxies.
//   - [StartLoad] starts clients, which record what they observe.
//   - Each of [Faults] disturbs the deployment for a while ([Deployment.Endure]).
//   - [Deployment.AwaitService] checks that service has resumed, and [Load.Check] checks the records.
//
// # Terms
//
// A machine is a network namespace with a host name. All machines are on one bridge, which is in the
// namespace of the test, together with the clients and the name servers.
//
// A route leads clients to the members: directly, or through one proxy. A way is a method to take a lock,
// such as a Hold stream or the CLI. In a duel, one client holds a new lock while a rival waits for it.
// Each way fights one duel after another on each route, so every fault meets holders of all kinds.
//
// # Deployments
//
// Each deployment runs with IPv4 or IPv6. In "certificates", the members have certificates of the test's CA, and
// advertise their host names. Its routes are direct, HAProxy, nginx, and the balancer, which is HAProxy in mode http.
// In "secret", the members have a cluster secret, and guess their addresses. nginx and the balancer need members that
// accept calls without credentials, so its routes are direct, HAProxy and coordd gateway.
//
// The proxies run the files in examples/proxies. The balancer lacks shutdown-sessions, so clients must leave a hung
// member by themselves. COORDD_BINARY replaces the members, the gateway and the CLI, but not the Go client.
//
// The short run has faults only for certificates-ipv4 and secret-ipv6, and omits those that are marked Extra. The flag
// -duration runs all deployments with all faults in random order, and -faults selects faults by name.
//
// # Checks
//
//   - After each fault, service resumes at each member's name and advertised URL, and on each route.
//   - Histories are linearizable. One watch on each route receives every revision, and the members' hashes are equal.
//   - Until a holder is told or its deadline passes, its key exists, and its rival waits. The failure of a Hold stream
//     can itself release the lock, so its holder may be told up to 5 s later.
//
// # Time
//
// A busy machine must not cause a violation. So a promise counts from the time at which its request was
// sent, and a holder reads the clock before it confirms that it has the lock. A delay then only shortens
// the time that is checked. Service may take [ResumeLimit] to resume.
//
// # Goroutines
//
// Each client of a Load has a goroutine, and so has each rival, each renewed lease and each query of a
// name server. Faults run one at a time, on the goroutine of the test. Each mutex guards only fields of
// its own struct, and no two are held together.
package hosts
