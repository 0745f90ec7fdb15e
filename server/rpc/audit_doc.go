package rpc

// This part, the files audit*.go, writes the audit log, which records who did what. It has one line in JSON for each
// call, with the user, the address, the method, the keys, and the revision of the store. It never contains values,
// passwords or tokens.
//
// A line looks like this, without the line break:
//
//	{"time":"2026-01-02T15:04:05.123456Z","user":"alice","remote":"10.0.0.7:51234",
//	 "method":"/etcdserverpb.KV/Put","request":{"key":"/jobs/7","lease":"694d7"},"code":"OK","revision":4711}
//
// # What is logged
//
// A call is a read, a write of keys, or something else: a change of users, members or settings, a
// login, a snapshot. [AuditOptions] says how many reads and writes are logged. Everything else is always
// logged, and so is each call that was refused for lack of permission or for wrong credentials.
//
// Of calls that fail, only some hundred per second are logged, since clients need no credentials for them.
// The next line then has the number of the others in the field omitted.
//
// For a stream, each request is logged when it arrives, without a code. A second line follows if the
// stream ends with an error. A request for a watcher is logged with a code, since it can be refused while
// the stream continues.
//
// # What a line contains
//
// The field request has the fields of the message that are listed in shown. Long texts and lists are
// cut, and their length is added. So the size of a line has a limit. Bytes that are not valid UTF-8 are
// written as \xNN.
//
// A line has only the range of a deletion, and the first 32 operations of a transaction. A line with
// the field dropped marks a gap after a slow or full disk.
//
// A line has the first 512 bytes of a key. The field user is set only while authentication is on, and remote is the
// client or its proxy. A write that has timed out has no revision.
//
// # Goroutines
//
// Any goroutine may call the methods of a [AuditLog]. They write each line with one call to the output, which
// must not block; package embed puts a buffer with a limit in front of the file.
