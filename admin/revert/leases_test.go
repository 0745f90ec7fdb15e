package revert

import (
	"testing"

	"github.com/coordd/coordd/api/kvpb"
)

func TestFormOfOwnerKeys(t *testing.T) {
	for key, want := range map[string]bool{"lock/eb1": true, "/eb1": true, "lock/0000000000000eb1": true, "eb1": false, "lock/1eb1": false, "lock/eb1/x": false} {
		if got := IsOwnerKey(&kvpb.KeyValue{Key: []byte(key), Lease: 0xeb1}); got != want {
			t.Errorf("%s: %t", key, got)
		}
	}
	if IsOwnerKey(nil) || IsOwnerKey(&kvpb.KeyValue{Key: []byte("lock/0")}) {
		t.Error("a key without a lease is in a queue")
	}
}

// In the namespace ns/, a candidate of the election ns has only its lease as its name.
func TestClaimAtRootOfNamespace(t *testing.T) {
	for key, want := range map[string]bool{"eb1": true, "0eb1": true, "web1": false} {
		if got := (Request{}).isClaim(&kvpb.KeyValue{Key: []byte(key), Value: []byte("address"), Lease: 0xeb1}); got != want {
			t.Errorf("%s is a claim: %t", key, got)
		}
	}
}
