package kafka

import (
	"cmp"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
	"github.com/warrenmq/warren/queue"
)

// A shareSession is a member of a share group at this node. It is a channel that consumes from the group's
// subscriptions, so a lock is an unacknowledged delivery with a time limit. A connection has at most one session, which
// ends with it. Source: KIP-932, "Share sessions".
type shareSession struct {
	protocol.Channel
	c             *conn
	group, member string
	lockTime      time.Duration

	// owned by the reader
	epoch      int32 // of the next request
	partitions map[partitionID]*sharePartition
	consumers  map[topic.ID]*shareConsumer
	locks      int   // of all partitions
	charged    int64 // bytes of memory
	sweeper    *time.Timer

	// guarded by Out
	wanted struct{ records, bytes int } // by the ShareFetch that waits; zero if none does
}

type partitionID struct {
	topic topic.ID
	index int32
}

// A shareConsumer is a session's consumer of one subscription.
type shareConsumer struct {
	subscription *broker.Queue
	consumer     *protocol.Consumer

	// The reader changes these fields with Out locked.
	credit     protocol.Credit
	partitions map[*queue.Queue]*sharePartition // by the Parts of the subscription

	cancelled bool // guarded by Out
}

// A sharePartition is a partition that a session fetches, or in which it still has locks.
type sharePartition struct {
	partitionID

	// owned by the reader
	fetched      bool                 // the client has not asked to forget it
	stream, part *broker.Queue        // part is nil until the consumer has the partition
	err          error                // keeps the partition from being fetched
	locks        map[int64]recordLock // by offset

	arrived []acquired // delivered, but not sent to the client yet; guarded by Out
}

// An acquired is a record that a subscription has given to a session.
type acquired struct {
	offset uint64
	tag    uint64 // of the delivery
	size   int32  // of its value, in bytes
	count  int16  // of deliveries, including this one
}

type recordLock struct {
	tag   uint64
	until time.Time
}

// Limits of a session.
const (
	locksMax           = 10_000
	sharePartitionsMax = itemsMax
)

// Approximate bytes of memory.
const (
	sharePartitionMemory = 256
	lockMemory           = 128
)

// openShareSession replaces the connection's session. The error is a refusal.
func (c *conn) openShareSession(group, member string) error {
	c.endShareSession()
	settings, err := c.groupSettings(group)
	if codeOf(err, 0) == requestTimedOut { // Java's client takes any unexpected code for fatal
		return refuse(shareSessionLimit, "%v", err)
	} else if err != nil {
		return err
	}
	s := &shareSession{c: c, group: group, member: member, lockTime: lockTime(settings), epoch: 1}
	if err := c.OpenChannel(&s.Channel, 1, s); err != nil {
		return refuse(shareSessionLimit, "%s", *messageOf(err))
	}
	s.sweeper = time.AfterFunc(s.lockTime, func() { c.Interrupt(s.sweep) })
	c.share = s
	return nil
}

// endShareSession ends the connection's session, if it has one. As in Kafka, the deliveries of its locks count.
func (c *conn) endShareSession() {
	s := c.share
	if s == nil {
		return
	}
	c.share = nil
	s.sweeper.Stop()
	s.setCredit(0, 0)
	s.releaseArrived()
	s.Remove()
	c.ChargeMemory(-s.charged)
}

// updateCharge charges the user for the present partitions and locks.
func (s *shareSession) updateCharge() {
	bytes := int64(len(s.group) + len(s.member) + len(s.partitions)*sharePartitionMemory + s.locks*lockMemory)
	s.c.ChargeMemory(bytes - s.charged)
	s.charged = bytes
}

// connect makes the consumers fit the partitions, and sets the errors of these. It reports whether an error is new.
func (s *shareSession) connect() (failed bool) {
	c, errs := s.c, map[topic.ID]error{}
	for id, sc := range s.consumers {
		c.Out.Lock()
		cancelled := sc.cancelled
		c.Out.Unlock()
		if cancelled || !c.Access().VHost.Has(sc.subscription) {
			s.closeConsumer(id)
		}
	}
	before := map[*sharePartition]bool{}
	for _, p := range s.partitions {
		if p.err != nil {
			before[p] = true
		}
		p.err = nil
		if p.fetched {
			p.err = s.connectPartition(p, errs)
		}
	}
	for id, sc := range s.consumers {
		errs[id] = sc.consumer.UpdatePartitions()
	}
	used := map[topic.ID]bool{}
	for id, p := range s.partitions {
		if p.fetched && p.err == nil {
			p.err = errs[p.topic]
		}
		if p.err != nil && !before[p] {
			failed = true
			c.Warn("share group cannot fetch", *messageOf(p.err), "group", s.group)
		}
		if !p.isActive() {
			s.release(p)
		}
		if !p.fetched && len(p.locks) == 0 {
			delete(s.partitions, id)
		} else {
			used[p.topic] = true
		}
	}
	for id := range s.consumers {
		if !used[id] {
			s.closeConsumer(id)
		}
	}
	return failed
}

// isActive reports whether the session takes records of p.
func (p *sharePartition) isActive() bool {
	return p != nil && p.fetched && p.err == nil && p.part != nil
}

// connectPartition checks the permission for p, and finds its consumer. errs has the topics that have failed already.
// The subscription gets a new partition a moment after the topic, and until then p just has no records.
func (s *shareSession) connectPartition(p *sharePartition, errs map[topic.ID]error) error {
	c := s.c
	t, stream, err := c.partition(topicRef{id: p.topic}, p.index, broker.Access.MayRead)
	if err != nil || p.part != nil && p.stream == stream {
		return err
	}
	if p.part != nil { // the number stands for another stream now
		s.closeConsumer(p.topic)
	}
	if s.consumers[p.topic] == nil && errs[p.topic] == nil {
		errs[p.topic] = s.openConsumer(t.Topic)
	}
	if sc := s.consumers[p.topic]; sc != nil {
		p.stream, p.part = stream, partFor(sc.subscription, stream)
		if p.part != nil {
			c.Out.Lock()
			container.Put(&sc.partitions, p.part.Queue, p)
			c.Out.Unlock()
		}
	}
	return errs[p.topic]
}

// openConsumer starts the consumer for a topic, which has no partitions and no credit yet. The error is for the client.
func (s *shareSession) openConsumer(t *topic.Topic) (err error) {
	sc := new(shareConsumer)
	sc.subscription, err = s.c.subscription(s.group, t.Name)
	if err != nil {
		return err
	}
	err = s.Deliveries.Consume(groups.SubscriptionName(s.group, t.Name), protocol.ConsumeOptions{
		Tag: s.member[:min(len(s.member), 64)] + ":" + t.Name, Credit: &sc.credit, Data: sc,
		Args:       amqp.Table{{Name: "x-consumer-timeout", Value: int32(0)}}, // the locks have their own
		Partitions: func(part *broker.Queue) bool { return sc.partitions[part.Queue].isActive() },
	}, func(started *protocol.Consumer) { sc.consumer = started })
	if err != nil {
		s.Deliveries.EndCredited(&sc.credit, protocol.Release)
		return err
	}
	container.Put(&s.consumers, t.ID, sc)
	return nil
}

// closeConsumer ends the consumer for a topic, and its locks.
func (s *shareSession) closeConsumer(id topic.ID) {
	sc := s.consumers[id]
	delete(s.consumers, id)
	s.Deliveries.EndCredited(&sc.credit, protocol.Release)
	for _, p := range s.partitions { // sc has only one number of a stream that is bound twice
		if p.topic == id {
			s.locks -= len(p.locks)
			p.part, p.locks = nil, nil
			s.release(p)
		}
	}
}

// setCredit lets the subscriptions deliver about so many records and bytes.
func (s *shareSession) setCredit(records, bytes int) {
	c := s.c
	c.Out.Lock()
	for _, p := range s.partitions {
		records -= len(p.arrived)
	}
	s.wanted.records, s.wanted.bytes = max(records, 0), bytes
	for _, sc := range s.consumers {
		credit := 0
		for _, p := range sc.partitions {
			if p.isActive() {
				credit = s.wanted.records
				break
			}
		}
		sc.credit.Set(int64(credit))
	}
	s.Deliveries.WindowOpened()
	c.Out.Unlock()
	c.Flush()
}

// Window implements protocol.Windowed. It keeps several subscriptions from using all their credit. Between two fetches
// there is no credit, and the window lets those records in that are on their way from another node.
func (s *shareSession) Window() int64 {
	if s.wanted.bytes == 0 {
		return 1
	}
	return int64(max(s.wanted.records, 0))
}

// AppendDeliveries implements protocol.ChannelHandler. The client gets the records from the stream, as they are stored.
func (s *shareSession) AppendDeliveries(c *protocol.Consumer, tag uint64, batch []queue.Delivery) {
	sc, bytes := c.Data.(*shareConsumer), 0
	p := sc.partitions[batch[0].Queue]
	p.arrived = slices.Grow(p.arrived, len(batch))
	for i := range batch {
		m := batch[i].Message
		offset, _ := amqp.Headers(m.Header).Count(queue.OffsetHeader) // a subscription always adds it
		p.arrived = append(p.arrived, acquired{
			uint64(offset), tag + uint64(i), int32(m.Size), int16(min(batch[i].Failures, 1<<15-2) + 1),
		})
		bytes += m.Size
	}
	if s.wanted.bytes > 0 {
		s.wanted.records -= len(batch)
		if s.wanted.bytes <= bytes {
			s.wanted.records = 0
		}
		s.wanted.bytes = max(s.wanted.bytes-bytes, 1)
		s.c.wake()
	}
}

// AppendCancel implements protocol.ChannelHandler. The next fetch subscribes anew, or gets the reason.
func (*shareSession) AppendCancel(c *protocol.Consumer) { c.Data.(*shareConsumer).cancelled = true }

// AppendConfirms implements protocol.ChannelHandler. A session publishes nothing.
func (*shareSession) AppendConfirms(_, _ uint64, _ protocol.Outcome) {}

// AppendReturn implements protocol.ChannelHandler.
func (*shareSession) AppendReturn(*amqp.Message, amqp.Code, string) {}

// Fail implements protocol.ChannelHandler.
func (s *shareSession) Fail(e *amqp.Error) { s.c.fail(e) }

// takeArrived removes the records that have arrived for p, and returns them by offset.
func (s *shareSession) takeArrived(p *sharePartition) (list []acquired) {
	s.c.Out.Lock()
	list, p.arrived = p.arrived, nil
	s.c.Out.Unlock()
	slices.SortFunc(list,
		func(a, b acquired) int { return cmp.Or(cmp.Compare(a.offset, b.offset), cmp.Compare(a.tag, b.tag)) })
	return list
}

// settle settles the deliveries of some records.
func (s *shareSession) settle(list []acquired, v protocol.Verdict) {
	s.c.Out.Lock()
	defer s.c.Out.Unlock()
	for _, r := range list {
		s.Deliveries.SettleLocked(r.tag, v)
	}
}

// release gives back the records of p that the client has not seen.
func (s *shareSession) release(p *sharePartition) { s.settle(s.takeArrived(p), protocol.Release) }

func (s *shareSession) releaseArrived() {
	for _, p := range s.partitions {
		s.release(p)
	}
}

// lock starts the locks of records that the client gets now. A record comes again if its subscription has another
// leader, for which the earlier delivery means nothing.
func (s *shareSession) lock(p *sharePartition, list []acquired) {
	until := time.Now().Add(s.lockTime)
	s.c.Out.Lock()
	defer s.c.Out.Unlock()
	for _, r := range list {
		s.unlock(p, int64(r.offset), protocol.Release)
		container.Put(&p.locks, int64(r.offset), recordLock{r.tag, until})
	}
	s.locks += len(list)
}

// unlock settles the delivery of a record, if it has a lock. Out is locked.
func (s *shareSession) unlock(p *sharePartition, offset int64, v protocol.Verdict) {
	if l, ok := p.locks[offset]; ok {
		delete(p.locks, offset)
		s.locks--
		s.Deliveries.SettleLocked(l.tag, v)
	}
}

// sweep ends the locks whose time is over. It also gives back the records for which no fetch has come.
func (s *shareSession) sweep() {
	const granularity = 100 * time.Millisecond
	c, now := s.c, time.Now()
	if c.share != s {
		return
	}
	next := now.Add(s.lockTime)
	c.Out.Lock()
	fetches := s.wanted.bytes > 0
	for _, p := range s.partitions {
		for offset, l := range p.locks {
			if !l.until.After(now) {
				s.unlock(p, offset, protocol.RejectRequeue)
			} else if l.until.Before(next) {
				next = l.until
			}
		}
		if len(p.locks) == 0 { // a map keeps the memory for its most entries
			p.locks = nil
		}
	}
	c.Out.Unlock()
	if !fetches {
		s.releaseArrived()
	}
	c.Flush()
	s.updateCharge()
	s.sweeper.Reset(max(next.Sub(now), granularity))
}
