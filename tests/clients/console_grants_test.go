package clients

import (
	"context"
	"errors"
	"testing"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// choose selects an option of the list with a name.
func (b *tab) choose(name, value string) {
	b.t.Helper()
	b.until(`(e => e && (e.value = %s, e.value))(find(%s, ""))`, value, "select[name="+name+"]")
}

// openUsersAsRoot starts a member with authentication. It returns a client of root, and the page of users.
func openUsersAsRoot(t *testing.T, browser context.Context) (c *client.Client, b *tab, endpoints []string) {
	members := cluster.New(t, 1, "--unsafe-no-fsync", "--bcrypt-cost=4")
	members.AwaitLevel(t)
	endpoints = members.Endpoints()
	run(t, cluster.Program(t), "auth", "enable", "--add-root", "--user", "root:secret", "--endpoints", endpoints[0], "--command-timeout=1m")
	c = must.Get(client.New(endpoints, client.WithCredentials("root", "secret")))(t)
	t.Cleanup(func() { _ = c.Close() })
	b = newTab(t, browser, newStore(t, members).console)
	b.logIn("root", "secret")
	b.see("aside", "root")
	return c, b, endpoints
}

// The forms for users and roles grant only what was chosen, and take nothing away in silence.
func consoleGrants(t *testing.T, browser context.Context) {
	c, b, _ := openUsersAsRoot(t, browser)
	ctx, users := t.Context(), c.Users()
	must.Get(users.AddWithoutPassword(ctx, "worker"))(t)
	must.Get(users.AddRole(ctx, "shop"))(t)
	must.Get(users.Grant(ctx, "shop", client.PermitWrite, "shop/", client.WithPrefix()))(t)
	b.open("users")

	b.clickInRow("worker", "Grant role")
	b.click("dialog footer button", "Grant")
	b.count("dialog select:invalid", 1)
	b.choose("role", "shop")
	b.submit("Grant")
	if roles := must.Get(users.Get(ctx, "worker"))(t).Roles; len(roles) != 1 || roles[0] != "shop" {
		t.Errorf("the user has the roles %q", roles)
	}

	b.clickInRow("worker", "Change password")
	b.fill("[name=password]", "new")
	b.fill("[name=again]", "new")
	b.click("dialog footer button", "Change")
	b.see("dialog .notice", "was created without a password")
	b.submit("Cancel")

	wantAccess := func(want client.PermissionType) {
		t.Helper()
		if got := must.Get(users.Role(ctx, "shop"))(t).Perm; len(got) != 1 || got[0].PermType != want {
			t.Errorf("the role has %v, want %v", got, want)
		}
	}
	fillGrant := func(access string) {
		b.clickInRow("shop", "Grant permission")
		b.fill("[name=key]", "shop/")
		b.count("dialog select:invalid", 2)
		b.choose("scope", "prefix")
		b.choose("access", access)
	}
	fillGrant("READ")
	b.click("dialog footer button", "Grant")
	b.see("dialog label", "Replace “Write” by “Read”")
	b.screenshot("replace-permission")
	wantAccess(client.PermitWrite)
	b.choose("access", "READWRITE")
	b.submit("Grant")
	wantAccess(client.PermitReadWrite)

	fillGrant("READ")
	b.click("dialog footer button", "Grant")
	b.click("dialog label", "Replace “Read and write” by “Read”")
	b.submit("Grant")
	wantAccess(client.PermitRead)
}

// fillTenant opens the form for a tenant, and fills it in.
func fillTenant(b *tab, name, password string) {
	b.t.Helper()
	b.click("button", "New tenant")
	b.fill("[name=name]", name)
	if password != "" {
		b.fill("[name=password]", password)
		b.fill("[name=again]", password)
	}
	b.fill("[name=keys]", "1")
}

func consoleTenants(t *testing.T, browser context.Context) {
	c, b, endpoints := openUsersAsRoot(t, browser)
	ctx := t.Context()
	must.Get(c.Put(ctx, "/tenants/old/token", "former"))(t)
	must.Get(c.Delete(ctx, "/tenants/old/token"))(t)
	b.open("users")

	fillTenant(b, "shop", "pw")
	b.fill("[name=bytes]", "8G")
	b.screenshot("new-tenant")
	b.click("dialog footer button", "Add")
	b.see("dialog .notice", "unit G is ambiguous")
	b.fill("[name=bytes]", "1MiB")
	b.click("dialog footer button", "Add")
	b.see("dialog p", "Tenant shop has the prefix /tenants/shop/, a quota of 1 key and 1.0 MiB, and up to 1000 isolated leases")
	b.see("dialog .notice", "--auto-compaction-retention is not set")
	b.screenshot("added-tenant")
	b.submit("Close")
	b.see("tr", "shopshop", "prefix /tenants/shop/")

	shop := must.Get(client.New(endpoints, client.WithCredentials("shop", "pw")))(t)
	defer shop.Close()
	must.Get(shop.Put(ctx, "/tenants/shop/a", "v"))(t)
	for key, want := range map[string]error{"/tenants/shop/b": errs.ErrPrefixQuota, "/tenants/shopping": errs.ErrPermissionDenied} {
		if _, err := shop.Put(ctx, key, "v"); !errors.Is(err, want) {
			t.Errorf("put %s: %v, want %v", key, err, want)
		}
	}

	fillTenant(b, "old", "pw")
	b.click("dialog footer button", "Add")
	b.see("dialog .notice", "could read deleted or overwritten values", "coordd compaction")
	if _, err := c.Users().Get(ctx, "old"); !errors.Is(err, errs.ErrUserNotFound) {
		t.Errorf("the user after the refusal: %v", err)
	}
	b.click("dialog label", "--inherit")
	b.click("dialog footer button", "Add")
	b.see("dialog p", "Tenant old has")
}
