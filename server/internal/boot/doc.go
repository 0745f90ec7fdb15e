// Package boot turns a data directory and the flags of a member into its opened [Storage].
package boot
