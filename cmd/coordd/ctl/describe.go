package ctl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/doctor"
	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/pkg/dial"
	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/protocol/errcode"
	"github.com/coordd/coordd/protocol/errtext"
)

// diagnosticError returns the error of a call of the service Diagnostics, with advice.
func (s *settings) diagnosticError(err error) error {
	if status.Code(err) != codes.Unimplemented {
		return s.advise(err)
	}
	cause := doctor.ErrNoDiagnostics
	step := "use the client URL of a member of coordd, or `endpoint status --cluster`"
	switch {
	case errcode.Is(err, advice.NotInNamespace):
		cause = doctor.ErrNamespace
		step = "a namespace hides the cluster: for this command, set --endpoints to the client URL of a member"
	case errtext.LacksGRPC(err):
		cause = doctor.ErrNoGRPC
		step = cli.NoGRPCStep
	}
	return cli.Advise(fmt.Errorf("the server does not describe its cluster: %w", cause), step)
}

// describe returns the description by the endpoint of c. If target is not 0, the first call has that
// deadline. A member that was slow to connect then waits less for the others. If the deadline passes
// nevertheless, describe calls again without it.
func describe(ctx context.Context, c *client.Client, target time.Duration) (*coorddpb.DescribeResponse, error) {
	if target == 0 {
		return c.Describe(ctx, "")
	}
	first, cancel := context.WithTimeout(ctx, target)
	defer cancel()
	d, late := c.Describe(first, "")
	if late == nil || first.Err() == nil || ctx.Err() != nil {
		return d, late
	}
	d, err := c.Describe(ctx, "")
	if errors.Is(err, context.Canceled) && lastFailure(err) == nil {
		return nil, late // which may say why the endpoint refuses
	}
	return d, err
}

// lastFailure returns the error of the last attempt of a call whose context has ended. It returns nil if that attempt
// has only waited.
func lastFailure(err error) error {
	call, ok := errors.AsType[*client.CallError](err)
	if !ok || status.Code(call.Last) == codes.Canceled || status.Code(call.Last) == codes.DeadlineExceeded {
		return nil
	}
	return call.Last
}

// noteCertificates returns an option with which Describe adds the expiring certificates of the server to an answer.
func noteCertificates(a *doctor.Answer) client.Option {
	return client.WithGRPC(grpc.WithChainUnaryInterceptor(func(
		ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		var server peer.Peer
		err := invoke(ctx, method, req, reply, cc, append(slices.Clip(opts), grpc.Peer(&server))...)
		if info, ok := server.AuthInfo.(credentials.TLSInfo); ok && method == services.Diagnostics_Describe_FullMethodName {
			a.Time = time.Now()
			a.Expiring = transport.DueCerts(info.State.VerifiedChains, a.Time)
		}
		return err
	}))
}

// describeAll asks all endpoints at once, and returns when all have answered. After a description, it waits for the
// others at most as long as wait returns for it, besides the wait for DNS. The error is that of the first endpoint if
// there is no description, and the answers then have all errors. For target, see describe.
func (s *settings) describeAll(ctx context.Context, target time.Duration, wait func(*coorddpb.DescribeResponse) time.Duration) ([]doctor.Answer, error) {
	begin := time.Now()
	asking, stop := s.callContext(ctx)
	defer stop()
	answers := make([]doctor.Answer, len(s.endpoints))
	done := make(chan int, len(answers))
	for i, endpoint := range s.endpoints {
		c, err := s.connectWith([]string{endpoint}, noteCertificates(&answers[i]))
		if err != nil {
			return nil, err
		}
		defer c.Close() // always returns nil
		go func() {
			d, err := describe(asking, c, target)
			ended := errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
			if ended && asking.Err() == context.Canceled && ctx.Err() == nil {
				err = unanswered(err, time.Since(begin))
			}
			answers[i].Endpoint = endpoint
			answers[i].Description = d
			answers[i].Err = s.diagnosticError(err)
			answers[i].Lookup = dial.System.Slowest(endpoint)
			done <- i
		}()
	}
	if len(answers) == 0 {
		return nil, cli.Errorf(cli.ExitArguments, "set --endpoints to the addresses of members")
	}
	described := false
	for range answers {
		if d := answers[<-done].Description; d != nil {
			waiting, cancel := dial.WithTimeoutFor(asking, begin, time.Since(begin)+wait(d), s.endpoints...)
			defer cancel()
			context.AfterFunc(waiting, stop)
			described = true
		}
	}
	if !described {
		return answers, cli.OrInterrupted(ctx, undescribed(answers))
	}
	doctor.AddRefusals(answers)
	return answers, nil
}

// describeMerged returns a description with the reports that any endpoint has received. One endpoint is not enough,
// because a member that is cut off lacks the reports of all others.
func (s *settings) describeMerged(ctx context.Context) (*coorddpb.DescribeResponse, error) {
	answers, err := s.describeAll(ctx, 0, func(d *coorddpb.DescribeResponse) time.Duration {
		if slices.ContainsFunc(d.Members, func(m *coorddpb.MemberDescription) bool { return m.Report == nil }) {
			return s.dialTimeout
		}
		return 0
	})
	if err != nil {
		return nil, err
	}
	return doctor.Combine(answers), nil
}

// unanswered returns the error of a call that describeAll has canceled, after it has waited for some time. It keeps
// the reason of a failed attempt.
func unanswered(err error, waited time.Duration) error {
	silence := fmt.Sprintf("no answer within %v", waited.Round(100*time.Millisecond))
	if last := lastFailure(err); last != nil {
		return fmt.Errorf("%s: %w", silence, &client.CallError{Err: last})
	}
	return errors.New(silence)
}

// undescribed returns the error for answers without a description. It is that of the first endpoint. If a process has
// answered at any endpoint, the advice has the errors that differ from it, and otherwise it says that none has.
func undescribed(answers []doctor.Answer) error {
	err := answers[0].Err
	if len(answers) == 1 || lacksDNS(answers[0]) {
		return err
	}
	if slices.ContainsFunc(answers, answered) {
		cause := func(a doctor.Answer) string { return strings.ReplaceAll(a.Err.Error(), a.Endpoint, "") }
		for _, a := range answers[1:] {
			if cause(a) != cause(answers[0]) {
				text := keytext.OneLine(withoutRepeatedAdvice(a.Err, answers[0].Err))
				err = cli.AdviseFurther(err, keytext.Sprintf("%s fails too: %s", a.Endpoint, text))
			}
		}
		return err
	}
	return cli.AdviseFurther(err, fmt.Sprintf("none of the %d endpoints answers: check --endpoints. "+
		"Unless somebody has rebuilt or restored the cluster at other addresses, start the members. "+
		"If their disks are lost, see coordd rebuild --help", len(answers)))
}

// withoutRepeatedAdvice returns the text of an error, or only its first sentence if the rest is that of an earlier one.
func withoutRepeatedAdvice(err, earlier error) string {
	text, _ := cli.Explain(err)
	earlierText, _ := cli.Explain(earlier)
	cause, advice, found := strings.Cut(text, ". ")
	if _, said, _ := strings.Cut(earlierText, ". "); found && advice == said {
		return cause
	}
	return err.Error()
}

const (
	// leaderTimeout is the time for which summarize waits for an endpoint that sees a leader.
	leaderTimeout = 1500 * time.Millisecond
	// otherEndpointsTimeout is the least time for which it then waits for the other endpoints.
	otherEndpointsTimeout = 300 * time.Millisecond
)

// summarize returns the state of the cluster, and the endpoint that has described it. It prefers an endpoint that sees
// a leader, because the others may be cut off. With a target, see describe, it waits that long for each endpoint,
// because just those members delay their connections that do not serve.
func (s *settings) summarize(ctx context.Context, target time.Duration) (sum doctor.Summary, endpoint string, err error) {
	begin := time.Now()
	answers, err := s.describeAll(ctx, target, func(d *coorddpb.DescribeResponse) time.Duration {
		patience := target
		if doctor.Summarize(d).Condition == doctor.Unavailable {
			patience = max(patience, leaderTimeout)
		}
		return max(patience-time.Since(begin), otherEndpointsTimeout)
	})
	if err != nil {
		answers = nil
	}
	sum, endpoint = doctor.SummarizeAll(answers)
	return sum, endpoint, err
}

// connectionFlags returns the flags with which another command connects like this one, without
// endpoints and secrets.
func (cn *connection) connectionFlags() (flags []string) {
	files := [][2]string{{"--secret-file", cn.secretFile}, {"--cacert", cn.ca}, {"--cert", cn.cert}, {"--key", cn.key}}
	if cn.credentials != "" {
		files = [][2]string{{"--credentials", cn.credentials}}
	}
	for _, f := range files {
		if f[1] != "" {
			flags = append(flags, f[:]...)
		}
	}
	if cn.user != "" && !strings.Contains(cn.user, ":") {
		flags = append(flags, "--user", cn.user)
	}
	if !cn.insecure {
		flags = append(flags, "--insecure-transport=false")
	}
	if cn.skipVerify {
		flags = append(flags, "--insecure-skip-tls-verify")
	}
	return flags
}
