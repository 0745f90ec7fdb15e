package console

// This file describes the design of the web console at /console/. docs/commands.md describes the console for users.
//
// # The page
//
// The directory static contains the page: modules of JavaScript with JSDoc types, without a build step.
// static/lib/README.md names its libraries. The page puts keys, values and names only into text nodes and
// attributes. Its content security policy forbids inline scripts and all assignments of HTML.
//
// The page never shows old data as current ones. It polls the route session, which needs a quorum, and is
// marked as out of date while that fails or is overdue. The overview and the activity need no quorum, and
// are marked by their own polls. While the session is missing or out of date, each page also polls the route overview,
// and shows a notice if the member has no quorum. Every request of the page has a time limit, because a member may be
// frozen.
//
// The tab keeps the token until it is closed, and the password only in memory. An edit keeps the key's lease, and
// a new key has none. If the key has changed meanwhile, or the lease has ended, the form shows that, and writes only
// after the user has checked a box. An undo of one revision can have about 500,000 keys.
// Keys above 64 KiB, edits above 4 MiB and long histories need the CLI. In names, the user types an invisible byte as
// \xNN, and a backslash as \\. Ctrl+Enter saves a form.
//
// The page names the fields of common kinds of Kubernetes, and the metadata of all. Other fields have their protobuf
// numbers. Any key that ends with a slash and its lease's id counts as an election, and so do service records.
// Commands in findings have placeholders such as CA_FILE, which only "coordd console" can fill in.
//
// # Routes
//
// The page calls routes below /console/api/ with POST. They belong to the page of the same release, and
// are no interface for other programs.
//
// The routes below api/v3/ are those paths of the JSON gateway that the page needs. The other routes
// combine several calls, for which a browser would need many round trips:
//
//	session   the user, with roles and permissions (session.go)
//	overview  the state of the members, and the findings of the doctor (overview.go)
//	activity  the calls at one member, and the busiest names (activity.go)
//	list      the keys and folders in a folder (keys.go)
//	search    the keys whose names contain a text (keys.go)
//	history   the last revisions of a key or a prefix (history.go)
//	changes   a stream that reports when keys change (changes.go)
//	preview   a stream with what an undo would change (undo.go)
//	undo      a stream that makes these changes (undo.go)
//	leases    leases with their keys (leases.go)
//	locks     the names of locks and elections (locks.go)
//	queues    their holders and waiters (locks.go)
//	services  periodic jobs and groups with their findings, and job queues (services.go)
//	forget    deletes the record of a job (services.go)
//	password  changes the password of a user (users.go)
//	tenant    adds a tenant, as "coordd tenant add" does (users.go)
//
// A route that may have to read much works for a short time, and returns a cursor with which the page
// continues. A page also ends after about 1 MiB, and a client has a limited time to read it.
// Bytes are base64. Revisions and ids are strings, because they can exceed 53 bits.
//
// The routes history, preview and undo call packages browse and revert, with a client that lives for
// one request (client.go). The console keeps no preview: undo prepares the plan again, with the base
// of the preview. So it works behind a load balancer, and the same request continues after an interruption.
//
// # Memory
//
// These routes share one budget (memory.go). A request takes from it for itself, its body, the messages
// that it receives, and its response until the client has read it. If there is not enough, the request
// fails. The size of a message is known only when it has arrived, so a request can briefly have one more
// for each call in flight. With a memory limit, the budget is an eighth of it. The responses of the gateway count in
// the budget of the member.
//
// # Permissions
//
// Every call has the credentials of the request: its token, or the certificate of its connection. A
// certificate is enough to read, and to write keys. Changes of users, roles and leases need a token. The
// package has no permissions of its own. If the user may not read a whole range, a route reads the parts
// that the roles of the user permit (scope.go). The roles are looked up first, and are kept until users or
// roles change, so that a page that polls does not fill the audit log (permissions.go).
//
// A request needs the header Coordd-Console. A page of another origin cannot send it, because members do
// not allow it with CORS. So such a page cannot use the certificate of a browser.
//
// [Local] is the exception for "coordd console": its connection has the credentials, and a request needs
// a secret instead.
//
// # Goroutines
//
// The handlers keep only the permissions between requests. Their goroutines end with the request.
