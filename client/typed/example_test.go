package typed_test

import (
	"context"
	"fmt"
	"log"
	"maps"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/typed"
)

// endpoints are the client addresses of the cluster.
var endpoints = []string{"127.0.0.1:2379"}

// Follow a configuration.
func ExampleValue() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()

	type Config struct{ Workers int }
	config := typed.NewValue(c, "config", Config{Workers: 4}).
		WithDefaults().WithUnknownKept(func(err error) { log.Print(err) })
	for cfg, err := range config.Watch(ctx) {
		if err != nil {
			log.Print(err)
			continue // the loop ends by itself if the error is final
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
			continue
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
