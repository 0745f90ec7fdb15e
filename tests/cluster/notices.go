package cluster

import "regexp"

var notice = regexp.MustCompile(`(?m)^Still .*\.\.\.\n`)

// WithoutNotices returns the standard error of a command without the lines about long waits. On a busy machine, any
// command may write them.
func WithoutNotices(stderr string) string { return notice.ReplaceAllString(stderr, "") }
