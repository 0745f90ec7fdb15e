package secret

// This part, the files credfiles*.go, writes the file with the secrets of a cluster, and folders with credentials.
// Running programs read both at any time.
//
// # Invariants
//
//   - A file changes by one rename, after its content is durable. It keeps its owner and its mode, and
//     a symbolic link keeps pointing to it.
//   - No rename can replace two files. So a renewal keeps the key, and each reader finds a certificate
//     and a key that fit. The key changes only with the generation, when the old pair is revoked.
//   - A certificate is written before its key. So the folder of an interrupted run shows whose it is,
//     and the next run completes it.
//
// The package has no goroutines and no locks. Only one process at a time may change a file or a folder.
