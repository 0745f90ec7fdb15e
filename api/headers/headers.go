// Package headers names the gRPC metadata that coordd adds to the API of etcd.
package headers

const (
	// Origin is in the header of a response to Status or AuthStatus. Its value is a hexadecimal number that distinguishes
	// clusters with the same id. It is missing if the member knows none.
	Origin = "coordd-origin"
	// Namespace is in the header of a response to AuthStatus that has passed through namespaces. It has one value for
	// each of them. Joined in their order, the values are the prefix of the caller's keys in the cluster.
	Namespace = "coordd-namespace-bin"
	// AcceptDamage, with the value "true" in a call of Snapshot, asks for the data even if they are damaged.
	// Without it, such a call fails with the code DataLoss.
	AcceptDamage = "coordd-accept-damage"
	// RequireCurrent, with the value "true" in a call of Snapshot, makes the member first wait until it has all
	// acknowledged writes. An earlier call cannot prove that, because a proxy may pass each call to another member.
	RequireCurrent = "coordd-require-current"
	// User, in a call of the service Diagnostics, names the caller instead of a token. A login needs a quorum, and
	// these calls do not.
	User = "coordd-user-bin"
	// Password is the password of User. The member compares it with its own data, which may be old.
	Password = "coordd-password-bin"
	// Write, in a write of the service Calls, is an encoded coorddpb.WriteID.
	Write = "coordd-write-bin"
	// IdempotencyKey, in a call of Put, DeleteRange or Txn, is a name that the caller has chosen for the write. For ten
	// minutes, another call with the same name and request changes nothing, and gets the first result.
	IdempotencyKey = "idempotency-key"
)
