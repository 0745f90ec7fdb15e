// Command instance serves the shards of a group. Its arguments are an endpoint, the number of shards, and its name.
// The names "panics" and "fails" select a bug. It is built with the client of each release under test.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/group"
)

func main() {
	c, err := client.New(os.Args[1:2])
	count, invalid := strconv.Atoi(os.Args[2])
	if err := errors.Join(err, invalid); err != nil {
		log.Fatal(err)
	}
	name := os.Args[3]
	work := func(ctx context.Context, shard int) error {
		switch name {
		case "panics":
			panic("a deliberate bug")
		case "fails":
			return errors.New("a deliberate bug")
		}
		write := func() {
			put := client.OpPut(fmt.Sprint("data/", shard), fmt.Sprint(count, concurrency.Token(ctx)))
			_, _ = c.Txn(context.Background()).If(concurrency.Holds(ctx)).Then(put).Commit() // the test reads what arrives
		}
		write()
		<-ctx.Done()
		time.AfterFunc(200*time.Millisecond, write) // as after a pause
		return nil
	}
	log.Fatal(group.New[string](c, "g", nil).Serve(context.Background(), name, count, work, concurrency.WithTTL(2*time.Second)))
}
