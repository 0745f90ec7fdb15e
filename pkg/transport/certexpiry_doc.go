package transport

// This part, the files certexpiry*.go, finds the certificates on which connections depend, so that their expiry can be
// announced.
//
// A CA file may hold many certificates that nobody uses, and a certificate may have several chains. A connection
// depends only on the chain that lasts longest. There are three sources:
//
//   - [VerifiedCerts] and [ServedCerts] return the CAs of a program's own certificate, from its files.
//   - [LastCert] returns the CA after whose expiry a CA file accepts nobody.
//   - [DueCerts] looks at the other end of one connection, and [CallerCerts] at all recent clients of a listener.
//
// The first two ignore the present time, because an expired certificate must still be found. So they cannot use
// x509.Certificate.Verify. No result of this package decides whether a connection is accepted.
//
// A member knows the clients of the last 25 hours, and forgets them when it restarts. It cannot see the certificate of
// a proxy, or a root CA that only the clients have. Doctor checks both for its own endpoints, and the gRPC proxy warns
// in its log.

import "time"

// ExpiryNotice is how long before its expiry a certificate is announced.
const ExpiryNotice = 30 * 24 * time.Hour
