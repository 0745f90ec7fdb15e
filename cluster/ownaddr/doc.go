// Package ownaddr determines the addresses that a member advertises.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [Guesser] guesses the address of a member that listens on all addresses, and has no setting for its advertised
//     URLs.
//   - [Follower] decides when a running member moves to another address.
//   - initial.go compares the peer URLs of a new member with its entry in --initial-cluster.
//
// # The guess
//
// A [Guesser] takes the first of these addresses that the [Machine] has:
//
//  1. An address that the settings list, directly or by a name.
//  2. The address on the route to the listed addresses.
//  3. The address on the route to the other members.
//  4. The address of the default route, first of IPv4 and then of IPv6.
//  5. The only address, first of IPv4 and then of IPv6. Bridges for containers do not count.
//
// If the operator's certificate is valid for some of these addresses, only those count. A member does not give up such
// an address for one that the certificate lacks, as long as the machine has it.
//
// The kernel prefers temporary IPv6 addresses on its routes, and drops them after some days. The guess is the stable
// address of the same interface instead.
//
// No guess is final, because a booting machine gets its addresses, routes and DNS in any order. A member that waits
// for its cluster guesses again in each round.
//
// # Staying and moving
//
// A [Follower] decides for a running member. The address that the cluster has stored is the member's home. The member
// stays at home even if the guess differs, so neither a new route nor a new release moves it. It leaves in these cases:
//
//   - The machine does not have the address. If the address appears within settleTime, or before the cluster has
//     stored another one, the member returns.
//   - The address is temporary.
//   - Other members answer, but none has reached the member there since its start. They can test only a stored
//     address, so the member tries its guess, and returns if they do not reach it there either.
//   - The member is alone, and its settings list other machines. Nobody uses its peer URL yet, and nobody could join
//     if that URL were wrong.
//
// If no other member answers, all stored addresses may be wrong. The member then tells its guess to those who ask, so
// that they can connect, but does not store it.
//
// The client URLs have a home of their own. No member can test it on behalf of the clients. It is kept if it is also
// the peer address, or leads to the client URL of another member.
//
// # Goroutines and locks
//
// [Guesser.LookUp] starts a goroutine for each name, and waits for them. Guesser.mu guards the results, and is never
// held during a look-up. One goroutine owns a Follower.
package ownaddr
