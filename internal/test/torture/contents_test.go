package torture

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	client "github.com/rabbitmq/amqp091-go"
)

// A cell publishes its messages in batches, each of which ends up in another kind of file.
const (
	extentBatch = iota
	earlyBatch  // before the early snapshot
	sealedBatch
	lateBatch // before the late snapshot
	activeBatch
	finalBatch // after the damage, or while the node is stopped

	batchSize = 4 // messages for each queue
)

// queueKinds are the beginnings of the names of queues. A cell has one queue of each kind for each node.
var queueKinds = map[string]client.Table{
	"quorum": {"x-queue-type": "quorum"},
	"stream": {"x-queue-type": "stream"},
	"all":    nil, // mirrored by a policy
	"two":    nil,
	"ids":    {"x-queue-type": "quorum", "x-message-deduplication": true, "x-deduplication-window-size": 1000},
}

// These quorum queues get their messages indirectly, or begin late.
const (
	dueQueue       = "due"       // from the exchanges "delay0" to "delay2"
	committedQueue = "committed" // from transactions that are committed at once
	undecidedQueue = "undecided" // from transactions that the damaged node commits when it is alone
	youngQueue     = "young"     // declared after the snapshots

	shortDelay = 5_000 // milliseconds; usually ends after the damage
	longDelay  = 3_600_000
)

// contents is what the cluster has confirmed.
type contents struct {
	bodies    map[string][]string // by queue, in order
	waiting   int                 // messages with longDelay in each delayed exchange
	undecided []string            // ids of transactions, which are also the bodies of their messages
}

func batchMark(batch int) string { return fmt.Sprintf("<batch %d>", batch) }

// declare declares the queues and exchanges. The damaged node has a copy of the queues "two0" and "two1".
func (c *cell) declare() {
	for name, mode := range map[string]string{"all": `"all"`, "two": `"exactly", "ha-params": 2`} {
		policy := fmt.Sprintf(`{"pattern": "^%s", "definition": {"ha-mode": %s, "ha-sync-mode": "automatic"}}`,
			name, mode)
		c.until("a policy is set", func() error { return c.nodes[0].send("PUT", "policies/%2F/"+name, policy, nil) })
	}
	c.bodies = map[string][]string{dueQueue: nil, committedQueue: nil, undecidedQueue: nil}
	for k := range c.nodes {
		for kind, args := range queueKinds {
			at := (c.victim + k) % len(c.nodes)
			if kind == "two" && k == 1 {
				at = c.victim
			}
			c.declareQueue(at, fmt.Sprint(kind, k), args)
		}
		c.declareQueue(k, []string{dueQueue, committedQueue, undecidedQueue}[k], queueKinds["quorum"])
	}
	for k := range c.nodes {
		c.session(k, "a delayed exchange is declared", func(ch *client.Channel) error {
			name, args := fmt.Sprint("delay", k), client.Table{"x-delayed-type": "fanout"}
			return errors.Join(ch.ExchangeDeclare(name, "x-delayed-message", true, false, false, false, args),
				ch.QueueBind(dueQueue, "", name, false, nil))
		})
	}
}

func (c *cell) declareQueue(at int, name string, args client.Table) {
	c.session(at, name+" is declared", func(ch *client.Channel) error {
		_, err := ch.QueueDeclare(name, true, false, false, false, args)
		return err
	})
	c.bodies[name] = nil
}

// session calls work with a new channel at a node, until it succeeds.
func (c *cell) session(at int, what string, work func(*client.Channel) error) {
	c.t.Helper()
	c.until(what, func() error {
		conn, err := c.nodes[at].dial()
		if err != nil {
			return err
		}
		end := func() { conn.CloseDeadline(time.Now().Add(5 * time.Second)) }
		defer end()
		defer time.AfterFunc(cellLimit/3, end).Stop()
		ch, err := conn.Channel()
		if err != nil {
			return err
		}
		return work(ch)
	})
}

// An addressedMessage is a message with its address.
type addressedMessage struct {
	exchange, key, body string
	headers             client.Table
}

// post publishes messages, and returns when all are confirmed. After a failure it repeats the unconfirmed ones.
func (c *cell) post(at int, messages []addressedMessage) {
	c.t.Helper()
	c.session(at, "messages are confirmed", func(ch *client.Channel) error {
		if err := ch.Confirm(false); err != nil {
			return err
		}
		var confirms []*client.DeferredConfirmation
		for _, l := range messages {
			m := client.Publishing{DeliveryMode: client.Persistent, Headers: l.headers, Body: []byte(l.body)}
			if confirm, err := ch.PublishWithDeferredConfirm(l.exchange, l.key, false, false, m); err == nil {
				confirms = append(confirms, confirm)
			}
		}
		var rest []addressedMessage
		for i, l := range messages {
			if i >= len(confirms) || !confirms[i].Wait() {
				rest = append(rest, l)
			}
		}
		messages = rest
		if len(rest) > 0 {
			return fmt.Errorf("%d are not, such as one for %q", len(rest), rest[0].exchange+rest[0].key)
		}
		return nil
	})
}

// publish publishes a batch at a node: messages for each queue and each delayed exchange, and two transactions.
func (c *cell) publish(at, batch int) {
	c.t.Helper()
	var messages []addressedMessage
	add := func(queue string, l addressedMessage) {
		c.bodies[queue], messages = append(c.bodies[queue], l.body), append(messages, l)
	}
	for i := range batchSize {
		body := func(name string) string { // one message of each batch has the mark, and is the aim of damage
			if i == batchSize/2 {
				return fmt.Sprintf("%-200s", batchMark(batch)+name)
			}
			return fmt.Sprintf("%-200s", fmt.Sprint(name, " ", batch, i))
		}
		for _, q := range slices.Sorted(maps.Keys(c.bodies)) {
			if q != dueQueue && q != committedQueue && q != undecidedQueue {
				add(q, addressedMessage{"", q, body(q), client.Table{"x-deduplication-header": body(q)}})
			}
		}
		for k := range c.nodes {
			x := fmt.Sprint("delay", k)
			messages = append(messages, addressedMessage{x, "", body(x + " long"), client.Table{"x-delay": longDelay}})
			if batch < finalBatch {
				add(dueQueue, addressedMessage{x, "", body(x), client.Table{"x-delay": shortDelay}})
			}
		}
	}
	c.waiting += batchSize
	committed, undecided := batchMark(batch)+committedQueue, batchMark(batch)+undecidedQueue
	add(committedQueue, inTransaction(committedQueue, committed))
	c.undecided = append(c.undecided, undecided)
	c.post(at, append(messages, inTransaction(undecidedQueue, undecided)))
	c.post(at, []addressedMessage{commit(committed)})
}

func inTransaction(queue, id string) addressedMessage {
	headers := client.Table{"x-transaction-id": id, "x-transaction": "prepare", "x-check-after": longDelay}
	return addressedMessage{key: queue, body: id, headers: headers}
}

func commit(id string) addressedMessage {
	headers := client.Table{"x-transaction-id": id, "x-transaction": "commit"}
	return addressedMessage{key: "amq.transactions", headers: headers}
}

// pad writes settled messages to the logs of all nodes.
func (c *cell) pad(kiB int) {
	const queue = "allpadding"
	c.session(0, "the padding is declared", func(ch *client.Channel) error {
		_, err := ch.QueueDeclare(queue, true, false, false, false, nil)
		return err
	})
	for range kiB / 256 {
		c.post(0, slices.Repeat([]addressedMessage{{key: queue, body: strings.Repeat("-", 64<<10)}}, 4))
		c.session(0, "the padding is purged", func(ch *client.Channel) error {
			_, err := ch.QueuePurge(queue, false)
			return err
		})
	}
}

// readAll returns when the damaged node has delivered all confirmed messages of the queues. It acknowledges none.
func (c *cell) readAll(queues []string) {
	c.t.Helper()
	c.session(c.victim, "all confirmed messages are delivered", func(ch *client.Channel) error {
		if err := ch.Qos(1000, 0, false); err != nil {
			return err
		}
		for _, q := range queues {
			if err := c.read(ch, q); err != nil {
				return fmt.Errorf("%s: %w", q, err)
			}
		}
		return nil
	})
}

func (c *cell) read(ch *client.Channel, queue string) error {
	var args client.Table
	if strings.HasPrefix(queue, "stream") {
		args = client.Table{"x-stream-offset": "first"}
	}
	deliveries, err := ch.Consume(queue, "", false, false, false, false, args)
	if err != nil {
		return err
	}
	for missing := slices.Clone(c.bodies[queue]); len(missing) > 0; {
		d, ok := <-deliveries
		if !ok {
			return fmt.Errorf("%d of %d are missing, such as %q",
				len(missing), len(c.bodies[queue]), strings.TrimSpace(missing[0]))
		}
		if !slices.Contains(c.bodies[queue], string(d.Body)) {
			c.t.Fatalf("%s has delivered %q, which nobody has published", queue, d.Body)
		}
		missing = slices.DeleteFunc(missing, func(body string) bool { return body == string(d.Body) })
	}
	return nil
}

// checkIDs empties the queues that deduplicate, and publishes their messages again. Only a new message may get in.
func (c *cell) checkIDs() {
	for k := range c.nodes {
		q := fmt.Sprint("ids", k)
		c.session(c.victim, q+" is purged", func(ch *client.Channel) error {
			_, err := ch.QueuePurge(q, false)
			return err
		})
		var messages []addressedMessage
		for _, body := range append(c.bodies[q], "new") {
			headers := client.Table{"x-deduplication-header": body}
			messages = append(messages, addressedMessage{key: q, body: body, headers: headers})
		}
		c.post(c.victim, messages)
		c.bodies[q] = []string{"new"}
	}
}

// commitAll commits the undecided transactions.
func (c *cell) commitAll() {
	var messages []addressedMessage
	for _, id := range c.undecided {
		messages = append(messages, commit(id))
	}
	c.post(c.victim, messages)
	c.bodies[undecidedQueue] = c.undecided
}

// countDelayed returns when each delayed exchange has its messages with the long delay. The others must be due.
func (c *cell) countDelayed() {
	for k := range c.nodes {
		c.until("the delayed messages are there", func() error {
			var x struct {
				Delayed int `json:"messages_delayed"`
			}
			err := c.nodes[c.victim].api("GET", fmt.Sprint("exchanges/%2F/delay", k), &x)
			if err == nil && x.Delayed < c.waiting {
				return fmt.Errorf("delay%d has %d of %d", k, x.Delayed, c.waiting)
			}
			return err
		})
	}
}
