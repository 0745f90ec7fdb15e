package dial

import (
	"context"
	"net"
	"strings"
	"time"
)

// nextAddressAfter is the time for which an address of a name is tried before the next one is tried, too.
const nextAddressAfter = 300 * time.Millisecond

// Dial is like [net.Dialer.DialContext], but looks up the host of a "tcp" address with [LookupHost].
func Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return dialWith(ctx, &net.Dialer{}, network, address)
}

// DialAsMember is like [Dial], but on Linux it does not connect from a temporary IPv6 address. Other members compare
// that address with the names in the caller's certificate, and the connection must outlive a temporary address.
func DialAsMember(ctx context.Context, network, address string) (net.Conn, error) {
	return dialWith(ctx, &net.Dialer{Control: preferStableSource}, network, address)
}

func dialWith(ctx context.Context, dialer *net.Dialer, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if network != "tcp" || err != nil || host == "" || isIP(host) {
		return dialer.DialContext(ctx, network, address)
	}
	ips, err := LookupHost(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	return dialAny(ctx, alternate(ips), func(ctx context.Context, ip string) (net.Conn, error) {
		return dialer.DialContext(ctx, network, net.JoinHostPort(ip, port))
	})
}

// alternate orders addresses so that IPv4 and IPv6 take turns, because a whole family may be unreachable.
func alternate(ips []string) []string {
	var preferred, others, all []string
	for _, ip := range ips {
		if strings.Contains(ip, ":") == strings.Contains(ips[0], ":") {
			preferred = append(preferred, ip)
		} else {
			others = append(others, ip)
		}
	}
	for i := range ips {
		if i < len(preferred) {
			all = append(all, preferred[i])
		}
		if i < len(others) {
			all = append(all, others[i])
		}
	}
	return all
}

// dialAny returns a connection to the address that accepts first, or the error of ips[0]. Package net does this only
// for addresses that it has looked up itself.
func dialAny(ctx context.Context, ips []string, dial func(context.Context, string) (net.Conn, error)) (net.Conn, error) {
	if len(ips) == 1 {
		return dial(ctx, ips[0])
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	first := launch(ctx, func(ctx context.Context) (net.Conn, error) { return dial(ctx, ips[0]) })
	select {
	case <-first.done:
		if first.err == nil {
			return first.value, nil
		}
	case <-time.After(nextAddressAfter):
	}
	rest := launch(ctx, func(ctx context.Context) (net.Conn, error) { return dialAny(ctx, ips[1:], dial) })
	earlier, later := first, rest
	select {
	case <-first.done:
	case <-rest.done:
		earlier, later = rest, first
	}
	if earlier.err == nil {
		later.discard()
		return earlier.value, nil
	}
	<-later.done
	if later.err == nil {
		return later.value, nil
	}
	return nil, first.err
}
