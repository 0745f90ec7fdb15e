package typed_test

import (
	"context"
	"fmt"
	"log"
	"maps"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/typed"
)

// endpoints are the client addresses of the cluster.
var endpoints = []string{"127.0.0.1:2379"}

// Work with the last valid configuration.
func ExampleValue_Follow() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	if _, err := c.Put(ctx, "limits", `{"Timeout": "5s"}`); err != nil { // usually a person does this
		log.Fatal(err)
	}

	type Limits struct {
		Workers int
		Timeout time.Duration
	}
	warn := func(err error) { log.Print(err) }
	current := typed.NewValue(c, "limits", Limits{Workers: 4, Timeout: time.Second}).
		WithDefaults().WithUnknownKept(warn).WithStrictUTF8().Follow(ctx, warn)
	limits, err := current(ctx) // before each piece of work
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(limits.Workers, limits.Timeout)
	// Output: 4 5s
}

// React to each change of a value.
func ExampleValue() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()

	type Config struct{ Workers int }
	config := typed.NewValue(c, "config", Config{Workers: 4}).
		WithDefaults().WithUnknownKept(func(err error) { log.Print(err) }).WithStrictUTF8()
	for cfg, err := range config.Watch(ctx) {
		if err != nil {
			log.Print(err)
			return // Follow would keep the last valid value
		}
		fmt.Println(cfg.Workers, "workers")
		if cfg.Workers == 5 {
			break
		}
		// Usually another process does this.
		if _, err := config.Update(ctx, func(cfg *Config) error { cfg.Workers++; return nil }); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// 4 workers
	// 5 workers
}

// Keep a copy of a map.
func ExampleMap() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()

	ports := typed.NewMap[int](c, "ports/")
	if err := ports.Put(ctx, "web", 8080); err != nil {
		log.Fatal(err)
	}
	known := map[string]int{}
	for changes, err := range ports.Watch(ctx) {
		if err != nil {
			log.Print(err)
			return
		}
		maps.Copy(known, changes.Put)
		for _, name := range changes.Deleted {
			delete(known, name)
		}
		fmt.Println(known)
		if len(known) == 0 {
			break
		}
		if err := ports.Delete(ctx, "web"); err != nil { // usually another process does this
			log.Fatal(err)
		}
	}
	// Output:
	// map[web:8080]
	// map[]
}
