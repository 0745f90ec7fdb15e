package rebuild

import (
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/internal/test/must"
)

type request = requestpb.InternalRaftRequest

func deleteUser(name string) *request {
	return &request{AuthUserDelete: &rpcpb.AuthUserDeleteRequest{Name: name}}
}

func addUser(name, hash string) *request {
	return &request{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: name, HashedPassword: hash}}
}

// appendRequests adds entries of term 1 to a log that begins at index 1.
func appendRequests(log []*raftpb.Entry, requests ...*request) []*raftpb.Entry {
	for _, r := range requests {
		data := must.Value(r.MarshalVT())
		log = append(log, &raftpb.Entry{Index: new(uint64(len(log) + 1)), Term: new(uint64(1)), Data: data})
	}
	return log
}

func TestRejoinNamesRevocations(t *testing.T) {
	const read, both = authpb.Permission_READ, authpb.Permission_READWRITE
	// This is the last state of the files in all cases, so a request without a trace in it was refused or reversed.
	store := must.Get(auth.Open(emptyFile(t)))(t)
	must.OK(t, store.AddUser("ann", []byte("new"), false), store.AddRole("kept"), store.AddRole("taken"),
		store.GrantRole("ann", "kept"), store.SetMaxLeases("ann", 5),
		store.GrantPermission("kept", permit(read, "r", "")),
		store.GrantPermission("kept", permit(both, "rw", "")), store.AddUser(auth.Root, nil, true),
		store.GrantRole(auth.Root, auth.Root), store.BeginGeneration(auth.Root, "g2"), store.Enable())
	passwd := func(hash string) *request {
		return &request{AuthUserChangePassword: &rpcpb.AuthUserChangePasswordRequest{Name: "ann", HashedPassword: hash}}
	}
	revokeRole := func(role string) *request {
		return &request{AuthUserRevokeRole: &rpcpb.AuthUserRevokeRoleRequest{Name: "ann", Role: role}}
	}
	deleteRole := func(role string) *request {
		return &request{AuthRoleDelete: &rpcpb.AuthRoleDeleteRequest{Role: role}}
	}
	revoke := func(key string) *request {
		return &request{AuthRoleRevokePermission: &rpcpb.AuthRoleRevokePermissionRequest{Role: "kept", Key: []byte(key)}}
	}
	grant := func(kind authpb.Permission_Type, key string) *request {
		p := permit(kind, key, "")
		return &request{AuthRoleGrantPermission: &rpcpb.AuthRoleGrantPermissionRequest{Name: "kept", Perm: p}}
	}
	revokeCredentials := func(user string) *request {
		return &request{GenerationRevoke: &coorddpb.RevokeGenerationRequest{User: user}}
	}
	isolate := func(n int64) *request {
		return &request{OwnerSet: &coorddpb.SetOwnerRequest{User: "ann", MaxLeases: n}}
	}
	issue := &request{GenerationBegin: &requestpb.BeginGenerationRequest{User: auth.Root, Generation: "g2"}}
	addRole := &request{AuthRoleAdd: &rpcpb.AuthRoleAddRequest{Name: "kept"}}
	put := &request{Put: &rpcpb.PutRequest{Key: []byte("k")}}
	nobody := withGenerations(t, nil)
	noUsers := func(s *Source) { s.access = nobody }
	unread := func(s *Source) { s.access = nil }

	type list = []*request
	for name, c := range map[string]struct {
		later   list
		changes []func(*Source)
		givenUp bool
		want    string
	}{
		"only keys":      {later: list{put}},
		"deleted":        {later: list{deleteUser("bob"), deleteRole("r")}, want: "user delete bob; role delete r"},
		"enabled":        {later: list{{AuthEnable: &rpcpb.AuthEnableRequest{}}}, want: "auth enable"},
		"password":       {later: list{passwd("first"), passwd("new")}, want: "user passwd ann; ann"},
		"role":           {later: list{revokeRole("taken")}, want: "user revoke-role ann taken"},
		"permission":     {later: list{revoke("k")}, want: "role revoke-permission kept k"},
		"credentials":    {later: list{revokeCredentials("ann")}, want: "credentials ann --revoke"},
		"issued again":   {later: list{revokeCredentials("root"), issue}, want: "credentials root --revoke; root"},
		"leases":         {later: list{isolate(9), isolate(5)}, want: "lease isolate --leases 5 ann"},
		"refused":        {later: list{deleteUser("ann"), passwd("x"), deleteRole("kept"), revokeCredentials("root")}},
		"reversed":       {later: list{revokeRole("kept"), revoke("rw"), grant(both, "rw")}},
		"new user":       {later: list{addUser("ann", "new")}, want: "ann"},
		"replaced user":  {later: list{deleteUser("ann"), addUser("ann", "new")}, want: "user passwd ann; ann; m1"},
		"replaced role":  {later: list{deleteRole("kept"), addRole}, want: "m1"},
		"maybe narrowed": {later: list{grant(read, "r")}, want: "m1"},
		"narrowed": {later: list{revoke("r"), grant(read, "r")},
			want: "role revoke-permission kept r; role grant-permission kept read r"},
		"short WAL":    {later: list{put, deleteUser("bob")}, changes: of(released), want: "user delete bob; m1"},
		"no users":     {later: list{put, put}, changes: of(released, noUsers)},
		"last user":    {later: list{deleteUser("bob")}, changes: of(noUsers), want: "user delete bob"},
		"given up":     {later: list{deleteUser("bob")}, changes: of(foreign), givenUp: true, want: "m1"},
		"unread":       {later: list{deleteUser("bob")}, changes: of(unread), want: "m1"},
		"unread, keys": {later: list{put}, changes: of(unread)},
	} {
		// The cluster has the first entry.
		own := dir(1, strings.Repeat("1", 1+len(c.later)))
		own.log = appendRequests(appendRequests(nil, deleteUser("early")), c.later...)
		own.access = store.Current()
		for _, change := range c.changes {
			change(own)
		}
		rebuilt := &coorddpb.Rebuild{Index: 1, Term: 1}
		if c.givenUp {
			rebuilt.GivenUp = []uint64{own.Origin}
		}
		r := must.Get(admit(own, nil, []peer{successor(oldOrigin, rebuilt)}, true))(t).rights
		var got []string
		for _, right := range r.Regained {
			got = append(got, right.Steps...)
		}
		text := strings.Join(slices.Concat(got, r.FailingLogins, r.UnlistedIn), "; ")
		if text = strings.ReplaceAll(text, "coordd ", ""); text != c.want {
			t.Errorf("%s: got %q", name, text)
		}
	}
}

func of(changes ...func(*Source)) []func(*Source) { return changes }

func TestUndoNamesRevocationsInKeptFiles(t *testing.T) {
	own, kept := dir(1, "1", foreign), dir(2, "11")
	own.access = withGenerations(t, map[string]string{"ann": ""})
	kept.access = own.access
	kept.log = appendRequests(kept.log[:1], deleteUser("bob"))
	cluster := successor(oldOrigin, &coorddpb.Rebuild{Index: 1, Term: 1, GivenUp: []uint64{newOrigin}})
	r := must.Get(admit(own, []*Source{kept}, []peer{cluster}, true))(t).rights
	r.moved(own.Path, []string{"aside"})
	if len(r.Regained) != 1 || r.Regained[0].User != "bob" || !slices.Equal(r.UnlistedIn, []string{"aside"}) {
		t.Errorf("got %+v", r)
	}
}
