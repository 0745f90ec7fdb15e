package server

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/member"
)

func TestOneMemberHoldsTheLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for i := range c.cfgs {
			c.cfgs[i].VersionInterval = 20 * time.Millisecond
		}
		c.cfgs[2].MaxFormatLevel = member.FirstLevel
		c.run()
		restart := func(i int, held member.Level) {
			c.stop(i)
			c.cfgs[i].MaxFormatLevel = held
			c.ready(c.start(i))
		}
		// oldJoins returns the error with which a new member of level 1 ends.
		oldJoins := func() error {
			info, err := peerService{c.nodes[0]}.Info(t.Context(), &peerpb.InfoRequest{Version: APIVersion})
			if err != nil {
				t.Fatal(err)
			}
			return member.CheckVersion(APIVersion, info.ClusterVersion)
		}
		restart(2, member.FirstLevel) // another member leads now
		restart(0, 0)
		if level, err := c.nodes[0].FormatLevel(), oldJoins(); level != member.FirstLevel || err != nil {
			t.Fatalf("while the level is held, it is %d, and an old member gets the error %v", level, err)
		}
		restart(2, 0)
		c.eventually("raised", func() error {
			for i, n := range c.nodes {
				if n.FormatLevel() != member.MaxLevel {
					return fmt.Errorf("member %d has level %d", i, n.FormatLevel())
				}
			}
			return nil
		})
		restart(0, member.FirstLevel) // too late, but harmless
		if err := oldJoins(); err == nil || !strings.Contains(err.Error(), member.MaxLevel.Notice()) {
			t.Errorf("an old member gets the error %v", err)
		}
	})
}

func TestUnknownEntryStopsTheMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1).run()
		n := c.nodes[0]
		field := protowire.AppendString(protowire.AppendTag(nil, 29999, protowire.BytesType), "x")
		ofClient, ofMember := &rpcpb.PutRequest{Key: []byte("k")}, new(requestpb.InternalRaftRequest)
		ofClient.ProtoReflect().SetUnknown(field)
		ofMember.ProtoReflect().SetUnknown(field)
		if _, err := n.Put(t.Context(), ofClient); err != nil {
			t.Fatalf("a put with an unknown field: %v", err)
		}
		if _, err := n.propose(t.Context(), ofMember); err == nil {
			t.Fatal("the unknown request was acknowledged")
		}
		select {
		case <-n.Done():
		case <-time.After(testWait):
			t.Fatal("the member continues")
		}
		c.nodes[0] = nil
		if err := n.Close(); !errors.Is(err, apply.ErrUnknownRequest) || !strings.Contains(err.Error(), "unknown field 29999") {
			t.Errorf("ended with %v", err)
		}
	})
}
