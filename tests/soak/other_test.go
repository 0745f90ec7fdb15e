//go:build !linux

package soak

import "testing"

func TestSoak(t *testing.T) {
	t.Skip("the machines of this test are network namespaces, which need Linux")
}
