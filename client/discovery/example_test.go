package discovery_test

import (
	"context"
	"log"
	"net"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/discovery"
)

// Connect to the members that the SRV records _etcd-client-ssl._tcp.example.com name.
func ExampleEndpoints() {
	endpoints, err := discovery.Endpoints(context.Background(), net.DefaultResolver, "example.com", "", false)
	if err != nil {
		log.Fatal(err)
	}
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
}
