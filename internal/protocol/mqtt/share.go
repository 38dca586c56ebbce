package mqtt

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/definitions/mqttsession"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/mqtt/packet"
	"github.com/warrenmq/warren/internal/protocol/mqtt/state"
)

// A shared subscription is one queue for all members of its group. While the members' sessions end with their
// connections, the queue is auto-delete. A persistent session has an entry in the MQTT store for each of its groups,
// whose name is the whole filter. The queue is then deleted with the last such entry. In case that fails, the queue
// expires as late as the longest session would.

// sharePrefix begins the filter of a shared subscription. Spec: 4.8.2.
const sharePrefix = mqttsession.SharePrefix

// parseGroup completes a shared subscription.
func (s *subscription) parseGroup() error {
	name, filter, _ := strings.Cut(s.filter[len(sharePrefix):], "/")
	switch {
	case filter == "" || name == "" || strings.ContainsAny(name, "+#"):
		return packet.Errorf(packet.TopicFilterInvalid, "a shared subscription has the form $share/NAME/FILTER")
	case len(s.groupQueue()) > amqp.ShortMax:
		return packet.Errorf(packet.TopicFilterInvalid, "the filter of a shared subscription has at most %d bytes",
			amqp.ShortMax-len(broker.SessionQueuePrefix))
	}
	s.group = uint8(len(sharePrefix) + len(name) + 1)
	// What a lost member has not acknowledged goes to another member. QoS 2 would forbid that.
	s.options = s.options.WithQoS(min(s.options.QoS(), 1))
	return nil
}

func (s *subscription) groupQueue() string { return broker.SessionQueuePrefix + s.filter }

// entry returns the value of a shared subscription's entry. The encoding is stored.
func (s *subscription) entry() []byte {
	return binary.BigEndian.AppendUint32([]byte{byte(s.options)}, s.id)
}

// sharesOf returns the shared subscriptions among the entries of a session.
func sharesOf(entries []state.SessionEntry) (shares []*subscription) {
	for _, e := range entries {
		if !strings.HasPrefix(e.Name, sharePrefix) || len(e.Value) < 5 {
			continue
		}
		s := &subscription{e.Name, binary.BigEndian.Uint32(e.Value[1:]), packet.Options(e.Value[0]), 0}
		if s.parseGroup() == nil {
			shares = append(shares, s)
		}
	}
	return shares
}

// withoutShare returns a new list of the shared subscriptions, and the removed subscription or nil.
func (c *conn) withoutShare(filter string) (rest []*subscription, removed *subscription) {
	rest = slices.Clone(c.shares)
	if at := slices.IndexFunc(rest, func(s *subscription) bool { return s.filter == filter }); at >= 0 {
		return slices.Delete(rest, at, at+1), c.shares[at]
	}
	return rest, nil
}

// addShare makes the session a member of a group, or replaces its options there. Deliveries begin with join.
func (ch *change) addShare(s *subscription) error {
	c := ch.c
	rest, old := c.withoutShare(s.filter)
	if old == nil {
		if err := ch.hasRoom(); err != nil {
			return err
		}
	}
	if err := c.declareGroup(s); err != nil {
		return err
	}
	if c.persistent != nil {
		err := c.writeStore(func(w state.Writer) error {
			return w.PutEntry(c.persistent, s.filter, s.entry())
		})
		if err != nil {
			return err
		}
	}
	c.setSubscriptions(c.subscriptions, append(rest, s))
	return nil
}

// declareGroup makes sure that the queue of a group exists, is bound, and lasts as long as the session.
func (c *conn) declareGroup(s *subscription) error {
	a, b := c.Access(), c.binding(s)
	if err := c.maySubscribe(s, b); err != nil {
		return err
	}
	want := queueSpec{Name: b.Destination, Kind: autoDeleteKind}
	if c.persistent != nil {
		want = c.persistentQueue(b.Destination)
	}
	if q := c.findQueue(b.Destination); q != nil {
		has := specOf(q)
		longer := want.Expires > 0 && (has.Expires == 0 || has.Expires > want.Expires)
		if has.Kind == persistentKind && longer {
			want = has
		}
	}
	edit := a.EditSession()
	err := edit.Declare(want.spec())
	if err == nil {
		err = edit.Bind(b)
	}
	return cmp.Or(c.CommitEdit(edit), err)
}

// join starts the consumer for a shared subscription, in place of an earlier consumer.
func (c *conn) join(s *subscription) (err error) {
	d := &c.channel.Deliveries
	d.SetSharedPrefetch(int(c.window))
	var tag string
	o := protocol.ConsumeOptions{NoAck: s.options.QoS() == 0, Data: s}
	for range 3 { // the queue may go with the group's last other member
		err = c.declareGroup(s)
		if err == nil {
			err = d.Consume(s.groupQueue(), o, func(started *protocol.Consumer) { tag = started.Tag() })
		}
		if e, ok := errors.AsType[*amqp.Error](err); !ok || e.Code != amqp.NotFound {
			break
		}
	}
	if err != nil {
		return err
	}
	d.Cancel(c.shareTags[s.filter]) // only now, because an auto-delete queue must keep a consumer
	container.Put(&c.shareTags, s.filter, tag)
	return nil
}

// leave ends a shared subscription, and reports whether there was one.
func (c *conn) leave(filter string) (existed bool, err error) {
	rest, s := c.withoutShare(filter)
	if s == nil {
		return false, nil
	}
	if c.persistent != nil {
		err := c.writeStore(func(w state.Writer) error {
			return w.DeleteEntry(c.persistent, filter)
		})
		if err != nil {
			return true, err
		}
	}
	c.setSubscriptions(c.subscriptions, rest)
	c.channel.Deliveries.Cancel(c.shareTags[filter])
	delete(c.shareTags, filter)
	c.deleteIfAbandoned(s)
	return true, nil
}

// deleteIfAbandoned deletes the queue of a group that has lost its last member. If that fails, the queue expires or
// is deleted automatically.
func (c *conn) deleteIfAbandoned(s *subscription) {
	q := c.findQueue(s.groupQueue())
	if q == nil {
		return
	}
	if member, err := state.AnySessionHas(c.Access().VHost, s.filter); err == nil && !member {
		c.DeleteQueue(q.Name(), true, false)
	}
}
