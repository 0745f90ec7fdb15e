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
