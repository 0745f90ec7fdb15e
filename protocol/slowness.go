package protocol

// This file has the rule by which clients, gateways and members find one member slower than another.

import "time"

// ProbeMargin is the margin for single probes, whose durations vary more than the figures of members.
const ProbeMargin = 50 * time.Millisecond

// Slow reports whether a delay is at least four times that of another member, plus a margin.
func Slow(delay, other, margin time.Duration) bool { return delay >= 4*other+margin }
