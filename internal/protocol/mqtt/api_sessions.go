package mqtt

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/mgmt/groups"
	"github.com/warrenmq/warren/internal/mgmt/statistics"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/mqttsession"
	"github.com/warrenmq/warren/internal/mgmt/queues"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	jsonview "github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/protocol/mqtt/state"
	"github.com/warrenmq/warren/mirror"
)

// This file has the calls about the sessions and share groups of MQTT. Every node knows their queues and bindings, so
// the other nodes are asked only about the page that is shown, unless the order or a filter depends on their answers.

// A session is an MQTT session that has a queue, or a share group.
type session struct {
	name   string           // the client id, or the name of the group
	filter string           // of a group; "" for a session
	queues [2]*broker.Queue // by QoS; one may be nil. A group has only the second
	sum    sessionState     // set by fetchStates
}

// main returns the queue by which nodes identify the session.
func (s *session) main() *broker.Queue { return cmp.Or(s.queues[1], s.queues[0]) }

// sessionOf returns the session or group of a queue. Its name is "" if q belongs to neither.
func sessionOf(q *broker.Queue) (s session) {
	if group, filter, ok := mqttsession.ParseGroupQueue(q.Name()); ok {
		return session{name: group, filter: filter, queues: [2]*broker.Queue{1: q}}
	}
	id, qos, ok := mqttsession.ParseQueueName(q.Name())
	if ok {
		s.name, s.queues[qos] = id, q
		if other, ok := q.VHost().Table().Queue(mqttsession.QueueName(id, 1-qos)); ok {
			s.queues[1-qos] = broker.QueueOf(other)
		}
	}
	return s
}

// A sessionState is what single nodes know of a session. It is sent to other nodes.
type sessionState struct {
	Led                       int // queues whose numbers are in the sums
	Ready, Unacked, Consumers int
	Connection                *sessionConnection
}

type sessionConnection struct {
	Name, Node, User, Protocol string
	Shares                     []string
}

// localState returns this node's part of the state of s.
func localState(r *rest.Request, s *session) (sum sessionState) {
	for _, q := range s.queues {
		if q == nil {
			continue
		}
		if st := q.StatsSnapshot(); !st.Proxied {
			sum.add(sessionState{Led: 1, Ready: st.Ready, Unacked: st.Unacked, Consumers: st.Consumers})
		}
	}
	v := s.main().VHost()
	if c, ok := v.Broker().ClientIDs.Client(v.Name, s.name).(*conn); ok && s.filter == "" {
		protocol := c.Connection().Protocol.Name
		sum.Connection = &sessionConnection{c.Name(), r.Node(), c.User(), protocol, c.info().shares}
	}
	return sum
}

func (s *sessionState) add(other sessionState) {
	s.Led, s.Consumers = s.Led+other.Led, s.Consumers+other.Consumers
	s.Ready, s.Unacked = s.Ready+other.Ready, s.Unacked+other.Unacked
	s.Connection = cmp.Or(s.Connection, other.Connection)
}

// fetchStates sets the states of sessions.
func fetchStates(r *rest.Request, all ...*session) {
	numbers := make([]uint64, len(all))
	for i, s := range all {
		s.sum, numbers[i] = localState(r, s), s.main().Number()
	}
	q := r.AsPeerRequest().Unfiltered("")
	q.Method, q.Path = http.MethodPost, "/api/warren/mqtt/sessions"
	q.Body, _ = json.Marshal(numbers) // cannot fail
	for _, a := range r.AskPeers(q) {
		var parts []sessionState
		if a.Status == http.StatusOK && json.Unmarshal(a.Body, &parts) == nil && len(parts) == len(all) {
			for i, part := range parts {
				all[i].sum.add(part)
			}
		}
	}
}

// listLocalStates answers the request of fetchStates.
func listLocalStates(r *rest.Request) error {
	numbers, err := queues.ReadQueueNumbers(r)
	if err != nil {
		return err
	}
	return rest.WriteList(r, jsonview.Source[mirror.GroupID]{Items: numbers,
		Put: func(e *jsonview.Encoder, n mirror.GroupID) {
			q := r.Broker().QueueNumbered(n)
			if q == nil {
				return
			}
			if s := sessionOf(q); s.name != "" {
				if sum := localState(r, &s); sum != (sessionState{}) {
					encoded, _ := json.Marshal(sum) // cannot fail
					rest.WritePeerObject(e, encoded)
				}
			}
		}})
}

// sessionDefinitionColumns are the columns of a session or a group that every node knows.
var sessionDefinitionColumns = []string{
	"name", "vhost", "node", "queues", "persistent", "expiry_interval", "filter", "subscriptions", "subscription_count",
}

func listSessions(r *rest.Request) error    { return writeSessions(r, false) }
func listShareGroups(r *rest.Request) error { return writeSessions(r, true) }

// A listed is a session in a list. Looking its queues up takes most of the time, so that waits until it is necessary.
type listed struct {
	name, filter string
	vhost        string
	queue        *exchange.Queue
}

func writeSessions(r *rest.Request, shared bool) error {
	var all []listed
	for _, v := range r.ReadableVHosts() {
		all = appendListed(all, v, shared)
	}
	known := map[*exchange.Queue]*session{}
	sessionFor := func(l listed) *session {
		if known[l.queue] == nil {
			known[l.queue] = new(sessionOf(broker.QueueOf(l.queue)))
		}
		return known[l.queue]
	}
	return rest.WriteList(r, jsonview.Source[listed]{
		Items: all,
		Order: func(a, b listed) int {
			return cmp.Or(strings.Compare(a.vhost, b.vhost), strings.Compare(a.name, b.name),
				strings.Compare(a.filter, b.filter))
		},
		Name: func(l listed) string { return l.name },
		Put:  func(e *jsonview.Encoder, l listed) { writeSession(r, e, sessionFor(l)) },
		Fetch: func(some []listed, columns string) {
			if queues.OnlyColumns(columns, sessionDefinitionColumns) {
				return
			}
			sessions := make([]*session, len(some))
			for i, l := range some {
				sessions[i] = sessionFor(l)
			}
			fetchStates(r, sessions...)
		},
	})
}

// appendListed appends the sessions of a vhost, each with its main queue, or else the share groups.
func appendListed(all []listed, v *broker.VHost, shared bool) []listed {
	t := v.Table()
	if shared {
		for q := range t.NonSessionQueues() {
			if group, filter, ok := mqttsession.ParseGroupQueue(q.Name); ok {
				all = append(all, listed{group, filter, v.Name, q})
			}
		}
		return all
	}
	all = slices.Grow(all, t.QueueCount())
	for q := range t.Queues() {
		id, qos, main := mqttsession.ParseQueueName(q.Name)
		if main && qos == 0 {
			_, both := t.Queue(mqttsession.QueueName(id, 1))
			main = !both
		}
		if main {
			all = append(all, listed{id, "", v.Name, q})
		}
	}
	return all
}

func writeSession(r *rest.Request, e *jsonview.Encoder, s *session) {
	list, sum := s.queues[:], &s.sum
	if list[0] == nil {
		list = list[1:]
	} else if list[1] == nil {
		list = list[:1]
	}
	if sum.Led >= len(list) { // otherwise a leader does not answer, and the sums would be too low
		e.Int("messages", int64(sum.Ready+sum.Unacked))
		e.Int("messages_ready", int64(sum.Ready))
		e.Int("messages_unacknowledged", int64(sum.Unacked))
		if s.filter != "" {
			e.Int("consumers", int64(sum.Consumers))
		}
	}
	if s.filter == "" {
		writeSessionConnection(e, sum.Connection)
	} else {
		e.String("filter", s.filter)
	}
	q := s.main()
	lifetime := specOf(q)
	persistent := lifetime.Kind == persistentKind
	e.String("name", s.name)
	e.String("vhost", q.VHost().Name)
	e.Bool("persistent", persistent)
	if persistent && lifetime.Expires == 0 {
		e.String("expiry_interval", "infinity")
	} else {
		e.Int("expiry_interval", int64(lifetime.Expires.Seconds()))
	}
	if e.Single() && e.Found() { // the rest would slow down the sorting of many sessions
		return
	}
	at := r.Copies(q)
	e.String("node", at.Home())
	if e.Array("queues") {
		for _, q := range list {
			e.String("", q.Name())
		}
		e.End()
	}
	if s.filter == "" {
		writeSubscriptions(e, s)
	}
}

// writeSessionConnection writes what the page of a queue shows about its consumers to every user of the vhost.
func writeSessionConnection(e *jsonview.Encoder, c *sessionConnection) {
	e.Bool("connected", c != nil)
	if c != nil && e.Object("connection_details") {
		e.String("name", c.Name)
		e.String("node", c.Node)
		e.String("protocol", c.Protocol)
		e.String("user", c.User)
		e.End()
	}
}

// writeSubscriptions writes the subscriptions that are not shared, sorted by filter.
func writeSubscriptions(e *jsonview.Encoder, s *session) {
	type bound struct {
		mqttsession.Subscription
		exchange.Binding
	}
	var all []bound
	for qos, q := range s.queues {
		if q == nil {
			continue
		}
		for b := range q.Bindings() {
			if one, ok := mqttsession.Parse(b.Key, b.Args, uint8(qos)); ok {
				all = append(all, bound{one, b})
			}
		}
	}
	e.Int("subscription_count", int64(len(all)))
	slices.SortFunc(all, func(a, b bound) int { return strings.Compare(a.Filter, b.Filter) })
	for _, one := range jsonview.Objects(e, "subscriptions", all) {
		e.String("filter", one.Filter)
		e.Int("qos", int64(one.QoS))
		e.Bool("no_local", one.NoLocal)
		e.Bool("retain_as_published", one.RetainAsPublished)
		e.Int("identifier", int64(one.ID))
		e.String("exchange", one.Source)
	}
}

// getSession returns a session with its shared subscriptions. These may cost a question to the MQTT store.
func getSession(r *rest.Request) error {
	s := session{name: r.Param("client"), queues: sessionQueues(r.VHost, r.Param("client"))}
	if s.main() == nil || sessionOf(s.main()).filter != "" {
		return rest.ErrNotFound
	}
	fetchStates(r, &s)
	var shares []string
	var unknown error
	if c := s.sum.Connection; c != nil {
		shares = c.Shares
	} else {
		shares, unknown = storedShares(s.main())
	}
	return r.WriteObject(func(e *jsonview.Encoder) {
		writeSession(r, e, &s)
		if unknown == nil {
			e.Strings("shared_subscriptions", slices.Sorted(slices.Values(shares)))
		}
	})
}

func deleteSession(r *rest.Request) error {
	err := deleteSessionOf(r.Access(), r.Param("client"))
	if e, ok := err.(*amqp.Error); ok && e.Code == amqp.NotFound {
		return rest.ErrNotFound
	} else if ok && e.Code == amqp.AccessRefused {
		return rest.NotAuthorised("Access refused.")
	}
	return r.NoContentUnless(err)
}

// sessionQueues returns the queues of a session by their QoS. Each may be nil, or exclusive.
func sessionQueues(v *broker.VHost, clientID string) (list [2]*broker.Queue) {
	for qos := range list {
		if t, ok := v.Table().Queue(mqttsession.QueueName(clientID, uint8(qos))); ok {
			list[qos] = broker.QueueOf(t)
		}
	}
	return list
}

// storedShares returns the whole filters of the shared subscriptions of a persistent session, given its main queue.
func storedShares(session *broker.Queue) (filters []string, err error) {
	entries, err := state.Entries(session)
	for _, s := range sharesOf(entries) {
		filters = append(filters, s.filter)
	}
	return filters, err
}

// deleteSessionOf deletes the queues of a session with their messages, and the share groups that have no other member.
// A connected client is disconnected, because its consumers end. The user must be allowed to configure the session's
// queues; that also allows a takeover with a clean start. The error is NOT_FOUND if there is no such queue.
func deleteSessionOf(a broker.Access, clientID string) error {
	v := a.VHost
	list := sessionQueues(v, clientID)
	if _, _, ok := mqttsession.ParseQueueName(mqttsession.QueueName(clientID, 1)); !ok || list == [2]*broker.Queue{} {
		return amqp.Errorf(amqp.NotFound, "no MQTT session '%s' in vhost '%s'", clientID, v.Name)
	}
	edit := a.EditSession()
	for qos := range list { // a refusal leaves the whole session as it is
		if err := edit.Delete(mqttsession.QueueName(clientID, uint8(qos))); err != nil {
			return err
		}
	}
	shares, _ := storedShares(cmp.Or(list[1], list[0])) // without them a group only stays until it expires
	if _, err := edit.Commit(); err != nil {
		return err
	}
	for _, filter := range shares {
		if member, err := state.AnySessionHas(v, filter); err == nil && !member {
			a.DeleteQueue(broker.SessionQueuePrefix+filter, true, false) // a connected member does this when it leaves
		}
	}
	return nil
}

// surveyShareGroups is groups.Kind.Survey. A share group is a queue, and its lag is the queue's backlog.
func surveyShareGroups(_ context.Context, v *broker.VHost) (all []*groups.Group) {
	for t := range v.Table().NonSessionQueues() {
		name, filter, ok := mqttsession.ParseGroupQueue(t.Name)
		if !ok {
			continue
		}
		g := &groups.Group{Name: name + "/" + filter, Queue: t.Name, Topics: []string{filter}, Partitions: 1}
		if st := broker.QueueOf(t).StatsSnapshot(); !st.Proxied {
			p := groups.Position{Topic: filter, Offset: -1, Lag: uint64(st.Ready + st.Unacked)}
			p.Age = statistics.Age(st.Oldest)
			g.Members, g.Positions = st.Consumers, []groups.Position{p}
		}
		all = append(all, g)
	}
	return all
}
