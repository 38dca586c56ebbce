// Package migrate moves definitions and messages from RabbitMQ to Warren, and can move messages back. It also copies
// from Kafka: see kafka.go. mqctl calls this package.
//
// A migration is a client of both brokers, over their management APIs and over AMQP. Messages are moved queue by queue.
// A message is acknowledged at the source only after the destination has confirmed it, so nothing is lost if this
// program is interrupted or killed. Messages in transit are then still at the head of their queue, where the next run
// continues. Streams keep their messages, so they are copied (see stream.go). Warren stores the state between runs as
// global parameters: the direction in which messages were moved last (see restoreOrder), and the offsets up to which
// streams are copied.
//
// A source may drop a message that is requeued too often. So a migration takes only the messages that fit into the
// destination (see room.go). It holds on to messages that the destination refuses nevertheless, and does not retry a
// queue after a failure.
//
// From RabbitMQ 4, each message is moved over the protocol that loses nothing of that message (see native.go).
//
// Shovels could move the messages too, but they change the routing key, and do not detect when a queue is empty.
package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

// A Migration describes what to move between two brokers.
type Migration struct {
	Old, New *Broker // RabbitMQ and Warren

	VHost  string         // the only vhost to migrate; "": all
	Queues *regexp.Regexp // names of the queues whose messages are moved; nil: all
	Links  bool           // also create shovels and federation upstreams, which start at once
	Follow bool           // keep moving new messages until the context ends, and then compare the counts
	// Only091 reads a RabbitMQ 4 only over AMQP 0-9-1. That is faster, but strips the messages of other protocols.
	Only091 bool

	// The calls of these functions do not overlap.
	Say      func(format string, args ...any)      // called with each line of output
	Progress func(what string, done, total uint64) // called frequently with the progress of a queue

	reads10 bool // Old is read over AMQP 1.0 too; set by sayLosses and Back
}

type object = map[string]any

// ErrIncomplete is returned if some messages are still at the source, or missing at the destination. Say was called
// with the reasons.
var ErrIncomplete = errors.New("not all messages have arrived; the lines above say which and why. " +
	"Run this again when that has changed")

const passes = 3 // over all queues, before giving up on queues that keep receiving messages

// SameBroker reports whether Old and New are the same broker. Each broker has an ID, which is the same on all nodes of
// its cluster.
func (m *Migration) SameBroker(ctx context.Context) bool {
	var ids [2]struct{ Value string }
	for i, b := range []*Broker{m.Old, m.New} {
		if b.API.Get(ctx, client.Path("global-parameters", "internal_cluster_id"), &ids[i]) != nil {
			return false // some versions have no ID, and other errors will show up later
		}
	}
	return ids[0].Value != "" && ids[0] == ids[1]
}

// DryRun reports what From would do, without changing anything.
func (m *Migration) DryRun(ctx context.Context) error {
	if err := m.define(ctx, true); err != nil {
		return err
	}
	all, err := m.queues(ctx, m.Old)
	if err != nil {
		return err
	}
	var sessions sessionCount
	for _, q := range all {
		switch {
		case sessions.add(&q):
		case q.Exclusive:
			m.Say("%s: belongs to its connection, and stays with its %d messages", q, q.Messages)
		case q.stream():
			m.Say("%s: a stream with %d messages, which are copied and get new offsets", q, q.Messages)
		case q.Messages > 0 || q.Consumers > 0:
			text := fmt.Sprintf("%s: %d messages to move", q, q.Ready)
			if q.Unacked > 0 {
				text += fmt.Sprintf(", %d more that clients have not acknowledged", q.Unacked)
			}
			if q.Consumers > 0 {
				text += fmt.Sprintf("; %d consumers", q.Consumers)
			}
			m.Say("%s", text)
		}
	}
	sessions.say(m)
	return m.sayLosses(ctx)
}

// Define creates missing definitions, without moving messages.
func (m *Migration) Define(ctx context.Context) error { return m.define(ctx, false) }

// From creates missing definitions and moves messages.
func (m *Migration) From(ctx context.Context) error {
	if err := m.Define(ctx); err != nil {
		return err
	}
	if err := m.sayLosses(ctx); err != nil {
		return err
	}
	return m.messages(ctx, "from", m.Old, m.New)
}

// Back moves messages back to RabbitMQ. It does not change definitions.
func (m *Migration) Back(ctx context.Context) error {
	version, err := m.Old.majorVersion(ctx)
	if err != nil {
		return err
	}
	m.reads10 = version >= 4 && !m.Only091 // for restoreOrder
	return m.messages(ctx, "back", m.New, m.Old)
}

// messages moves all ready messages from one broker to the other.
func (m *Migration) messages(ctx context.Context, way string, from, to *Broker) error {
	m = m.serialized()
	if err := m.checkExclusive(ctx); err != nil {
		return err
	}
	for _, b := range []*Broker{from, to} {
		defer b.logout()
		if err := b.login(ctx); err != nil {
			return fmt.Errorf("%s: %w", b.Name, err)
		}
	}
	if err := m.restoreOrder(ctx, way, from, to); err != nil {
		return err
	}
	t := m.newTransfer(from, to)
	defer t.close()
	if m.Follow {
		return t.follow(ctx)
	}
	for range passes {
		moved, err := t.all(ctx, nil)
		if err != nil {
			return err
		}
		if moved == 0 {
			break
		}
	}
	for at := range t.latest {
		if t.reported[at] == "" {
			t.fault(at, "messages keep coming: clients still publish at "+from.Name)
		}
	}
	return t.conclude(ctx)
}

// follow makes passes until ctx ends.
func (t *transfer) follow(ctx context.Context) error {
	for ctx.Err() == nil {
		if _, err := t.all(ctx, nil); err != nil && ctx.Err() == nil {
			return err
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
		}
	}
	return t.interrupted(ctx)
}

// serialized returns a copy of m whose Say and Progress any goroutine may call.
func (m *Migration) serialized() *Migration {
	var mu sync.Mutex // held during a call
	c := *m
	c.Say = func(format string, args ...any) {
		mu.Lock()
		defer mu.Unlock()
		m.Say(format, args...)
	}
	c.Progress = func(what string, done, total uint64) {
		mu.Lock()
		defer mu.Unlock()
		m.Progress(what, done, total)
	}
	return &c
}

// checkExclusive returns an error if another migration is running.
func (m *Migration) checkExclusive(ctx context.Context) error {
	var all []struct{ User, Name string }
	if err := m.New.API.Get(ctx, "/connections?columns=user,name", &all); err != nil {
		return err
	}
	for _, c := range all {
		if c.User == tempUser {
			return fmt.Errorf("another migration is under way, by the connection %s", c.Name)
		}
	}
	return nil
}

// directions is the global parameter with the direction of the last migration. Its keys are the name of RabbitMQ's
// cluster, the vhost, and the queue if single queues were selected. The queue "" stands for all other queues.
const directions = "migration"

// restoreOrder preserves the order of messages in queues that were last moved in the opposite direction. If such a
// queue has messages at both ends, the older messages are at the broker that is now the source. So the newer messages
// are first moved from the destination to the end of the source queue.
func (m *Migration) restoreOrder(ctx context.Context, way string, from, to *Broker) error {
	last, ways, err := m.loadState(ctx, directions)
	if err != nil {
		return err
	}
	all, err := m.queues(ctx, from)
	if err != nil {
		return err
	}
	other := make(map[queueID]bool)
	for _, q := range all {
		in, _ := ways[q.VHost].(object)
		if before := cmp.Or(in[q.Name], in[""]); before != nil && before != way {
			other[q.queueID] = true
		}
	}
	if len(other) > 0 {
		t := m.newTransfer(to, from)
		t.restoringOrder = true
		_, err = t.all(ctx, other)
		t.close()
		if err != nil {
			return err
		}
		if len(t.reported) > 0 || t.missing > 0 {
			return ErrIncomplete
		}
	}
	for _, q := range all {
		if m.Queues == nil {
			ways[q.VHost] = object{"": way}
		} else {
			within(ways, q.VHost)[q.Name] = way
		}
	}
	parameter := object{"name": directions, "value": last}
	return m.New.API.Put(ctx, client.Path("global-parameters", directions), parameter)
}

// loadState returns the value of a global parameter at Warren, and the parameter's member for the RabbitMQ cluster.
func (m *Migration) loadState(ctx context.Context, name string) (all, own object, err error) {
	var old struct {
		Name string `json:"cluster_name"`
	}
	if err := m.Old.API.Get(ctx, "/overview?columns=cluster_name", &old); err != nil {
		return nil, nil, err
	}
	var stored struct{ Value object }
	err = m.New.API.Get(ctx, client.Path("global-parameters", name), &stored)
	if err != nil && client.Refused(err) != http.StatusNotFound {
		return nil, nil, err
	}
	if stored.Value == nil {
		stored.Value = object{}
	}
	return stored.Value, within(stored.Value, old.Name), nil
}

// within returns the member of o with the given name, an object, and creates it if necessary.
func within(o object, name string) object {
	in, ok := o[name].(object)
	if !ok {
		in = object{}
		o[name] = in
	}
	return in
}

// A queueID identifies a queue in a broker.
type queueID struct{ VHost, Name string }

func (p queueID) String() string { return fmt.Sprintf("queue '%s' in vhost '%s'", p.Name, p.VHost) }

// A queue is a queue as described by the management API. The numbers may be some seconds old.
type queue struct {
	queueID
	Type       string
	Exclusive  bool
	AutoDelete bool `json:"auto_delete"`
	Messages   int64
	Ready      int64 `json:"messages_ready"`
	Unacked    int64 `json:"messages_unacknowledged"`
	Letters    int64 `json:"messages_dlx"` // dead letters that wait; Warren does not count them in Messages
	Consumers  int64
	ReadyBytes int64 `json:"message_bytes_ready"`
	Arguments  any   // an object, which RabbitMQ may write as an empty list
	Policy     any   `json:"effective_policy_definition"` // the same

	Subscription *struct{ Stream string } // nil for other queues
}

func (q *queue) stream() bool { return q.Type == "stream" }
func (q *queue) quorum() bool { return q.Type == "quorum" }

// queues returns the queues to move, sorted.
func (m *Migration) queues(ctx context.Context, b *Broker) ([]queue, error) {
	at := "/queues"
	if m.VHost != "" {
		at += client.Path(m.VHost)
	}
	var all []queue
	const columns = "vhost,name,type,exclusive,auto_delete,subscription," +
		"messages,messages_unacknowledged,messages_dlx,consumers," + limitColumns
	err := b.API.Get(ctx, at+"?columns="+columns, &all)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", b.Name, err)
	}
	all = slices.DeleteFunc(all, func(q queue) bool {
		return q.Name == lockQueue || isWillQueue(q.Name, q.Arguments) ||
			m.Queues != nil && !m.Queues.MatchString(q.Name)
	})
	slices.SortFunc(all, func(a, b queue) int {
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name))
	})
	return all, nil
}
