// Package secret derives all mTLS certificates of a cluster from one shared secret, and writes the files with secrets
// and credentials. Connections use plain mutual TLS, and nobody has to be asked for a certificate.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [Set] and [Source] hold the secrets, and [Server] and [Dialer] use them for connections.
//   - [Gate] and [Record] check and record the credentials of clients.
//   - The files files_*.go write the file with the secrets, and folders with credentials.
//
// # Terms
//
//   - Secret: 256 random bits. Whoever has it is root, and may be a member. Its id is public.
//   - [Set]: the secrets in a file, oldest first. There are two while the secret is changed.
//   - [Source]: a set that follows its file.
//   - Authority: a key that follows from a secret, with its certificate. Each secret has three. That
//     of members signs both ends on the peer port. That of servers signs the client port and proxies,
//     and is in ca.pem. That of clients signs credentials. So none can pass as another.
//   - [Claim]: what a client's certificate states about its holder.
//   - Generation: a random number in a user and in its credentials. A [Gate] compares them, so credentials
//     are revoked without a list, and a new user of the same name does not revive them.
//   - [Record]: the credentials that a member has seen, each as a [Use], and the last refusal of each user.
//   - [Server], [Dialer]: the two ends of connections, for transport.TLSOptions.
//
// # Format
//
// A line of the file is "coordd-secret-1-" and 72 hexadecimal digits: the secret, and the first four
// bytes of its SHA-256. Nothing else is accepted, because a certificate lets anybody test guesses.
// White space, a byte order mark and comments after # are ignored.
//
// Values follow from the secret by HKDF with SHA-256 and no salt. The id has 4 bytes and the label
// "coordd secret 1 id". The P-256 key of an authority has a label such as "coordd secret 1 members 0",
// whose last number rises until the 32 bytes are a valid key. All fields of its certificate are fixed
// or follow from the key. Issued credentials depend on this format, so a test has vectors.
//
// All certificates are valid from 1970. Those that a holder of the secret keeps in memory never expire:
// the secret lies beside them, so an expiry would protect nothing.
//
// A member's certificate covers its addresses, its host name, and the hosts in --join and --tls-san.
//
// # A change of the secret
//
// All secrets of a set are trusted. Programs get a server certificate of the oldest, which all of them
// know, and new credentials of the newest. A dialer has the id of its oldest secret in the server name
// that it asks for, and selects its own certificate by the authorities that the server lists. So holders
// connect at each point of "add a secret everywhere, renew the credentials, remove the old secret".
// They do not compare host names, since each of them could issue any.
//
// # Which credentials are in use
//
// Nobody reports that a folder was replaced, so that is a conclusion. A certificate is replaced if it is not connected,
// and has opened no connection since its user first had a newer one. Otherwise a copy may be left in a periodic job.
// It then counts until its user has used only others for 25 hours, or for twice its longest pause. That time is at
// most an eighth of its lifetime, so that each renewal of short-lived credentials settles before they are due.
//
// Each member reports up to [MaxReported] credentials. So there is no warning of the expiry of others, nor of
// credentials that were never used, or that have been idle for about a quarter of their lifetime. After a member's
// clock is corrected, it can omit a program until that program connects again. A user who has last connected with a
// removed secret counts as locked out, until it connects again or its credentials are revoked.
//
// An expiry closes the connections, on which alone a lock without a lease is renewed. So such a lock ends within its
// TTL, even if the program has renewed credentials.
//
// # Invariants
//
//   - No error, log entry or formatted value contains a secret.
//   - A source never changes to a set that has nothing in common with its present one.
//   - A member compares generations in the handshake, and for all open connections after each change of users.
//   - Credentials end at their expiry, also on open connections.
//   - Only certificates that a secret has signed enter the uses of a record, and only they add names that no user has.
//   - A new cluster enables authentication before it gets its version, and so before any member serves.
//
// # Files
//
// Running programs read the file with the secrets and the folders with credentials at any time. Writing them takes no
// lock, so only one process at a time may change a file or a folder.
//
//   - A file changes by one rename, after its content is durable. It keeps its owner and its mode, and
//     a symbolic link keeps pointing to it.
//   - No rename can replace two files. So a renewal keeps the key, and each reader finds a certificate
//     and a key that fit. The key changes only with the generation, when the old pair is revoked.
//   - A certificate is written before its key. So the folder of an interrupted run shows whose it is,
//     and the next run completes it.
//
// # Goroutines and locks
//
// The package starts no goroutine. Source.reading is held while the file is read, and only
// [Source.Reload] waits for it. authority.mu is held while a certificate is issued. Record.mu is never
// held while a file is read or written.
package secret
