package ctl

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/protocol/errtext"
)

// debugFlags writes the flags that are set on the command line or in the environment, without secrets.
func debugFlags(w io.Writer, f *pflag.FlagSet) {
	f.Visit(func(flag *pflag.Flag) {
		value := flag.Value.String()
		if strings.Contains(flag.Name, "password") || strings.Contains(flag.Name, "user") || strings.Contains(flag.Name, "token") {
			value = "(secret)"
		}
		fmt.Fprintf(w, "--%s=%s\n", flag.Name, keytext.Printable(value)) // there is no other place to report an error
	})
}

// debugCalls returns an option that writes a line for each call: its method, member, duration and error.
func debugCalls(w io.Writer) client.Option {
	report := func(begin time.Time, method, member string, err error) {
		result := "ok"
		if err != nil {
			result = keytext.Printable(errtext.Message(err))
		}
		fmt.Fprintf(w, "%s to %s: %s after %v\n", method, member, result, time.Since(begin).Round(time.Microsecond)) // there is no other place to report an error
	}
	return client.WithGRPC(
		grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			begin := time.Now()
			err := invoke(ctx, method, req, reply, cc, opts...)
			report(begin, method, cc.Target(), err)
			return err
		}),
		grpc.WithChainStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			begin := time.Now()
			stream, err := open(ctx, desc, cc, method, opts...)
			report(begin, method+" (stream)", cc.Target(), err)
			return stream, err
		}))
}
