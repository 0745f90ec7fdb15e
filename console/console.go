// Package console adds the web console to a program that embeds a member.
//
// Use it like this:
//
//	cfg := embed.NewConfig()
//	cfg.Dir, cfg.AutoCompactionRetention = dir, "1h"
//	cfg.ListenClientURLs = []string{"http://127.0.0.1:2379"}
//	cfg.ConsoleHandler = console.Handler
//
// The member then serves the console at /console/ on its client listeners. docs/commands.md describes it.
package console

import (
	"net/http"

	"google.golang.org/grpc"
)

// Handler returns the handler of /console/, and is the value for embed.Config.ConsoleHandler. It calls
// conn with the credentials of each request. If readOnly is set, it refuses all changes. memoryBytes is the memory
// that the member may use, or 0 for no limit.
//
// Do not pass it the connection of embed.Config.Handlers or of Node.Conn. Those connections are
// trusted, so every visitor could do everything without a login.
func Handler(conn grpc.ClientConnInterface, readOnly bool, memoryBytes int64) http.Handler {
	return newHandler(Config{Conn: conn, ReadOnly: readOnly, MemoryBytes: memoryBytes})
}
