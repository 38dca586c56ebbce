package diagnosis

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// Routes returns the calls of this package.
func (c *Checker) Routes() []rest.Route {
	return []rest.Route{
		rest.Get("doctor", rest.Management, c.diagnose),
		rest.Get("doctor/{vhost}", rest.VHostViewer, c.diagnose),
		rest.Get("doctor/{vhost}/{queue}", rest.VHostViewer, c.diagnose),
		rest.Get("warren/quorum", rest.Management, c.quorum),
	}
}

// quorum responds with the facts of the findings no_majority and node_down, as this node sees them. Every open web page
// asks for these facts, so the call makes no pass and asks no other node.
func (c *Checker) quorum(r *rest.Request) error {
	down := slices.DeleteFunc(r.OtherNodes(), func(n rest.ClusterNode) bool { return n.Running })
	return r.WriteJSON(fmt.Appendf(nil, `{"has_quorum":%t,"nodes_down":%d}`, c.HasQuorum(), len(down)))
}

// A Diagnosis is the response of the API.
type Diagnosis struct {
	Status   string         `json:"status"` // ok, or the highest Severity
	Findings []Finding      `json:"findings"`
	Omitted  map[string]int `json:"omitted"` // findings beyond the limit, by check
	// Partial means that there may be findings that the user may not see. Status does not cover those findings.
	Partial bool `json:"partial,omitempty"`
}

// defaultLimit is the number of findings of each check that a response has.
const defaultLimit = 10

// diagnose responds with the findings of all running nodes that the user may see.
func (c *Checker) diagnose(r *rest.Request) error {
	if err := r.OnlyQuery("limit", "cached"); err != nil {
		return err
	}
	limit, err := r.QueryInt("limit", defaultLimit, 1, keptMax)
	if err != nil {
		return err
	}
	d := Diagnosis{Status: "ok", Findings: []Finding{}, Omitted: map[string]int{}, Partial: !r.CanMonitor()}
	for s, g := range c.current(r.QueryBool("cached")).groups {
		switch {
		case maySee(r, s):
			d.addOwn(r, s.check, g)
		case r.VHost == nil || s.vhost == r.VHost.Name:
			d.Partial = d.Partial || s.check.flags&ofLink != 0 // the tag monitoring does not show every link
		}
	}
	d.addPeers(r)
	d.finish(int(limit))
	return r.WriteValue(d)
}

// maySee reports whether the request is about a scope, and the user may see its findings. The rules are those of the
// calls that show the same facts.
func maySee(r *rest.Request, s scope) bool {
	switch {
	case s.check.flags&clusterWide != 0 && r.Forwarded():
		return false
	case s.vhost == "" && s.check.flags&public != 0:
		return !r.HasParam("queue") || s.check.flags&clusterWide == 0 // a queue has findings about its own replicas
	case r.VHost != nil && s.vhost != r.VHost.Name:
		return false
	case s.check == clientNotReading: // it shows a connection that may belong to any user, and consume nothing
		return r.CanMonitor()
	case s.check.flags&ofLink != 0 && s.vhost == "":
		return r.User.HasTag("administrator")
	case s.check.flags&ofLink != 0:
		return r.CanMonitor() && r.CanRead(s.vhost)
	}
	return r.CanMonitor() || s.vhost != "" && r.CanRead(s.vhost)
}

// addOwn adds a group of this node's findings.
func (d *Diagnosis) addOwn(r *rest.Request, c *Check, g *group) {
	oneQueue := r.HasParam("queue")
	if !oneQueue && g.omitted > 0 {
		d.Omitted[c.Name] += g.omitted
	}
	for _, f := range g.kept {
		if oneQueue && !concernsQueue(r, &f) || f.visible != nil && !f.visible(r) {
			continue
		}
		d.Findings = append(d.Findings, redacted(r, f))
	}
}

// concernsQueue reports whether a finding concerns the queue in the path. The finding is in its vhost, or in none.
func concernsQueue(r *rest.Request, f *Finding) bool {
	if f.fault.check == nil {
		return f.VHost == "" || f.Queue == r.Param("queue")
	}
	return hasFault(r, r.Param("queue"), f.fault)
}

// hasFault reports whether a queue of the request's vhost has a fault. A subscription has its stream's fault too,
// because the messages are in the stream.
func hasFault(r *rest.Request, name string, fault replicaFault) bool {
	entry, ok := r.VHost.Table().Queue(name)
	if !ok {
		return false
	}
	q := broker.QueueOf(entry)
	for part := range q.Parts {
		if copies := r.Copies(part); faultOf(&copies) == fault {
			return true
		}
		if of := part.Config().Subscribed; of != nil && hasFault(r, of.Stream, fault) {
			return true
		}
	}
	return false
}

// addPeers adds the findings of the other running nodes. A node that does not answer is a finding itself.
func (d *Diagnosis) addPeers(r *rest.Request) {
	silent := r.Peers()
	request := r.AsPeerRequest()
	request.Query.Set("limit", strconv.Itoa(keptMax))
	for _, res := range r.Ask(silent, request) {
		var theirs Diagnosis
		if res.Status != http.StatusOK || json.Unmarshal(res.Body, &theirs) != nil {
			continue
		}
		silent = slices.DeleteFunc(silent, func(node string) bool { return node == res.Node })
		d.Findings = append(d.Findings, theirs.Findings...)
		d.Partial = d.Partial || theirs.Partial
		for check, n := range theirs.Omitted {
			d.Omitted[check] += n
		}
	}
	for _, node := range silent {
		d.Findings = append(d.Findings, Finding{
			Check: nodeDown.Name, Severity: nodeDown.Severity, Title: nodeDown.Title, Node: node,
			Problem:  fmt.Sprintf("Node %s does not answer, so its findings are missing.", node),
			Cause:    "The node has just failed, hangs, is starting, or is overloaded.",
			Remedy:   "Try again in a few seconds. If the node stays silent, read its log, and restart the node.",
			Commands: []string{mqctl("cluster_status")},
		})
	}
}

// finish sorts the findings, removes those that add nothing, applies the limit, and sets the status.
func (d *Diagnosis) finish(limit int) {
	type queue struct{ vhost, name string }
	rank, flags, explained := map[string]int{}, map[string]checkFlags{}, map[queue]bool{}
	for i, c := range Checks {
		rank[c.Name], flags[c.Name] = i, c.flags
	}
	for _, f := range d.Findings {
		if flags[f.Check]&cause != 0 {
			explained[queue{f.VHost, f.Queue}] = true
		}
	}
	slices.SortFunc(d.Findings, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(rank[a.Check], rank[b.Check]), cmp.Compare(a.VHost, b.VHost),
			cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Problem, b.Problem))
	})
	type problem struct {
		check string
		Subject
	}
	shown, counts, first, alike := d.Findings[:0], map[string]int{}, map[problem]int{}, map[int]int{}
	for _, f := range d.Findings {
		last := len(shown) - 1
		at, repeated := first[problem{f.Check, f.Subject}]
		switch {
		case repeated && flags[f.Check]&folded != 0:
			alike[at]++
		case flags[f.Check]&symptom != 0 && explained[queue{f.VHost, f.Queue}]:
		case f.Check == slowNode.Name && last >= 0 && shown[last].Problem == f.Problem: // several nodes have noticed
		case counts[f.Check] == limit:
			d.Omitted[f.Check]++
		default:
			counts[f.Check]++
			first[problem{f.Check, f.Subject}] = len(shown)
			shown = append(shown, f)
		}
	}
	for at, n := range alike {
		shown[at].Problem += fmt.Sprintf(" Other nodes or partitions add %s of this.", counted(n, "report"))
	}
	d.Findings = shown
	for _, f := range shown {
		if d.Status != string(Critical) {
			d.Status = string(f.Severity)
		}
	}
}
