package torture

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/wait"
)

const pauseMinority = "cluster_partition_handling = pause_minority\n"

var streamFaults = []fault{
	{name: "stream leader killed", queues: 1, run: func(s *scene) { s.crash(s.leader(wideStream)) }},
	{name: "stream leader frozen", queues: 1, run: func(s *scene) { s.freeze(s.leader(wideStream)) }},
	{name: "stream leader cut off", queues: 1, run: func(s *scene) {
		i := s.leader(wideStream)
		s.isolate(i, s.around(i)...)
	}},
	{name: "breaks of all links", run: func(s *scene) { s.interrupt(8, s.cut, func() []way { return allWays }) }},
	{name: "breaks of one link", run: func(s *scene) { s.interrupt(8, s.cut, s.anyLink) }},
	{name: "resets of all links", run: func(s *scene) { s.interrupt(8, s.reset, func() []way { return allWays }) }},
	{name: "resets of one link", run: func(s *scene) { s.interrupt(8, s.reset, s.anyLink) }},
	{name: "only the leader is left", queues: 1, run: func(s *scene) { s.strand(s.leader(wideStream)) }},
	{name: "only a mirror is left", queues: 1, run: func(s *scene) { s.strand(s.others(s.leader(wideStream))[0]) }},
	{name: "consume during a failover", queues: 1, run: func(s *scene) {
		i := s.leader(wideStream)
		s.kill(i)
		for _, at := range s.others(i) {
			s.catchUp(s.readAll(wideStream, at), s.readAll(narrowStream, at))
		}
		s.heal()
		s.start(i)
		s.catchUp(s.readAll(wideStream, i), s.readAll(narrowStream, i))
	}},
	{name: "streams declared without a node", queues: 1, run: (*scene).declareWithout},
	{name: "stream copy forgotten", queues: 1, run: func(s *scene) {
		i := s.leader(narrowStream)
		if i == s.leader(lonelyStream) {
			s.t.Skip("the node has the only copy of another stream")
		}
		s.forget(i)
		wait.UntilNil(s.t, "the stream has two copies again", func() error {
			list, err := s.places(s.others(i)[0])
			if !slices.ContainsFunc(list, func(p place) bool { return p.Name == narrowStream && p.copies() == 2 }) {
				return fmt.Errorf("%v, %v", list, err)
			}
			return nil
		})
		s.start(i)
	}},
	{name: "stop without a majority", queues: 1, run: func(s *scene) {
		s.declare(0, floodStream, asStream)
		for i := range s.nodes { // the leader, or a node that forwards to it
			s.ill(0, 1, 2)
			s.cut(s.around(i)...)
			closed := s.flood(i)
			began := time.Now()
			s.must(s.nodes[i].stop())
			s.expect("the node's end", nil, 0, began, 4*time.Second)
			s.expect("the blocked publisher's end", <-closed, client.ConnectionForced, began, 4*time.Second)
			s.cut()
			s.heal()
			s.start(i)
			s.recover()
		}
	}},
	{name: "pause_minority", settings: []string{pauseMinority, pauseMinority, pauseMinority}, run: (*scene).pause},
}

var allWays = []way{{0, 1}, {1, 0}, {0, 2}, {2, 0}, {1, 2}, {2, 1}}

// anyLink returns both ways between two random nodes.
func (s *scene) anyLink() []way {
	i := 2 * s.rng.IntN(3)
	return allWays[i : i+2]
}

// interrupt breaks links for a second, again and again. Some breaks come before the cluster has recovered.
func (s *scene) interrupt(times int, how func(...way), which func() []way) {
	for i := range times {
		if i%2 == 1 {
			s.hold(time.Duration(s.rng.IntN(1500)) * time.Millisecond)
		} else {
			s.progress(20)
		}
		how(which()...)
		s.hold(time.Second)
		s.heal()
		s.cut()
	}
}

// expect checks that an event with an AMQP error code, 0 for none, has come in time.
func (s *scene) expect(event string, err error, code int, began time.Time, within time.Duration) {
	s.t.Helper()
	took := time.Since(began)
	s.say("%s after %v: %v", event, took, err)
	var e *client.Error
	if errors.As(err, &e) && e != nil && e.Code == code || err == nil && code == 0 {
		if took > within {
			s.t.Errorf("%s took %v, more than %v", event, took, within)
		}
		return
	}
	s.t.Errorf("%s: %v, want code %d", event, err, code)
}

// connect returns a connection to a node, and a channel of it. The end of the node closes them.
func (s *scene) connect(at int) (*client.Connection, *client.Channel) {
	s.t.Helper()
	c, err := s.nodes[at].dial()
	s.must(err)
	ch, err := c.Channel()
	s.must(err)
	return c, ch
}

var asStream = client.Table{"x-queue-type": "stream"}

// strand kills all nodes but one, and checks the answers of that one.
func (s *scene) strand(at int) {
	c, ch := s.connect(at)
	defer c.Close()
	length := s.crowd.record.length(wideStream)
	s.progress(5) // a mirror learns of a commit a moment after the leader
	s.ill(at)
	for _, i := range s.others(at) {
		s.kill(i)
	}
	began := time.Now()
	_, err := ch.QueueDeclare("new", true, false, false, false, asStream)
	s.expect("the refusal of a new stream", err, client.ResourceError, began, 10*time.Second)
	s.crowd.record.judge(at)
	ch, err = c.Channel() // the connection is still open
	s.must(err)
	q, err := ch.QueueDeclare(wideStream, true, false, false, false, asStream)
	s.must(err)
	s.reach(s.readAll(wideStream, at), length)
	if int64(q.Messages) < length {
		s.t.Errorf("queue.declare counts %d messages, of %d", q.Messages, length)
	}
	s.hold(5 * time.Second) // longer than the publishers of other queues wait
	s.heal()
	for _, i := range s.others(at) {
		s.start(i)
	}
}

// declareWithout declares streams while a node is down. That node must get its copies, and its share of the leaders.
func (s *scene) declareWithout() {
	s.kill(0)
	for i := range 6 {
		s.declare(1, fmt.Sprint("late", i), asStream)
	}
	s.heal()
	s.start(0)
	s.recover()
	wait.UntilNil(s.t, "leaders are spread", func() error {
		var nodes []struct { // unlike the list of queues, these numbers include the system queues of MQTT
			Leads int `json:"queues_led"`
		}
		err := s.nodes[0].api("GET", "nodes?columns=queues_led", &nodes)
		var leads []int
		for _, n := range nodes {
			leads = append(leads, n.Leads)
		}
		if err == nil && (slices.Min(leads) == 0 || slices.Max(leads) > slices.Min(leads)+1) {
			err = fmt.Errorf("the nodes lead %v queues", leads)
		}
		return err
	})
}

// flood publishes to a stream until the node takes no more, and returns a channel for the end of the connection. The
// node must be cut off.
func (s *scene) flood(at int) <-chan *client.Error {
	c, ch := s.connect(at)
	closed := c.NotifyClose(make(chan *client.Error, 1))
	taken := make(chan struct{}, 1)
	go func() { // ends with the connection
		for m := (client.Publishing{Body: make([]byte, 1<<20)}); ch.Publish("", floodStream, false, false, m) == nil; {
			select {
			case taken <- struct{}{}:
			default:
			}
		}
	}()
	for {
		select {
		case <-taken:
		case <-time.After(time.Second):
			return closed
		}
	}
}

// floodStream has no readers.
const floodStream = "flood"

// pause checks that an election and short breaks disconnect nobody, and that a partition disconnects the smaller side.
func (s *scene) pause() {
	s.declare(0, floodStream, asStream)
	s.declare(0, "idle", nil)
	s.crash(0) // the leader of the consensus group
	for _, how := range []func(...way){s.cut, s.reset} {
		for _, ways := range [][]way{allWays, s.anyLink()} {
			s.recover()
			s.interrupt(1, how, func() []way { return ways })
		}
	}
	s.recover()
	for i, n := range s.nodes {
		s.ill(i)
		n.life.Add(1)
		s.cut(s.around(i)...)
		began := time.Now()
		var all sync.WaitGroup
		for name, work := range map[string]func(*client.Channel){
			"an idle client": func(*client.Channel) {},
			"a declarer":     func(ch *client.Channel) { ch.QueueDeclare("new", true, false, false, false, asStream) },
			"a consumer":     func(ch *client.Channel) { ch.Consume("idle", "", false, false, false, false, nil) },
		} {
			c, ch := s.connect(i)
			closed := c.NotifyClose(make(chan *client.Error, 1))
			all.Go(func() { // ends with the connection
				work(ch)
				s.expect("the end of "+name, <-closed, client.ConnectionForced, began, 5*time.Second)
			})
		}
		s.expect("the end of a blocked publisher", <-s.flood(i), client.ConnectionForced, began, 5*time.Second)
		all.Wait()
		if _, err := n.dial(); err == nil {
			s.t.Errorf("node %d accepts clients without a majority", i+1)
		}
		s.progress(50)
		n.life.Add(1)
		s.heal()
		s.cut()
		s.recover()
	}
}
