package errs

// Errors of authentication, users, roles and permissions.
var (
	// ErrRootUserNotExist means that authentication cannot be enabled without the user root.
	ErrRootUserNotExist = newError(FailedPrecondition, "etcdserver: root user does not exist")
	// ErrRootRoleNotExist means that authentication cannot be enabled unless the user root has the
	// role root.
	ErrRootRoleNotExist = newError(FailedPrecondition, "etcdserver: root user does not have root role")
	// ErrUserAlreadyExist means that a user with this name exists already.
	ErrUserAlreadyExist = newError(FailedPrecondition, "etcdserver: user name already exists")
	// ErrUserEmpty means that the name of a new user is empty.
	ErrUserEmpty = newError(InvalidArgument, "etcdserver: user name is empty")
	// ErrUserNotFound means that the user does not exist.
	ErrUserNotFound = newError(FailedPrecondition, "etcdserver: user name not found")
	// ErrRoleAlreadyExist means that a role with this name exists already.
	ErrRoleAlreadyExist = newError(FailedPrecondition, "etcdserver: role name already exists")
	// ErrRoleNotFound means that the role does not exist.
	ErrRoleNotFound = newError(FailedPrecondition, "etcdserver: role name not found")
	// ErrRoleEmpty means that the name of a new role is empty.
	ErrRoleEmpty = newError(InvalidArgument, "etcdserver: role name is empty")
	// ErrNameTooLong means that the name of a new user or role is too long.
	ErrNameTooLong = newError(InvalidArgument, "coordd: the name of a user or role may have at most 1024 bytes")
	// ErrPasswordEmpty means that a new user has neither a password nor the option for users without
	// one.
	ErrPasswordEmpty = newError(InvalidArgument, "coordd: the password of the new user is empty: set one, or the option no_password")
	// ErrAuthFailed means that the user name or the password is wrong.
	ErrAuthFailed = newError(InvalidArgument, "etcdserver: authentication failed, invalid user ID or password")
	// ErrPermissionNotGiven means that a request to grant a permission does not contain one.
	ErrPermissionNotGiven = newError(InvalidArgument, "etcdserver: permission not given")
	// ErrPermissionDenied means that the user does not have the permission for the request.
	ErrPermissionDenied = newError(PermissionDenied, "etcdserver: permission denied")
	// ErrRoleNotGranted means that the user does not have the role to revoke.
	ErrRoleNotGranted = newError(FailedPrecondition, "etcdserver: role is not granted to the user")
	// ErrPermissionNotGranted means that the role does not have the permission to revoke.
	ErrPermissionNotGranted = newError(FailedPrecondition, "etcdserver: permission is not granted to the role")
	// ErrAuthNotEnabled means that authentication is off.
	ErrAuthNotEnabled = newError(FailedPrecondition, "etcdserver: authentication is not enabled")
	// ErrInvalidAuthToken means that the token is invalid or has expired.
	ErrInvalidAuthToken = newError(Unauthenticated, "etcdserver: invalid auth token")
	// ErrInvalidAuthMgmt means that a change of users or roles is not allowed, such as deleting
	// root.
	ErrInvalidAuthMgmt = newError(InvalidArgument, "etcdserver: invalid auth management")
	// ErrAuthOldRevision means that users or roles have changed since the permissions of the
	// request were checked.
	ErrAuthOldRevision = newError(InvalidArgument, "etcdserver: revision of auth store is old")
	// ErrCredentialsUnsupported means that the format level of the cluster has no generations of
	// credentials yet.
	ErrCredentialsUnsupported = newError(FailedPrecondition, "coordd: credentials wait for format level 5: upgrade all members to release 0.5, and remove --max-format-level")
)
