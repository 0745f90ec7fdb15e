// Package archive tests the continuous archive with real processes: in a directory, and in a bucket of SeaweedFS. With
// -short, it leaves out the tests that need that server.
package archive
