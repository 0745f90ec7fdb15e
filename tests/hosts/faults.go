package hosts

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/faults"
)

// Fault disturbs a deployment for a while.
type Fault struct {
	Name string
	// Inject returns when the fault is over, which may be before service has resumed. If the cluster must
	// also serve during the fault, Inject checks that.
	Inject func(d *Deployment, rng *rand.Rand) error
	// Extra marks a fault that a short run leaves out.
	Extra bool
}

var proxyFaults = []Fault{
	{Name: "reload-proxies", Inject: reloadProxies},
	{Name: "kill-proxies", Inject: killProxies},
}

// Faults returns the faults that can occur in a deployment.
func Faults(c Config) []Fault {
	all := slices.Concat(proxyFaults, []Fault{
		{Name: "cut-routes", Inject: cutRoutes},
		{Name: "mixed", Inject: mixed},
	})
	if c.Balancer {
		all = append(all, Fault{Name: "hang-behind-balancer", Inject: hangBehindBalancer})
	}
	if c.IPv6 {
		all = append(all, Fault{Name: "temporary-addresses", Inject: replaceTemporaryAddresses})
	}
	return append(all,
		Fault{Name: "dead-name-server", Inject: deadNameServer},
		Fault{Name: "move-member", Inject: moveMember},
		Fault{Name: "move-running", Inject: moveRunning, Extra: true},
		Fault{Name: "move-all", Inject: moveAll, Extra: true},
		Fault{Name: "slow-dns", Inject: slowDNS, Extra: true},
		Fault{Name: "boot-without-dns", Inject: bootWithoutDNS, Extra: true},
		Fault{Name: "boot-without-address", Inject: bootWithoutAddress, Extra: true},
	)
}

// Endure injects a fault, and waits until service has resumed.
func (d *Deployment) Endure(f Fault, rng *rand.Rand) error {
	d.Logf("%s", f.Name)
	if err := f.Inject(d, rng); err != nil {
		return fmt.Errorf("during %s:\n%w", f.Name, err)
	}
	over := time.Now()
	if err := d.AwaitService(); err != nil {
		return fmt.Errorf("after %s:\n%w", f.Name, err)
	}
	d.Logf("  service has resumed after %.1fs", time.Since(over).Seconds())
	return nil
}

// mortals returns the members that faults may end or move.
func (d *Deployment) mortals() []*cluster.Member {
	if d.Survivor {
		return d.Site.Cluster.Members[1:]
	}
	return d.Site.Cluster.Members
}

// between returns a random duration.
func between(rng *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(rng.Int64N(int64(most-least)))
}

// pick returns a random element.
func pick[T any](rng *rand.Rand, all []T) T { return all[rng.IntN(len(all))] }

func reloadProxies(d *Deployment, _ *rand.Rand) (err error) {
	for _, p := range d.proxies {
		err = errors.Join(err, p.reload())
	}
	return err
}

func killProxies(d *Deployment, rng *rand.Rand) (err error) {
	for _, p := range d.proxies {
		p.kill()
	}
	time.Sleep(between(rng, time.Second, 2*time.Second))
	for _, p := range d.proxies {
		err = errors.Join(err, p.start())
	}
	return err
}

// cutRoutes cuts all routes but one off from the members, until the leases of their holders have expired.
// Behind a proxy, the holders still reach that proxy.
func cutRoutes(d *Deployment, rng *rand.Rand) error {
	cut := faults.Fault{Kind: faults.CutClient, For: leaseTTL + 2*time.Second, Victims: rng.Perm(len(d.Routes))[1:]}
	return d.runPlan(faults.Plan{Links: []faults.Fault{cut}})
}

// mixed runs a random plan of package faults, while DNS is slow and the proxies are reloaded and killed.
func mixed(d *Deployment, rng *rand.Rand) error {
	const length = 25 * time.Second
	defer d.network.names.disturb(dnsFault{delay: between(rng, 0, 300*time.Millisecond)})()
	plan := faults.Draw(rng.Uint64(), d.Site.Shape(length, leaseTTL))
	if d.Survivor {
		plan = plan.Sparing(0)
	}
	var planErr, proxyErr error
	var busy sync.WaitGroup
	busy.Go(func() { planErr = d.runPlan(plan) })
	for _, f := range proxyFaults {
		time.Sleep(between(rng, time.Second, length/3))
		d.Logf("  %s", f.Name)
		proxyErr = errors.Join(proxyErr, f.Inject(d, rng))
	}
	busy.Wait()
	return errors.Join(planErr, proxyErr)
}

// runPlan injects faults of processes, disks and links, and logs them.
func (d *Deployment) runPlan(plan faults.Plan) error {
	before := len(d.Site.Done())
	err := d.Site.Run(d.t.Context(), plan)
	for _, f := range d.Site.Done()[before:] {
		d.t.Logf("%8.3fs   %s of %v, until %.3fs", f.From.Seconds(), f.Kind, f.Names, f.To.Seconds())
	}
	return err
}

func replaceTemporaryAddresses(d *Deployment, _ *rand.Rand) (err error) {
	for _, m := range d.Site.Cluster.Members {
		err = errors.Join(err, d.network.replaceTemporary(d.network.machines[m.Name]))
	}
	return err
}

// deadNameServer makes each look-up wait for the timeout of the first server.
func deadNameServer(d *Deployment, _ *rand.Rand) error {
	return d.servesDespite(dnsFault{dead: 1})
}

func slowDNS(d *Deployment, rng *rand.Rand) error {
	return d.servesDespite(dnsFault{delay: between(rng, time.Second, 4*time.Second)})
}

// servesDespite checks that service resumes after a crash of all members, while a fault of DNS lasts.
// Without the crash, open connections would hide the fault.
func (d *Deployment) servesDespite(f dnsFault) error {
	defer d.network.names.disturb(f)()
	victims := cluster.Cluster{Members: d.mortals()}
	victims.Kill()
	if err := start(victims.Members...); err != nil {
		return err
	}
	return d.AwaitService()
}

// bootWithoutDNS starts a member some time before any name server answers.
func bootWithoutDNS(d *Deployment, rng *rand.Rand) error {
	defer d.network.names.disturb(dnsFault{dead: 2})()
	m := pick(rng, d.mortals())
	d.Logf("  %s restarts", m.Name)
	m.Kill()
	err := m.Start()
	time.Sleep(between(rng, 5*time.Second, 30*time.Second))
	return err
}

// bootWithoutAddress starts a member while its machine has only the address of its bridge for containers.
func bootWithoutAddress(d *Deployment, rng *rand.Rand) error {
	m := pick(rng, d.mortals())
	host := d.network.machines[m.Name]
	d.Logf("  %s restarts", m.Name)
	m.Kill()
	err := errors.Join(host.run("ip address flush dev eth0 scope global"), m.Start())
	time.Sleep(between(rng, 2*time.Second, 15*time.Second))
	return errors.Join(err, d.network.assign(host, host.number))
}

func moveMember(d *Deployment, rng *rand.Rand) error {
	return d.move(pick(rng, d.mortals()))
}

func moveAll(d *Deployment, _ *rand.Rand) error { return d.move(d.mortals()...) }

// move restarts members at new addresses, with the same names and flags, and updates the proxies.
func (d *Deployment) move(members ...*cluster.Member) error {
	for _, m := range members {
		if err := terminate(m); err != nil {
			return err
		}
		if err := d.renumber(m); err != nil {
			return err
		}
	}
	return errors.Join(start(members...), reloadProxies(d, nil))
}

// moveRunning changes the address of a member that keeps running, as DHCP may. Nobody closes its connections.
func moveRunning(d *Deployment, rng *rand.Rand) error {
	return errors.Join(d.renumber(pick(rng, d.mortals())), reloadProxies(d, rng))
}

// renumber gives the machine of a member another address. The last digit remains, so no two members get the
// same one.
func (d *Deployment) renumber(m *cluster.Member) error {
	host := d.network.machines[m.Name]
	number := (host.number + 10) % 50
	d.Logf("  %s moves to %s", m.Name, d.network.address(number))
	return d.network.assign(host, number)
}

// start starts members without waiting for them.
func start(members ...*cluster.Member) (err error) {
	for _, m := range members {
		err = errors.Join(err, m.Start())
	}
	return err
}
