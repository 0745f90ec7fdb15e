package rpc

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/watch"
)

// A member remembers the eight clients that it has refused last, each once and for a minute.
func TestRememberedRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestClients(t, Config{MaxClientCalls: 1})
		refuse := func(client int) {
			t.Helper()
			ctx := from(t, fmt.Sprint("10.0.0.", client))
			_, _ = c.enter(ctx, new(method), nil) // the first call remains open
			if _, err := c.enter(ctx, new(method), nil); err == nil {
				t.Fatalf("client %d has two open calls", client)
			}
		}
		check := func(want string) {
			t.Helper()
			var got []string
			for _, r := range c.recentRefusals() {
				if got = append(got, strings.TrimPrefix(r.Client, "10.0.0.")); r.Flag != callsFlag {
					t.Errorf("the flag is %s", r.Flag)
				}
			}
			if strings.Join(got, " ") != want {
				t.Errorf("the clients are %q, want %s", got, want)
			}
		}
		for client := 1; client <= 8; client++ {
			refuse(client)
		}
		check("1 2 3 4 5 6 7 8")
		time.Sleep(30 * time.Second)
		for range 100 {
			refuse(1)
		}
		check("2 3 4 5 6 7 8 1")
		refuse(9)
		check("3 4 5 6 7 8 1 9")
		time.Sleep(30 * time.Second)
		check("1 9")
		time.Sleep(30 * time.Second)
		check("")
	})
}

// A report names the eight clients with the most lagging watchers.
func TestSlowClients(t *testing.T) {
	c, lagging := newTestClients(t, Config{}), map[watch.Laggard]int64{{User: "app"}: 100}
	for i := range 12 {
		who, err := c.enter(from(t, fmt.Sprint("10.0.0.", i)), new(method), nil)
		if err != nil {
			t.Fatal(err)
		}
		lagging[watch.Laggard{Client: &who.watchers}] = int64(i)
	}
	list := c.slowClients(lagging)
	if len(list) != 8 || string(list[0].Name) != "user app at the process of the member" {
		t.Fatal(list)
	}
	for i, got := range list[1:] {
		if want := 11 - i; string(got.Name) != fmt.Sprint("10.0.0.", want) || got.Count != int64(want) {
			t.Errorf("item %d is %v", i, got)
		}
	}
}
