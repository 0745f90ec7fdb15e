package etcdwal

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Node is a key or a directory in etcd's store for the API version 2. That store has the members below
// /0, and the keys of clients below /1.
type Node struct {
	Path, Value string
	Children    map[string]Node
}

// V2 reports whether an entry has a request of the API version 2, and returns the node that it writes, if any.
func V2(e *raftpb.Entry) (written Node, ok bool) {
	const fieldMethod, fieldPath, fieldValue = 2, 3, 4
	if e.GetType() != raftpb.EntryNormal {
		return Node{}, false
	}
	method := bytesField(e.GetData(), fieldMethod)
	if string(method) == "PUT" || string(method) == "POST" {
		written = Node{
			Path:  string(bytesField(e.GetData(), fieldPath)),
			Value: string(bytesField(e.GetData(), fieldValue)),
		}
	}
	return written, method != nil
}

// ReadV2 returns the newest snapshot of the store in dir whose index is at most limit. Without a snapshot,
// it returns an empty store at index 0.
func ReadV2(dir string, limit uint64) (root Node, index uint64, err error) {
	files, err := os.ReadDir(dir)
	path := ""
	for _, f := range files { // in ascending order
		var term, at uint64
		if _, err := fmt.Sscanf(f.Name(), "%16x-%16x.snap\n", &term, &at); err == nil && at <= limit {
			path, index = filepath.Join(dir, f.Name()), at
		}
	}
	if err != nil || path == "" {
		return Node{}, 0, err
	}
	file, err := os.ReadFile(path)
	if err != nil {
		return Node{}, 0, err
	}
	sum, _, err := twoNumbers(file)
	data := bytesField(file, 2)
	var snapshot raftpb.Snapshot
	var store struct{ Root Node }
	if err != nil || uint32(sum) != crc32.Checksum(data, castagnoli) ||
		proto.Unmarshal(data, &snapshot) != nil || json.Unmarshal(snapshot.GetData(), &store) != nil {
		return Node{}, 0, fmt.Errorf("the snapshot %s is damaged", path)
	}
	return store.Root, index, nil
}

// bytesField returns a field of an encoded message, or nil.
func bytesField(message []byte, field protowire.Number) []byte {
	for len(message) > 0 {
		number, typ, n := protowire.ConsumeField(message)
		if n < 0 {
			break
		}
		if number == field && typ == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(message)
			value, _ := protowire.ConsumeBytes(message[tag:])
			return value
		}
		message = message[n:]
	}
	return nil
}
