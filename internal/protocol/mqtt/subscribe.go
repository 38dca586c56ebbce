package mqtt

import (
	"cmp"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/mqttsession"
	"github.com/warrenmq/warren/internal/protocol/mqtt/packet"
)

// A subscription is a filter with its options.
type subscription struct {
	filter  string
	id      uint32         // Subscription Identifier; 0: none
	options packet.Options // without the retain handling
	group   uint8          // bytes of "$share/NAME/" at the start of filter; 0 if the subscription is not shared
}

// subscriptionOverhead is the approximate memory of a subscription, in bytes.
const subscriptionOverhead = 32 + topicMax/2

func (s *subscription) queue() queueIndex { return queueFor(s.options.QoS()) }

// topicFilter returns the filter without the name of its group.
func (s *subscription) topicFilter() string { return s.filter[s.group:] }

// binding returns the binding of a subscription.
func (c *conn) binding(s *subscription) exchange.Binding {
	b := exchange.Binding{Source: c.srv.opt.Exchange, Key: mqttsession.BindingKey(s.topicFilter())}
	if s.group > 0 {
		b.Destination = s.groupQueue()
		return b
	}
	b.Destination = c.queueName(s.queue())
	b.Args = mqttsession.Subscription{
		Filter: s.filter, QoS: s.options.QoS(), ID: s.id,
		NoLocal: s.options&packet.NoLocal != 0, RetainAsPublished: s.options&packet.RetainAsPublished != 0,
	}.Args()
	return b
}

// subscriptionOf returns the subscription that a binding of one of the session's queues stands for. ok is false for a
// binding that a client of AMQP has made, and that no filter can express.
func subscriptionOf(b exchange.Binding, i queueIndex) (s subscription, ok bool) {
	stored, ok := mqttsession.Parse(b.Key, b.Args, uint8(i))
	s = subscription{filter: stored.Filter, id: stored.ID, options: packet.Options(stored.QoS)}
	if stored.NoLocal {
		s.options |= packet.NoLocal
	}
	if stored.RetainAsPublished {
		s.options |= packet.RetainAsPublished
	}
	return s, ok && packet.IsFilter([]byte(s.filter))
}

// Subscriptions implements broker.Subscriber.
func (c *conn) Subscriptions() (all []exchange.Binding) {
	c.Out.Lock()
	subscriptions, shares := c.subscriptions, c.shares
	c.Out.Unlock()
	for i := range subscriptions {
		all = append(all, c.binding(&subscriptions[i]))
	}
	for _, s := range shares {
		all = append(all, c.binding(s))
	}
	return all
}

// setSubscriptions replaces both lists. Neither is changed afterwards.
func (c *conn) setSubscriptions(subscriptions []subscription, shares []*subscription) {
	c.Out.Lock()
	added := len(subscriptions) + len(shares) - len(c.subscriptions) - len(c.shares)
	c.ChargeMemoryLocked(int64(added) * subscriptionOverhead)
	c.subscriptions, c.shares = subscriptions, shares
	if c.out != nil {
		c.out.lastChoice = choice{}
	}
	c.Out.Unlock()
	c.noteNoLocal()
}

// parseSubscription returns the subscription for a filter of a SUBSCRIBE or an UNSUBSCRIBE.
func (c *conn) parseSubscription(filter []byte, o packet.Options, id uint32) (subscription, error) {
	if len(filter) > topicMax {
		return subscription{}, errLongFilter
	}
	s := subscription{filter: string(filter), id: id, options: o &^ (packet.RetainedIfNew | packet.RetainedNever)}
	if strings.HasPrefix(s.filter, sharePrefix) {
		if err := s.parseGroup(); err != nil {
			return s, err
		}
	} else if c.bridge {
		s.options |= packet.NoLocal | packet.RetainAsPublished
	}
	return s, nil
}

var (
	errLongFilter = packet.Errorf(packet.TopicFilterInvalid, "a filter has at most %d bytes", topicMax)

	errSubscriptionLimit = packet.Errorf(packet.QuotaExceeded, "the session has reached mqtt.max_subscriptions")
)

// A change is the effect of one SUBSCRIBE or UNSUBSCRIBE on the subscriptions that are not shared.
type change struct {
	c             *conn
	edit          *broker.SessionEdit
	subscriptions []subscription // as they will be
	codes         []packet.Code
	firstErr      error
	transient     error // ends the connection, because no client repeats a filter that is refused
}

func (c *conn) newChange() *change {
	c.Flush() // the client's earlier publishes do not match the new filters
	return &change{c: c, edit: c.Access().EditSession(), subscriptions: slices.Clone(c.subscriptions)}
}

// record adds the result for one filter.
func (ch *change) record(success packet.Code, err error) {
	if ch.c.Transient(err) {
		ch.transient = err
	} else if err != nil {
		success, ch.firstErr = reasonOf(err).Code, cmp.Or(ch.firstErr, err)
	}
	ch.codes = append(ch.codes, success)
}

// maySubscribe returns an error if the user may not have the subscription s, whose binding is b.
func (c *conn) maySubscribe(s *subscription, b exchange.Binding) error {
	a := c.Access()
	return cmp.Or(a.MayBind(b), c.mayUse(auth.Read, s.topicFilter()), a.MayRead(auth.Queue, b.Destination))
}

// hasRoom returns an error if the session may have no further subscription.
func (ch *change) hasRoom() error {
	if most := ch.c.srv.opt.MaxSubscriptions; most > 0 && len(ch.subscriptions)+len(ch.c.shares) >= most {
		return errSubscriptionLimit
	}
	return nil
}

// add adds a subscription, or replaces the subscription with its filter.
func (ch *change) add(s subscription) (isNew bool, err error) {
	c := ch.c
	at := slices.IndexFunc(ch.subscriptions, func(old subscription) bool { return old.filter == s.filter })
	if at < 0 {
		if err := ch.hasRoom(); err != nil {
			return false, err
		}
	}
	b := c.binding(&s)
	if err := c.maySubscribe(&s, b); err != nil {
		return false, err
	}
	if !c.consumes[s.queue()] {
		if err := ch.edit.Declare(c.declaration(s.queue()).spec()); err != nil {
			return false, err
		}
	}
	// The new binding comes first, so that no message finds neither. Spec: 3.8.4.
	if err := ch.edit.Bind(b); err != nil {
		return false, err
	}
	if at >= 0 {
		err = ch.drop(s.filter, &b)
	}
	if err == nil {
		ch.subscriptions = append(ch.subscriptions, s)
	}
	return at < 0, err
}

// remove removes the subscription with a filter, and reports whether there was one.
func (ch *change) remove(filter string) (existed bool, err error) {
	if !slices.ContainsFunc(ch.subscriptions, func(s subscription) bool { return s.filter == filter }) {
		return false, nil
	}
	err = ch.drop(filter, nil)
	if err == nil {
		ch.c.cancelReplay(filter)
	}
	return true, err
}

// drop removes the subscriptions with a filter, and their bindings other than keep, which may be nil. A failure during
// a replacement may have left two subscriptions. An import may have given a binding other arguments than conn.binding
// would. So drop looks at the stored bindings too.
func (ch *change) drop(filter string, keep *exchange.Binding) error {
	c, key := ch.c, mqttsession.BindingKey(filter)
	var bindings []exchange.Binding
	add := func(b exchange.Binding) {
		if (keep == nil || !keep.Equal(b)) && !slices.ContainsFunc(bindings, b.Equal) {
			bindings = append(bindings, b)
		}
	}
	for i := range ch.subscriptions {
		if s := &ch.subscriptions[i]; s.filter == filter {
			add(c.binding(s)) // it may be in the edit only
		}
	}
	for _, i := range bothQueues {
		q := c.findQueue(c.queueName(i))
		if q == nil {
			continue
		}
		for b := range q.Bindings() {
			if b.Key != key || b.Source != c.srv.opt.Exchange {
				continue
			}
			if s, ok := subscriptionOf(b, i); ok && s.filter == filter {
				add(b)
			}
		}
	}
	for _, b := range bindings {
		if err := ch.edit.Unbind(b); err != nil {
			return err
		}
	}
	ch.subscriptions = slices.DeleteFunc(ch.subscriptions, func(s subscription) bool { return s.filter == filter })
	return nil
}

// answer sends the SUBACK or UNSUBACK.
func (ch *change) answer(t packet.Type, id uint16) {
	c := ch.c
	var properties []byte
	if ch.firstErr != nil {
		c.warn("a filter is refused", ch.firstErr)
		if !c.terse {
			properties = c.reasonString(reasonOf(ch.firstErr).Text, len(ch.codes))
		}
	}
	c.send(packet.AppendSuback(nil, c.version, t, id, ch.codes, properties))
}

// filtersMax is the most filters in one packet. Each may cost a question to a back end, or a change of the definitions.
const filtersMax = 10_000

// parseFilters parses a SUBSCRIBE or an UNSUBSCRIBE.
func (c *conn) parseFilters(p packet.Packet, request *packet.Subscribe) error {
	if err := request.Parse(p, c.version); err != nil {
		return err
	}
	if request.Count > filtersMax {
		return packet.Errorf(packet.QuotaExceeded, "a %s has more than %d filters", p.Type(), filtersMax)
	}
	for filter, o := range request.Filters() {
		if o&packet.NoLocal != 0 && strings.HasPrefix(amqp.StringView(filter), sharePrefix) { // Spec: 3.8.3.1
			return packet.Errorf(packet.ProtocolError, "a shared subscription cannot have No Local")
		}
	}
	return nil
}

// subscribe handles a SUBSCRIBE.
func (c *conn) subscribe(p packet.Packet) error {
	var request packet.Subscribe
	if err := c.parseFilters(p, &request); err != nil {
		return err
	}
	ch, id := c.newChange(), request.Properties.Number(packet.SubscriptionID, 0)
	var wantRetained []subscription
	var joined []*subscription
	for filter, o := range request.Filters() {
		s, err := c.parseSubscription(filter, o, id)
		isNew := false
		switch {
		case err != nil:
		case s.group > 0:
			err = ch.addShare(&s)
			if err == nil {
				joined = append(joined, &s)
			}
		default:
			isNew, err = ch.add(s)
			if err == nil && o&packet.RetainedNever == 0 && (isNew || o&packet.RetainedIfNew == 0) {
				wantRetained = append(wantRetained, s)
			}
		}
		ch.record(packet.Code(s.options.QoS()), err)
		if ch.transient != nil {
			break
		}
	}
	c.keepBacklog(ch.subscriptions)
	c.setSubscriptions(ch.subscriptions, c.shares) // before a message can arrive by the new bindings
	c.beginReplay(wantRetained)
	c.srv.waiting.Add(1)
	err := cmp.Or(c.CommitEdit(ch.edit), ch.transient)
	c.srv.waiting.Add(-1)
	if err != nil {
		return err
	}
	// A group's queue is safe from deletion only with a consumer, so the client must not learn of it earlier.
	c.AnswerAhead(func() { ch.answer(packet.TypeSuback, request.ID) }, func() { err = c.startConsumers(joined) })
	if err != nil {
		return err
	}
	return c.continueReplay()
}

// keepBacklog is called before the subscriptions are replaced by next. A new filter of the queue for QoS 1 has brought
// that queue no copies of the messages that wait for QoS 0. So these must not be discarded as second copies.
func (c *conn) keepBacklog(next []subscription) {
	isNew := func(s subscription) bool { return s.queue() == qos1Queue && !slices.Contains(c.subscriptions, s) }
	if !c.consumes[qos0Queue] || !slices.ContainsFunc(next, isNew) {
		return
	}
	if q := c.findQueue(c.queueName(qos0Queue)); q != nil {
		if st, _ := q.Stats(); st.Ready > 0 {
			c.Out.Lock()
			defer c.Out.Unlock()
			c.subscriber().backlog = st.Ready
		}
	}
}

// startConsumers starts the consumers that the subscriptions lack, and those for new shared subscriptions.
func (c *conn) startConsumers(joined []*subscription) error {
	for i := range c.subscriptions {
		if err := c.consume(c.subscriptions[i].queue()); err != nil {
			return err
		}
	}
	for _, s := range joined {
		if err := c.join(s); err != nil {
			return err
		}
	}
	return nil
}

// unsubscribe handles an UNSUBSCRIBE. The messages that are in the queues already are still delivered.
func (c *conn) unsubscribe(p packet.Packet) error {
	var request packet.Subscribe
	if err := c.parseFilters(p, &request); err != nil {
		return err
	}
	ch := c.newChange()
	for filter := range request.Filters() {
		s, err := c.parseSubscription(filter, 0, 0)
		existed := false
		switch {
		case err != nil:
		case s.group > 0:
			existed, err = c.leave(s.filter)
		default:
			existed, err = ch.remove(s.filter)
		}
		code := packet.NoSubscriptionExisted
		if existed {
			code = packet.Success
		}
		ch.record(code, err)
		if ch.transient != nil {
			break
		}
	}
	if err := cmp.Or(c.CommitEdit(ch.edit), ch.transient); err != nil {
		return err
	}
	c.setSubscriptions(ch.subscriptions, c.shares)
	ch.answer(packet.TypeUnsuback, request.ID)
	return nil
}
