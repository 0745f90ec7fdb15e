package doctor

import (
	"fmt"
	"time"

	"github.com/coordd/coordd/pkg/keytext"
)

// The checks of jobs and groups. Their findings are advice, because the exit code of doctor is about the cluster.
const (
	JobOverdue        = "job-overdue"
	JobFails          = "job-fails"
	ShardsUnowned     = "shards-unowned"
	ShardsFail        = "shards-fail"
	ServicesUnchecked = "services-unchecked"
)

// namedServices is the largest number of jobs or groups that get a finding of their own from one check.
const namedServices = 10

// Problem is what is wrong with a job or a group. The zero value stands for nothing.
type Problem struct {
	Check string `json:"check"`
	Text  string `json:"text"` // printable sentences
}

// Services is the result of a search for jobs and groups, see package locklist.
type Services struct {
	Cut      string // why it is incomplete, or ""
	troubled []service
}

type service struct {
	Problem
	name []byte
	idle bool
}

// Add adds a job or a group, if it has a problem. A job that is idle can be forgotten.
func (s *Services) Add(name []byte, p Problem, idle bool) {
	if p.Check != "" {
		s.troubled = append(s.troubled, service{p, name, idle})
	}
}

// LeaderTime returns the time of the leader, if the answers are of one cluster that serves.
func LeaderTime(answers []Answer) (now time.Time, ok bool) {
	if sides := groupByCluster(answers); len(sides) == 1 {
		if c := newCluster(merge(sides[0]).Description); c.serves() && c.leader.Report.GetUnixMs() != 0 {
			return time.UnixMilli(c.leader.Report.UnixMs), true
		}
	}
	return time.Time{}, false
}

// Findings returns the findings that follow those of [Examine]. Their commands get the endpoints and the flags.
func (s *Services) Findings(endpoints, flags []string) []Finding {
	e, counts := &exam{endpoints: endpoints, flags: flags}, map[string]int{}
	all := Step{"List all jobs and groups with their problems:", e.command("locks", "--limit", "0")}
	for _, t := range s.troubled {
		if counts[t.Check]++; counts[t.Check] <= namedServices {
			e.service(t)
		}
	}
	for _, c := range Checks {
		if n := counts[c.Name] - namedServices; n > 0 {
			e.add(c.Name, Advice, fmt.Sprintf("This check finds %d more.", n), "They may have a common cause.", all)
		}
	}
	if s.Cut != "" {
		e.add(ServicesUnchecked, Advice, "Not all jobs and groups were examined: "+sentence(s.Cut), "Their problems can go unnoticed.", all)
	}
	return e.findings
}

// service reports the problem of one job or group.
func (e *exam) service(t service) {
	seen, name := fmt.Sprintf("%.200s: %s", keytext.Key(t.name), t.Text), " -- "+keytext.Command(string(t.name))
	show := e.command("locks") + name
	if t.Check == ShardsUnowned || t.Check == ShardsFail {
		e.add(t.Check, Advice, "Group "+seen, "The work of some shards may not be done.",
			Step{"Read the logs of the instances, which may crash, hang or be unable to write. To list them:", show})
		return
	}
	next := []Step{{"Check that the callers of the job run, and read their logs. End a run that hangs. To see who ran it last:", show}}
	if t.idle {
		next = append(next, Step{"If the job is no longer used, forget it:", e.command("locks", "--forget") + name})
	}
	e.add(t.Check, Advice, "Job "+seen, "The work of this job is not done.", next...)
}
