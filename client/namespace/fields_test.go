package namespace

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/coordd/coordd/api/services"
)

// noKeys has the bytes fields that are no keys of a client, and what they are instead.
var noKeys = map[protoreflect.FullName]string{
	"coordd.kv.KeyValue.value":                             "a value",
	"coordd.rpc.PutRequest.value":                          "a value",
	"coordd.rpc.Compare.value":                             "a value",
	"coordd.election.CampaignRequest.value":                "a value",
	"coordd.election.ProclaimRequest.value":                "a value",
	"coordd.native.LockEntry.value":                        "a value",
	"coordd.rpc.SnapshotResponse.blob":                     "a part of a file",
	"coordd.native.ListLocksRequest.from":                  "relative to the name in the request",
	"coordd.native.FoundLocks.suffixes":                    "relative to the name in the request",
	"coordd.auth.Permission.key":                           "a full name, because all namespaces share the roles",
	"coordd.auth.Permission.range_end":                     "a full name",
	"coordd.rpc.AuthRoleRevokePermissionRequest.key":       "a full name",
	"coordd.rpc.AuthRoleRevokePermissionRequest.range_end": "a full name",
}

// Each bytes field of each permitted message is rewritten, at any depth, or is listed in noKeys and stays.
func TestEachBytesField(t *testing.T) {
	s := newSpace("app/")
	seen := map[protoreflect.FullName]bool{}
	check := func(method string, message reflect.Type, before, after string, rewrite func(any) any) {
		empty := reflect.New(message.Elem()).Interface().(proto.Message).ProtoReflect()
		for _, path := range bytesFields(empty.Descriptor(), nil) {
			name := path[len(path)-1].FullName()
			seen[name] = true
			want := withField(empty, path, after)
			if noKeys[name] != "" {
				want = withField(empty, path, before)
			}
			got := rewrite(withField(empty, path, before)).(proto.Message)
			if !field(got, path).Equal(field(want, path)) {
				t.Errorf("%s: rewrite %s, or list it in noKeys: got %v, want %v", method, name, got, want)
			}
		}
	}
	for method, m := range permittedMethods(t) {
		check(method, m.request, "k", "app/k", s.request)
		check(method, m.response, "app/k", "k", func(m any) any {
			s.reply(m)
			return m
		})
	}
	for name := range noKeys {
		if !seen[name] {
			t.Errorf("no permitted message has the field %s", name)
		}
	}
}

// messages has the types of the messages of a method.
type messages struct{ request, response reflect.Type }

// permittedMethods returns the methods that a namespace lets through.
func permittedMethods(t *testing.T) map[string]messages {
	known := []grpc.ServiceDesc{
		services.KV_ServiceDesc, services.Watch_ServiceDesc, services.Lease_ServiceDesc, services.Cluster_ServiceDesc,
		services.Maintenance_ServiceDesc, services.Auth_ServiceDesc, services.Lock_ServiceDesc, services.Election_ServiceDesc,
		services.Locks_ServiceDesc, services.Elections_ServiceDesc, services.History_ServiceDesc, services.Calls_ServiceDesc,
		healthpb.Health_ServiceDesc,
	}
	all := map[string]messages{}
	for _, prefix := range allowed {
		service := strings.Split(prefix, "/")[1]
		i := slices.IndexFunc(known, func(d grpc.ServiceDesc) bool { return d.ServiceName == service })
		if i < 0 {
			t.Fatalf("add the service %s to this test", service)
		}
		server := reflect.TypeOf(known[i].HandlerType).Elem()
		for j := range server.NumMethod() {
			m := server.Method(j)
			if name := "/" + service + "/" + m.Name; m.IsExported() && allow(name) == nil {
				all[name] = messagesOf(m.Type)
			}
		}
	}
	return all
}

// messagesOf returns the messages of a method of a server.
func messagesOf(method reflect.Type) messages {
	last := method.In(method.NumIn() - 1)
	send, streams := last.MethodByName("Send")
	if !streams {
		return messages{last, method.Out(0)}
	}
	if recv, ok := last.MethodByName("Recv"); ok {
		return messages{recv.Type.Out(0), send.Type.In(0)}
	}
	return messages{method.In(0), send.Type.In(0)}
}

// fieldPath leads from a message to a field in it.
type fieldPath []protoreflect.FieldDescriptor

// bytesFields returns the paths to all bytes fields of a message. Transactions can nest without end, so the depth is limited.
func bytesFields(m protoreflect.MessageDescriptor, above fieldPath) (paths []fieldPath) {
	const maxDepth = 9
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		path := append(slices.Clone(above), f)
		if f.Kind() == protoreflect.BytesKind {
			paths = append(paths, path)
		} else if f.Message() != nil && len(path) < maxDepth {
			paths = append(paths, bytesFields(f.Message(), path)...)
		}
	}
	return paths
}

// withField returns a new message in which only one field is set.
func withField(kind protoreflect.Message, path fieldPath, text string) proto.Message {
	root := kind.New()
	m, value := root, protoreflect.ValueOfBytes([]byte(text))
	for _, f := range path {
		switch {
		case f.Message() != nil && f.IsList():
			m = m.Mutable(f).List().AppendMutable().Message()
		case f.Message() != nil:
			m = m.Mutable(f).Message()
		case f.IsList():
			m.Mutable(f).List().Append(value)
		default:
			m.Set(f, value)
		}
	}
	return root.Interface()
}

// field returns the field that withField sets.
func field(m proto.Message, path fieldPath) protoreflect.Value {
	value := protoreflect.ValueOfMessage(m.ProtoReflect())
	for _, f := range path {
		value = value.Message().Get(f)
		if f.Message() != nil && f.IsList() {
			value = value.List().Get(0)
		}
	}
	return value
}
