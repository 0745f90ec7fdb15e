package ctl

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/internal/cliargs"
	"github.com/coordd/coordd/cmd/coordd/internal/exit"
	"github.com/coordd/coordd/cmd/coordd/internal/output"
	"github.com/coordd/coordd/internal/base/keytext"
	"github.com/coordd/coordd/internal/operator/history"
)

func newTenant(s *settings) *cobra.Command {
	c := cliargs.Group("tenant", "Share the cluster among tenants", newTenantAdd(s))
	c.Long = "A tenant is a user with a role, a prefix, a quota and isolated leases. `quota list` shows the tenants' prefixes.\n" +
		"To remove one, see docs/rbac.md#remove-a-tenant."
	return c
}

// tenant has the arguments of "tenant add". The cluster stores only its parts.
type tenant struct {
	name, password, prefix string
	user                   newUserFlags
	quota                  client.QuotaLimits
	leases                 leaseLimit
	exists                 bool // an earlier run has completed the tenant
}

func newTenantAdd(s *settings) *cobra.Command {
	var t tenant
	c := &cobra.Command{
		Use:   "add <name[:password]>",
		Short: "Create a user with a role, a prefix, a quota and isolated leases",
		Long: "Creates a user and a role of this name, which may use only one prefix. Sets the quota of that prefix, and\n" +
			"isolates the user's leases. The password is read as for `user add`.\n" +
			"Repeat the command after an interruption. An existing user keeps its password.\n" +
			"`quota set` and `lease isolate` change the limits.\n" +
			"The default of --command-timeout applies to each call. If you set the flag, it limits the whole command.",
		Example: "  coordd tenant add shop --keys 100000 --bytes 256MiB --user root",
		Args:    cliargs.Arguments(1, 1, "a name"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			switch {
			case s.key != "" && s.cert == "":
				return exit.Errorf(exit.Arguments, "--key is the key file for TLS; did you mean --keys?")
			case t.quota == client.QuotaLimits{}:
				return exit.Errorf(exit.Arguments, "a tenant needs --keys, --bytes or both, such as --keys 100000 --bytes 256MiB")
			case cmd.Flags().Changed("prefix") && !strings.HasSuffix(t.prefix, "/"):
				return exit.Errorf(exit.Arguments, "the prefix %q would also include longer names: end it with a slash", t.prefix)
			}
			if t.name, t.password, err = t.user.read(cmd, args[0]); err != nil {
				return err
			}
			if t.name == root || t.name == auth.Backup {
				return exit.Errorf(exit.Arguments, "the role %s can read all keys: choose another name for the tenant", t.name)
			}
			t.prefix = cmp.Or(t.prefix, "/tenants/"+t.name+"/")
			return s.runSeries(cmd, func(calls *calls, c *client.Client, p *output.Printer) error {
				if err := t.add(calls, c, p); err != nil || t.exists {
					return err
				}
				prefix := history.Keys{
					Client:  c,
					Key:     t.prefix,
					Prefix:  true,
					Timeout: s.commandTimeout,
				}
				warnOfPredecessor(calls.next(), prefix, p)
				return nil
			})
		},
	}
	c.Flags().StringVar(&t.prefix, "prefix", "", "prefix of the tenant's keys (default /tenants/NAME/)")
	c.Flags().Var(quotaLimit{&t.quota.Keys, "keys"}, "keys", "largest number of keys, or none")
	c.Flags().Var(quotaLimit{&t.quota.Bytes, "bytes"}, "bytes", "largest size of the keys with their history, such as 1GiB, or none")
	t.leases.register(c)
	t.user.register(c)
	return c
}

// add checks the tenant against the cluster, and creates the parts that are missing.
func (t *tenant) add(calls *calls, c *client.Client, p *output.Printer) error {
	owners, err := c.LeaseOwners(calls.next()) // fails below the format level, before any change
	if err == nil {
		err = t.checkName(calls, c.Users())
	}
	if err == nil {
		err = t.checkPrefix(calls, c)
	}
	if err != nil {
		return asRoot(err, "tenants")
	}
	limit := t.leases.of(t.name, owners)
	r, err := t.create(calls, c, p, limit)
	if err != nil {
		fmt.Fprintln(p.ErrOut, "Note: the tenant may be incomplete. It is safe to repeat the command.")
		return asRoot(err, "tenants")
	}
	if n := findOwner(owners, t.name).GetLeases(); n > 0 && !t.exists {
		fmt.Fprintf(p.ErrOut, "Note: the tenant can use and revoke the leases that a user of its name has granted before (%d).\n", n)
	}
	noteIsolation(calls.next(), c, p, findOwner(owners, t.name).GetLeases(), limit)
	for _, note := range storeNotes(calls, c) {
		p.Note("Note: %s", note)
	}
	return p.Show(output.Done(r, "Tenant %s has the prefix %s, %s, and up to %d isolated leases",
		t.name, keytext.Key([]byte(t.prefix)), limitsText(t.quota), limit))
}

// limitsText describes the limits of a quota.
func limitsText(q client.QuotaLimits) string {
	var limits []string
	if q.Keys > 0 {
		limits = append(limits, keyCount(q.Keys))
	}
	if q.Bytes > 0 {
		limits = append(limits, humanize.IBytes(uint64(q.Bytes)))
	}
	if limits == nil {
		return "a quota without limits"
	}
	return "a quota of " + strings.Join(limits, " and ")
}

// storeNotes returns the settings of members that do not suit tenants.
func storeNotes(calls *calls, c *client.Client) (notes []string) {
	quotas, failed := c.Quotas(calls.next())
	d, err := c.Describe(calls.next(), "")
	if err = cmp.Or(failed, err); err != nil {
		return []string{fmt.Sprintf("could not check the size of the store and its compaction: %v", err)}
	}
	var store int64 // the smallest quota of a member
	var keeping []string
	for _, m := range d.Members {
		space := m.Report.GetSpace()
		if n := space.GetQuotaBytes(); n > 0 {
			store = min(cmp.Or(store, n), n)
		}
		if space != nil && !space.AutoCompaction {
			keeping = append(keeping, keytext.Printable(m.Member.GetName()))
		}
	}
	if sum := permittedBytes(quotas); store > 0 && sum > uint64(store/2) {
		notes = append(notes, fmt.Sprintf("the quotas permit %s together, and the store has %s. A full store refuses everybody's writes. "+
			"Keep the sum below half of it: lower --bytes, or raise --quota-backend-bytes.", humanize.IBytes(sum), humanize.IBytes(uint64(store))))
	}
	if keeping != nil {
		notes = append(notes, fmt.Sprintf("--auto-compaction-retention is not set on %s. Tenants cannot compact, so their old versions "+
			"take space until root does.", strings.Join(keeping, ", ")))
	}
	return notes
}

// permittedBytes returns the sum of the limits of bytes, without those within another limited prefix.
func permittedBytes(quotas []*client.Quota) (sum uint64) {
	slices.SortFunc(quotas, func(a, b *client.Quota) int { return bytes.Compare(a.Prefix, b.Prefix) })
	var outer []byte
	for _, q := range quotas {
		if q.MaxBytes > 0 && (outer == nil || !bytes.HasPrefix(q.Prefix, outer)) {
			outer, sum = q.Prefix, min(sum+uint64(q.MaxBytes), math.MaxInt64)
		}
	}
	return sum
}

// checkName returns an error if a user or a role of the tenant's name has another purpose.
func (t *tenant) checkName(calls *calls, u client.Users) error {
	const cure = "nothing was changed: repeat its --prefix, choose another name, or use `quota set` and `lease isolate`"
	user, err := u.Get(calls.next(), t.name)
	if err != nil && !errors.Is(err, errs.ErrUserNotFound) {
		return err
	}
	t.exists = slices.Contains(user.GetRoles(), t.name)
	for _, role := range user.GetRoles() {
		if role != t.name {
			return exit.Advise(fmt.Errorf("user %q exists, and has the role %q", t.name, role), cure)
		}
	}
	role, err := u.Role(calls.next(), t.name)
	if err != nil && !errors.Is(err, errs.ErrRoleNotFound) {
		return err
	}
	for _, p := range role.GetPerm() {
		if string(p.Key) != t.prefix || !isForPrefix(p) || p.PermType != client.PermitReadWrite {
			return exit.Advise(fmt.Errorf("role %q exists, and has another permission, for %s", t.name, keytext.Key(p.Key)), cure)
		}
	}
	return nil
}

// checkPrefix returns an error if the keys of the prefix belong to another role: one with a permission within the prefix,
// or for a wider prefix that has a quota. A role for all tenants has neither.
func (t *tenant) checkPrefix(calls *calls, c *client.Client) error {
	quotas, err := c.Quotas(calls.next())
	if err != nil {
		return err
	}
	wider := map[string]bool{}
	for _, q := range quotas {
		wider[string(q.Prefix)] = strings.HasPrefix(t.prefix, string(q.Prefix))
	}
	return eachRole(calls, c.Users(), func(name string, role *rpcpb.AuthRoleGetResponse) error {
		for _, p := range role.GetPerm() {
			if key := string(p.Key); name != t.name && name != root && (wider[key] || strings.HasPrefix(key, t.prefix)) {
				return exit.Advise(fmt.Errorf("the prefix overlaps with %s of role %q", keytext.Key(p.Key), name),
					"nothing was changed: choose another --prefix, or use `quota set`, `lease isolate` and `role grant-permission` to share it")
			}
		}
		return nil
	})
}

// create carries out steps that can be repeated. The user gets its role last, so it cannot write
// before its limits apply.
func (t *tenant) create(
	calls *calls, c *client.Client, p *output.Printer, leases int64,
) (*rpcpb.AuthUserGrantRoleResponse, error) {
	u := c.Users()
	if _, err := addUser(calls.next(), u, t.name, t.password, t.user.without); errors.Is(err, errs.ErrUserAlreadyExist) {
		fmt.Fprintln(p.ErrOut, "Note: the user exists already, and keeps its password. To change it:", keytext.Command("coordd", "user", "passwd", "--", t.name))
	} else if err != nil {
		return nil, err
	}
	if _, err := u.IsolateLeases(calls.next(), t.name, leases); err != nil {
		return nil, err
	}
	q, err := c.SetQuota(calls.next(), t.prefix, t.quota)
	if err != nil {
		return nil, err
	}
	t.quota = client.QuotaLimits{Keys: q.MaxKeys, Bytes: q.MaxBytes} // an omitted limit has kept its value
	if q.MaxBytes == 0 {
		fmt.Fprintln(p.ErrOut, "Note: without --bytes, the tenant can still fill the store.")
	} else if note := limitNote(q); note != "" {
		p.Note("Note: %s", note)
	}
	if _, err := u.AddRole(calls.next(), t.name); err != nil && !errors.Is(err, errs.ErrRoleAlreadyExist) {
		return nil, err
	}
	if _, err := u.Grant(calls.next(), t.name, client.PermitReadWrite, t.prefix, client.WithPrefix()); err != nil {
		return nil, err
	}
	return u.GrantRole(calls.next(), t.name, t.name)
}
