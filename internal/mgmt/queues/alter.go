package queues

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/alter"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue"
)

// patchQueue changes the arguments, the type or the name of a queue, and responds with the effects.
func patchQueue(r *rest.Request) error {
	raw, err := r.ReadBody(rest.MaxBody)
	if err != nil {
		return err
	}
	x, err := parseAlteration(r, raw)
	if err != nil {
		return err
	}
	name := r.Param("queue")
	// Both checks precede the calls to other nodes, which an earlier release would not know.
	err = cmp.Or(r.Access().MayConfigure(auth.Queue, name), r.Broker().Gate().Require(versions.QueueChanges))
	if err != nil {
		return err
	}
	if real := r.VHost.Table().RealName(name); real != name {
		return rest.BadRequest("'%s' is an alias of the queue '%s': use that name", name, real)
	}
	q, err := r.Queue()
	if err != nil {
		return err
	}
	if leader := r.Copies(q).Leader; asksForStream(x) && leader != "" && leader != r.Node() && !r.Forwarded() {
		r.Body = io.NopCloser(bytes.NewReader(raw))
		return r.ForwardStreamed(leader) // only the leader can copy the messages
	}
	x.Consumers, err = consumersOf(r, q, x.Name)
	if err != nil {
		return err
	}
	ctx, stop := r.UntilStopped()
	defer stop()
	report, err := alter.Queue(ctx, r.Access(), name, x)
	if err != nil {
		return alterationError(err)
	}
	return r.WriteObject(func(e *view.Encoder) {
		e.Bool("dry_run", x.DryRun)
		writeReport(e, report)
	})
}

// parseAlteration refuses all that it does not know, because a misspelt dry_run must not change the queue.
func parseAlteration(r *rest.Request, raw []byte) (*alter.Request, error) {
	b := rest.ParseBody(raw)
	if err := cmp.Or(b.Err, r.OnlyQuery()); err != nil {
		return nil, err
	}
	b.Only("arguments", "type", "name", "no_alias", "dry_run", alter.FlagDropMessages, alter.FlagCancelConsumers)
	x := &alter.Request{
		Type: b.String("type", ""), Name: b.String("name", ""), NoAlias: b.Bool("no_alias", false),
		DryRun:          b.Bool("dry_run", false),
		DropMessages:    b.Bool(alter.FlagDropMessages, false),
		CancelConsumers: b.Bool(alter.FlagCancelConsumers, false),
	}
	for _, member := range []string{"type", "name"} {
		if b.Members[member] == "" {
			b.Fail("%s is empty", member)
		}
	}
	r.AuditChange(term.JSON(b.Members))
	given, _ := b.Members["arguments"].(map[string]any)
	var removed amqp.Table
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if given[name] == nil {
			removed = append(removed, amqp.Field{Name: b.ShortString("the name of an argument", name)})
			delete(given, name)
		}
	}
	x.Arguments = append(b.Table("arguments"), removed...)
	return x, b.Err
}

func asksForStream(x *alter.Request) bool {
	argument, _ := x.Arguments.Lookup("x-queue-type")
	return x.Type == queue.Stream.String() || argument == queue.Stream.String()
}

// alterationError gives each refusal for which the client has a remedy its own kind.
func alterationError(err error) error {
	if refused, ok := errors.AsType[*alter.RefusedError](err); ok {
		return rest.NewError(http.StatusConflict, refused.Flag, refused.Error())
	}
	if taken, ok := errors.AsType[broker.ExistsError](err); ok {
		return rest.NewError(http.StatusConflict, "name_taken", "there is already a queue or an alias '"+taken.Name+"'")
	}
	if e, ok := errors.AsType[*amqp.Error](err); ok && e.Code == amqp.ResourceLocked {
		return rest.Conflict(errors.New(e.Text))
	}
	return err
}

// consumersOf returns the consumers of q on all running nodes, for a change to the name newName, which may be "".
func consumersOf(r *rest.Request, q *broker.Queue, newName string) ([]alter.ConsumerUse, error) {
	all := alter.LocalConsumers(q, newName)
	if r.Cluster() == nil {
		return all, nil
	}
	var silent []string // not Peers, which has no nodes for a forwarded request
	for _, n := range r.Cluster().Nodes() {
		if n.Running && n.Name != r.Node() {
			silent = append(silent, n.Name)
		}
	}
	request := rest.PeerRequest{
		Method: http.MethodGet, Query: url.Values{"new_name": {newName}},
		Path: "/api/warren/queues/" + url.PathEscape(r.VHost.Name) + "/" + url.PathEscape(q.Name()) + "/consumers",
	}
	for _, res := range r.Ask(silent, request) {
		var theirs []alter.ConsumerUse
		if res.Status == http.StatusOK && json.Unmarshal(res.Body, &theirs) == nil {
			all = append(all, theirs...)
			silent = slices.DeleteFunc(silent, func(node string) bool { return node == res.Node })
		}
	}
	if len(silent) > 0 {
		return nil, amqp.Errorf(amqp.ResourceError,
			"node %s does not answer, so the effect on its consumers is unknown", silent[0])
	}
	return all, nil
}

// listLocalConsumers answers another node's consumersOf.
func listLocalConsumers(r *rest.Request) error {
	q, err := r.Queue()
	if err != nil || !r.Forwarded() {
		return rest.ErrNotFound
	}
	return r.WriteValue(alter.LocalConsumers(q, r.URL.Query().Get("new_name")))
}

func writeReport(e *view.Encoder, report *alter.Report) {
	writeDeclaration(e, "before", &report.Before)
	writeDeclaration(e, "after", &report.After)
	e.Int("messages_dropped", int64(report.MessagesDropped))
	e.StringOrNull("drop_reason", report.DropReason)
	for _, c := range view.Objects(e, "consumers_cancelled", report.Consumers) {
		e.String("consumer_tag", c.Tag)
		e.String("connection_name", c.Connection)
		e.String("user", c.User)
		e.String("reason", c.Reason)
	}
	for _, p := range view.Objects(e, "permissions", report.Permissions) {
		e.String("user", p.User)
		e.Strings("gained", p.Gained)
		e.Strings("lost", p.Lost)
	}
	e.Strings("notes", report.Notes)
}

func writeDeclaration(e *view.Encoder, name string, d *alter.Declaration) {
	if !e.Object(name) {
		return
	}
	e.String("name", d.Name)
	e.String("type", d.Type)
	e.Table("arguments", sortedArgs(d.Arguments))
	e.Strings("aliases", d.Aliases)
	e.StringOrNull("policy", d.Policy)
	e.StringOrNull("operator_policy", d.OperatorPolicy)
	e.Map("effective_policy_definition", d.PolicyDefinition)
	e.Bool("replicated", d.Replicated)
	e.End()
}

// getSyncState responds with the nodes whose copies of a queue lack messages. The queue's own columns do not serve,
// because they depend on the settings for statistics.
func getSyncState(r *rest.Request, q *broker.Queue) error {
	at := r.Copies(q)
	inSync := func(node string) bool { return slices.Contains(at.InSync, node) }
	return r.WriteObject(func(e *view.Encoder) {
		e.String("state", at.State())
		e.String("leader", at.Leader)
		e.Strings("behind", slices.DeleteFunc(at.Running(at.Mirrors), inSync))
		e.Strings("down", at.Down)
	})
}

// A vhostAlias is an alias with its vhost.
type vhostAlias struct {
	exchange.Alias
	vhost string
}

func listAliases(r *rest.Request) error {
	var all []vhostAlias
	only := r.URL.Query().Get("queue")
	for _, v := range r.ReadableVHosts() {
		for _, a := range v.Table().Aliases() {
			if only == "" || a.Queue == only {
				all = append(all, vhostAlias{a, v.Name})
			}
		}
	}
	return rest.WriteList(r, view.Source[vhostAlias]{Items: all, Put: func(e *view.Encoder, a vhostAlias) {
		e.String("vhost", a.vhost)
		e.String("alias", a.Name)
		e.String("queue", a.Queue)
	}})
}

func deleteAlias(r *rest.Request) error {
	return r.NoContentUnless(r.Access().DeleteAlias(r.Param("alias")))
}
