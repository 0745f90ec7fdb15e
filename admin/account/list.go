package account

import (
	"context"
	"slices"

	"github.com/coordd/coordd/client"
)

// Tenant is a role that may read and write a prefix with a quota, together with the user of its name.
type Tenant struct {
	Name string
	// Quota has the prefix, its limits and its usage.
	Quota *client.Quota
	// Leases is nil if the user has no leases and is not isolated.
	Leases *client.LeaseOwner
	// HasUser is false if the user was deleted, as by a removal that was interrupted.
	HasUser bool
}

// List returns the tenants in the order of their names. A role with several such prefixes has an entry for each.
func (a Admin) List(ctx context.Context) ([]Tenant, error) {
	p, err := a.readParts(ctx)
	if err != nil {
		return nil, err
	}
	users, err := call(ctx, a, a.Client.Users().List)
	if err != nil {
		return nil, err
	}
	var all []Tenant
	inUse := map[*client.Quota]bool{}
	for _, r := range p.roles {
		for _, q := range p.quotasOf(r) {
			t := Tenant{
				Name:    r.name,
				Quota:   q,
				Leases:  FindOwner(p.owners, r.name),
				HasUser: slices.Contains(users.Users, r.name),
			}
			all = append(all, t)
			inUse[q] = inUse[q] || t.HasUser
		}
	}
	// A further role for the prefix of a tenant, such as one for operators, is no tenant.
	return slices.DeleteFunc(all, func(t Tenant) bool { return !t.HasUser && inUse[t.Quota] }), nil
}

// quotasOf returns the quotas of the prefixes that a role may read and write.
func (p parts) quotasOf(r role) (quotas []*client.Quota) {
	for _, permission := range r.permissions {
		if q := p.quota(prefixOf(permission)); q != nil {
			quotas = append(quotas, q)
		}
	}
	return quotas
}
