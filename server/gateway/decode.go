package gateway

import (
	"encoding/json/jsontext"
	"encoding/json/v2"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/protocol/errtext"
)

// This file reads the requests of the v3 API.

// decode reads the JSON value data into m. It refuses unknown names of enums, and unknown fields that could matter.
func (g *Gateway) decode(data []byte, m proto.Message) error {
	err := protojson.Unmarshal(data, m)
	if err != nil {
		// The option DiscardUnknown would also accept unknown names of enums.
		ignored := func(name string) bool { return harmless(m) || ofGrant(m, name) }
		if known, changed := knownFields(data, m.ProtoReflect().Descriptor(), ignored); changed {
			err = protojson.Unmarshal(known, m)
		}
	}
	if err != nil {
		return badJSON(err)
	}
	if txn, ok := m.(*rpcpb.TxnRequest); ok {
		if err := checkComparisons(txn); err != nil {
			return err
		}
	}
	return g.checkSize(m)
}

// harmless reports whether a request only reads, logs in or renews a lease. Its unknown fields are ignored, as in etcd.
// In other requests, a misspelled field could drop a condition or a TTL.
func harmless(request proto.Message) bool {
	switch request.(type) {
	case *rpcpb.RangeRequest, *rpcpb.WatchRequest, *electionpb.LeaderRequest,
		*rpcpb.LeaseKeepAliveRequest, *rpcpb.LeaseTimeToLiveRequest, *rpcpb.LeaseLeasesRequest,
		*rpcpb.MemberListRequest, *rpcpb.StatusRequest, *rpcpb.HashRequest, *rpcpb.HashKVRequest, *rpcpb.SnapshotRequest,
		*rpcpb.AuthenticateRequest, *rpcpb.AuthStatusRequest, *rpcpb.AuthUserGetRequest, *rpcpb.AuthUserListRequest,
		*rpcpb.AuthRoleGetRequest, *rpcpb.AuthRoleListRequest:
		return true
	}
	return false
}

// ofGrant reports whether a request releases something, and the response that grants it has a field with this name.
// Scripts send that response back as it is.
func ofGrant(request proto.Message, name string) bool {
	var grant proto.Message
	switch request.(type) {
	case *rpcpb.LeaseRevokeRequest:
		grant = new(rpcpb.LeaseGrantResponse)
	case *lockpb.UnlockRequest:
		grant = new(lockpb.LockResponse)
	case *electionpb.ResignRequest:
		grant = new(electionpb.CampaignResponse)
	default:
		return false
	}
	return grant.ProtoReflect().Descriptor().Fields().ByTextName(name) != nil
}

// knownFields returns a JSON object without the ignored fields that a kind of message lacks, and reports whether there
// were any. It does not look into lists. Only through those does a request contain its own kind.
func knownFields(
	object []byte, kind protoreflect.MessageDescriptor, ignored func(name string) bool,
) (known []byte, changed bool) {
	var members map[string]jsontext.Value
	if json.Unmarshal(object, &members) != nil || members == nil {
		return object, false // protojson says what is wrong, and takes null for a missing field
	}
	for name, value := range members {
		field := kind.Fields().ByJSONName(name)
		if field == nil {
			field = kind.Fields().ByTextName(name)
		}
		if field == nil && ignored(name) {
			delete(members, name)
			changed = true
		} else if field != nil && field.Kind() == protoreflect.MessageKind {
			inner, innerChanged := knownFields(value, field.Message(), ignored)
			members[name] = inner
			changed = changed || innerChanged
		}
	}
	known, _ = json.Marshal(members) // cannot fail with values that were just decoded
	return known, changed
}

// badJSON returns the error for the client whose request could not be decoded because of err.
func badJSON(err error) error {
	text, notBase64 := errtext.JSONProblem(err)
	if notBase64 {
		text += "; keys, values and names of locks must be in base64 here, but /v1/kv/<key> takes plain text"
	} else {
		text += "; /openapi.json has the fields and their values"
	}
	return status.Error(codes.InvalidArgument, "the request is not valid JSON for this path: "+text)
}
