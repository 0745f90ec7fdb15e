// Package certexpiry finds the certificates on which connections depend, so that their expiry can be announced.
//
// A CA file may hold many certificates that nobody uses, and a certificate may have several chains. A connection
// depends only on the chain that lasts longest. There are three sources:
//
//   - [Verified] and [Served] return the CAs of a program's own certificate, from its files.
//   - [Last] returns the CA after whose expiry a CA file accepts nobody.
//   - [Due] looks at the other end of one connection, and [Callers] at all recent clients of a listener.
//
// The first two ignore the present time, because an expired certificate must still be found. So they cannot use
// x509.Certificate.Verify. No result of this package decides whether a connection is accepted.
package certexpiry

import "time"

// Notice is how long before its expiry a certificate is announced.
const Notice = 30 * 24 * time.Hour
