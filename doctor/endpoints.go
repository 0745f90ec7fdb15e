package doctor

// This file judges the endpoints that were asked. An endpoint need not be a member: it may be a proxy or a load
// balancer, belong to another cluster, or lead nowhere.

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/pkg/dial"
	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/protocol/errcode"
	"github.com/coordd/coordd/protocol/errtext"
)

// These errors are the reasons why an endpoint that answers does not offer the diagnostics. Answer.Err may wrap them.
var (
	ErrNamespace     = errors.New("it is a proxy with a namespace")
	ErrNoDiagnostics = errors.New("it is a peer port or etcd")
	ErrNoGRPC        = errors.New("it answers gRPC calls with HTTP status 404")
)

// Endpoint is the state of one endpoint that was asked.
type Endpoint struct {
	Endpoint  string `json:"endpoint"`
	ClusterID string `json:"cluster_id"` // "" if it has not described a cluster
	// Member is the name of the member in Summary.Members that has answered there, or whose trouble explains the
	// silence. It is "" if there is none, and then only Trouble tells what is wrong.
	Member  string `json:"member"`
	Trouble string `json:"trouble"` // "" if it leads to a member of the cluster that works
}

// judgeEndpoints returns the state of each endpoint. own has the answers of the cluster c.
func (c *cluster) judgeEndpoints(answers, own []Answer) (all []Endpoint) {
	for _, a := range answers {
		if a.Endpoint == "" { // the description is that of the own process
			continue
		}
		row := Endpoint{Endpoint: keytext.Printable(a.Endpoint)}
		if a.Description != nil {
			row.ClusterID = hex(a.Description.GetHeader().GetClusterId())
		}
		isOwn := slices.ContainsFunc(own, func(b Answer) bool { return b.Description == a.Description })
		m, trouble := c.judgeEndpoint(a, isOwn)
		if m != nil {
			row.Member = keytext.Printable(m.name)
			trouble = cmp.Or(c.trouble(m), c.slowness(m))
		}
		row.Trouble = keytext.Printable(trouble)
		all = append(all, row)
	}
	return all
}

// judgeEndpoint returns the member of c whose state is that of an endpoint, or else the trouble of the endpoint.
func (c *cluster) judgeEndpoint(a Answer, isOwn bool) (_ *member, trouble string) {
	if a.Description == nil {
		if m := c.silentAt(a); m != nil {
			return m, ""
		}
		if reason := errtext.RefusalReason(a.Err); reason != "" {
			return nil, "waits: " + reason
		}
		if errors.Is(a.Err, ErrNamespace) {
			return nil, "is not checked: " + ErrNamespace.Error()
		}
		return nil, fmt.Sprintf("fails: %v", a.Err)
	}
	view := newCluster(a.Description)
	m := c.byID(view.self.id)
	switch quarantined := view.self.Report.GetAside() != ""; {
	case quarantined && (!isOwn || m == nil || m.Report.GetAside() == ""):
		return nil, "stands aside, and serves nobody"
	case !isOwn && view.serves():
		return nil, "serves another cluster, " + view.identity()
	case !isOwn:
		return nil, "belongs to another cluster without a leader, " + view.identity()
	case m == nil:
		return nil, "answers as " + view.self.name + ", which is not among these members"
	}
	return m, ""
}

// identity returns the id of the cluster, and its origin, because restored clusters may have the same id.
func (c *cluster) identity() string {
	if c.GetOrigin() == 0 {
		return hex(c.GetHeader().GetClusterId())
	}
	return fmt.Sprintf("%x of origin %016x", c.GetHeader().GetClusterId(), c.GetOrigin())
}

// advertiser returns the member that advertises an endpoint, or nil. It also returns nil for an address that several
// members advertise, such as that of a load balancer, because its state says nothing about any one of them.
func (c *cluster) advertiser(endpoint string) *member {
	found := c.those(func(m *member) bool {
		return slices.Contains(hostPorts(m.Member.GetClientURLs()), hostPort(endpoint))
	})
	if len(found) != 1 {
		return nil
	}
	return found[0]
}

// silentAt returns the member whose trouble explains the error of an endpoint, or nil.
func (c *cluster) silentAt(a Answer) *member {
	m := c.advertiser(a.Endpoint)
	if m != nil && (m.Report == nil || c.slowness(m) != "" && !errtext.AboutTLS(fmt.Sprint(a.Err))) {
		return m
	}
	return nil
}

// silentEndpoints reports the endpoints that have failed, unless their members have a finding.
func (e *exam) silentEndpoints(answers []Answer) {
	for _, a := range answers {
		// A new member has not published its client URLs yet.
		isNew := errcode.Is(a.Err, advice.NoUsers)
		catchesUp := isNew && slices.ContainsFunc(e.members, func(m *member) bool { return e.catchUp(m) != nil })
		if a.Description != nil || catchesUp || e.silentAt(a) != nil {
			continue
		}
		if errors.Is(a.Err, ErrNamespace) {
			e.namespaceProxy(a.Endpoint)
			continue
		}
		cause := a.Err
		next := "Start its member, or remove it from the endpoints of your clients."
		switch {
		case errors.Is(a.Err, ErrNoDiagnostics):
			cause = ErrNoDiagnostics
			next = "A server answers there. If this is a peer port, use the member's client URL instead. " +
				"If the server belongs to this cluster and serves its clients, omit it only from this command."
		case errors.Is(a.Err, ErrNoGRPC):
			cause = ErrNoGRPC
			next = "If it is a load balancer, let it use HTTP/2 to the members for gRPC " +
				"(docs/clients.md#load-balancers-that-route-each-call). Otherwise check the address."
		case a.WaitsWithOrder():
			next = followReason
		case isNew:
			next = firstStep(advice.NoUsers, advice.Values{}).Text
		case a.Lookup.Unanswered && a.Lookup.Took >= dial.Slow:
			next = "Its member may run. Fix DNS on this machine, or increase --command-timeout."
		case errtext.AboutTLS(fmt.Sprint(a.Err)):
			next = "Correct --cert-file and --trusted-ca-file of its member, " +
				"or the certificates of this command (docs/tls.md)."
		case e.unfinishedRebuild() != nil && e.unfinishedRebuild().Order != "":
			next = "If its member has not joined the rebuilt cluster yet, follow the finding rebuild-unfinished."
		case e.unfinishedRebuild() != nil:
			next = "If its machine has not joined the rebuilt cluster yet, " +
				"run `coordd rejoin` there before you start its member."
		case errtext.RefusalReason(a.Err) != "":
			next = "Its member runs. If this lasts, fix the reason why it waits. Its log has the details."
		}
		e.add("endpoint-fails", Urgent,
			fmt.Sprintf("The endpoint %s does not describe its cluster: %v.", a.Endpoint, cause),
			"Clients may be unable to use it.",
			Step{next + " To try it alone:", e.at([]string{a.Endpoint}, "endpoint", "status")})
	}
}

// namespaceProxy reports an endpoint that cannot be examined. That is only advice, because a namespace hides the
// cluster on purpose.
func (e *exam) namespaceProxy(endpoint string) {
	e.add("endpoint-fails", Advice,
		fmt.Sprintf("The endpoint %s was not examined: %v.", endpoint, ErrNamespace),
		"It answers, but a namespace hides the cluster, so it is unknown which members it leads to.",
		Step{"Keep it in the endpoints of its clients, and omit it from those of `doctor` and `status`. " +
			"To check that it serves:", e.at([]string{endpoint}, "endpoint", "health")})
}

// strangers reports the endpoints that answer for the cluster, but that it does not list, such as a member that was
// removed while it was cut off. One that sees a leader may have joined only just now.
func (e *exam) strangers() {
	for _, a := range e.answers {
		view := newCluster(a.Description)
		if !e.serves() || e.byID(view.self.id) != nil || view.serves() || view.self.Report.GetAside() != "" {
			continue
		}
		e.add("endpoint-fails", Urgent,
			fmt.Sprintf("The endpoint %s answers as %s, which the cluster does not list.", a.Endpoint, view.self.name),
			"It sees no leader, so clients cannot write there, and their serializable reads return old data.",
			Step{"If that member was removed, stop it, and remove it from the endpoints of your clients. " +
				"To see the members:", e.at([]string{merge(e.answers).Endpoint}, "member", "list")})
	}
}
