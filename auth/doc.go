// Package auth implements authorization by role-based access control (RBAC). It stores users, roles and permissions,
// which are part of the replicated state, and checks callers against them.
//
// This package is not a supported API: programs should use client or embed.
//
// # Types
//
//   - [Store]: the users and roles in the data file. Only the apply loop changes it.
//   - [State]: an immutable version of them, with all checks. [Store.Published] returns the state
//     that belongs to the published revision. [Store.Current] returns that of the last applied entry.
//   - [Caller]: the origin of a request: a user, nobody, or a member of the cluster. It travels in a
//     context on the member that receives the request, and in the header of the log entry.
//
// This package does not verify passwords, tokens or certificates. Package server/access does, and
// makes the Caller.
//
// # Permissions
//
// A permission allows to read, to write, or both, for a range of keys. A user has the permissions of
// all its roles. A request is allowed if each range that it uses is completely inside the union of
// the user's ranges. The role root allows everything, and does not need to exist for that.
//
// # Revision
//
// Each change of users, roles or permissions increments the revision, and so does disabling. Callers
// carry the revision at which their credentials were verified. When a password changes, or a user is
// deleted and created again, callers from before are refused, also if their request is already on its
// way through the log. Permissions are looked up when a request is applied. So other changes apply to
// requests on their way, and do not fail them.
//
// # Where checks happen
//
// A write is checked when it is applied, on all members alike ([Store.Current]). A read is checked by
// the member that answers it ([Store.Published]). The apply loop publishes a state before the rows
// that were written after it. So a reader that has read rows and then checks the published state never
// returns what was written after its right was revoked.
//
// # Storage
//
// The buckets and encodings are etcd's:
//
//	bucket auth        authEnabled (1 byte), authRevision (8 bytes, big endian)
//	bucket authUsers   name -> authpb.User
//	bucket authRoles   name -> authpb.Role
//
// # Goroutines and locks
//
// The package starts no goroutine and has no lock. Any goroutine may use a State.
package auth
