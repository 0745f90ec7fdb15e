package testport

import (
	"net"
	"testing"
)

func TestReserve(t *testing.T) {
	first := Reserve(t, 2)
	if reserveFrom(t, first, 1) || reserveFrom(t, first+1, 1) {
		t.Error("a port was reserved twice")
	}
	for range 2 {
		ln, err := net.Listen("tcp", address(first))
		if err != nil {
			t.Fatal(err)
		}
		if unused(first) {
			t.Error("a port with a listener counts as unused")
		}
		_ = ln.Close()
	}
}
