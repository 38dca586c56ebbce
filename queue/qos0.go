package queue

// Limits of the waiting messages in a queue of the type MQTTQoS0, in bytes of memory. Messages wait only while their
// consumer's outbox is full.
const (
	qos0Burst    = 8 << 20  // up to here any number of messages may wait, so a burst of small messages loses nothing
	qos0Max      = 64 << 20 // however few the messages are
	qos0Pressure = 64 << 10 // while the vhost uses half of its share of the budget for messages
)

// qos0 is the Engine of the type MQTTQoS0. It is a classic queue without a log, which drops its oldest messages when
// its consumer falls behind. MQTT allows that for QoS 0, and a publisher must not wait for the slowest device.
type qos0 struct{ classic }

func newQoS0(h Host) Engine { return qos0{classic(h)} }

func (e qos0) EndBatch(now int64, out *Effects) {
	if s := &e.q.state; s.hot() > qos0Pressure || s.disk.pressure.exhausted {
		s.finish(now, e.q, out) // the consumer gets its share first
		e.dropOldest(out)
	}
	e.classic.EndBatch(now, out)
}

// dropOldest drops messages until the queue is within its limits. The newest message stays, whatever its size,
// while the vhost has room. The queue cannot move a message to the disk, and a vhost may have thousands of such queues.
func (e qos0) dropOldest(out *Effects) {
	s, account := &e.q.state, e.q.owner.Options().Account
	kept, limit := account.qos0Kept(), ""
	for p := &s.disk.pressure; s.ready.n > 1 || s.ready.n > 0 && p.exhausted; {
		if p.exhausted || p.spills && s.hot() > qos0Pressure {
			limit = "the vhost's (warren.budget.messages)"
		} else if kept > 0 && (s.hot() > qos0Max || s.hot() > qos0Burst && s.ready.n > kept) {
			limit = "the queue's (mqtt.mailbox_soft_limit)"
		} else {
			break
		}
		var it item
		s.ready.pop(&it)
		s.drop(it, MaxLen, out)
	}
	if limit != "" && account != nil {
		account.report(s.cfg, Shortage{Effect: "messages of QoS 0 for a slow MQTT client are dropped", Limit: limit})
	}
}

// publishQoS0 is Proxy.publish for the type MQTTQoS0. The publisher does not wait for the subscriber's node either: the
// message is confirmed at once, and dropped if that node does not keep up.
func (px *Proxy) publishQoS0(ev *Event, out *Effects) {
	out.answer(ev)
	if !px.down && (px.sent.Bytes() < px.q.inboxMax || px.continuesRun(ev)) {
		px.forward(ev, nil)
	} else if account := px.q.owner.Options().Account; account != nil {
		account.report(px.q.state.cfg, Shortage{Effect: "messages of QoS 0 for an MQTT client are dropped: " +
			"its node does not answer in time"})
	}
}

// DefaultMailboxSoftLimit is the default of NodeBudget.SetMailboxSoftLimit, in messages.
const DefaultMailboxSoftLimit = 200

// SetMailboxSoftLimit sets how many messages may wait in a queue of the type MQTTQoS0 even if they need more than
// 8 MiB, up to 64 MiB. With 0 only the budget for messages limits such a queue.
func (b *NodeBudget) SetMailboxSoftLimit(messages int) { b.mailboxSoftLimit.Store(int64(messages)) }

func (a *Account) qos0Kept() int {
	if a == nil {
		return DefaultMailboxSoftLimit
	}
	return int(a.node.mailboxSoftLimit.Load())
}
