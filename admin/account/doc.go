// Package account manages tenants and the passwords of users, for the CLI and the console.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [Admin] adds, lists and removes tenants.
//   - [ChangePassword] changes the password of a user (password.go).
//
// # Tenants
//
// The cluster stores only the parts of a tenant: a user and a role of one name, the role's permission to read and write
// a prefix, the quota of that prefix, and the isolation of the user's leases. So parts that were made with other
// commands count as a tenant, too.
//
// No call changes several parts at once. [Admin.Add] and [Admin.Remove] check first, and then take steps that can be
// repeated. Their order leaves no tenant without its limits, and no keys without the role that names their prefix.
package account
