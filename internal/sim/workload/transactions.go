package workload

import (
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/sim/history"
)

// transactions: all queues get a committed message once, in the order of the commits, and none gets any other message.
func transactions(e *Env) {
	e.declare("checks", nil)
	e.declare("billing", nil)
	onlyCopy := e.declareAnyhow("shipping")
	e.declareExchange("orders", "fanout", Object{}, "billing", "shipping")
	e.define("PUT", "users/clerk", Object{"password": "guest", "tags": "administrator"})
	e.define("PUT", "permissions/%2F/clerk", Object{"configure": ".*", "write": ".*", "read": ".*"})
	database := map[any]transaction{}
	for _, users := range [][]string{{"guest"}, {"guest", "clerk"}} {
		t := &transactor{producer: e.newProducer("orders", "transactor"), users: users, database: database}
		go e.connect(t.name, amqpPort, t.session)
	}
	go e.consume("checks", false, nil, func(d amqp.Delivery) error {
		if tx, ok := database[d.Headers["x-transaction-id"]]; ok {
			tx.decide(d.Acknowledger.(*amqp.Channel)) // after a failure the broker asks again
		}
		return d.Ack(false)
	})
	e.expect(history.Promise{Source: "orders", Reader: "billing"})
	p := e.exactlyOnce("orders", history.Strict)
	p.Reader = "shipping"
	if onlyCopy && e.PowerCuts {
		p.Order = history.Unordered
	}
	e.ExpectBacklog(p)
	e.commitLate()
}

type transaction struct {
	id, owner string
	commit    bool
}

// prepare makes p a message of the transaction.
func (tx transaction) prepare(_ history.Message, p *amqp.Publishing) {
	p.ReplyTo = "checks"
	p.Headers = amqp.Table{"x-transaction": "prepare", "x-transaction-id": tx.id, "x-check-after": 2000,
		"x-check-limit": 200}
}

func (tx transaction) decide(ch *amqp.Channel) error {
	decision := map[bool]string{true: "commit", false: "rollback"}[tx.commit]
	answer, err := ch.PublishWithDeferredConfirm("", "amq.transactions", false, false, amqp.Publishing{
		Headers: amqp.Table{"x-transaction": decision, "x-transaction-id": tx.id, "x-transaction-owner": tx.owner},
	})
	if err == nil && !answer.Wait() {
		err = fmt.Errorf("the %s of %s is not confirmed", decision, tx.id)
	}
	return err
}

// A transactor is a producer that prepares messages, decides in its database, and then tells the broker. So a message
// counts as confirmed when the database has its commit.
type transactor struct {
	*producer
	users    []string
	database map[any]transaction // the decided transactions, by id
	pending  *transaction        // whose decision the broker has not confirmed; may be nil
}

func (t *transactor) session(conn net.Conn) error {
	user := oneOf(t.users...)
	ch, err := openChannel(conn, user)
	if err != nil {
		return err
	}
	return t.repeat(func() error {
		if t.pending == nil {
			if err := t.begin(ch, user); err != nil {
				return err
			}
		}
		if err := t.pending.decide(ch); err != nil {
			return err
		}
		if t.misbehaves(8) {
			go t.contradict(*t.pending)
		}
		t.pending = nil
		if len(t.users) > 1 && t.misbehaves(2) {
			return errHangUp
		}
		return nil
	})
}

// begin prepares a transaction. After an error its rollback is left to the checks.
func (t *transactor) begin(ch *amqp.Channel, user string) error {
	batch := t.next(1 + rand.N(oneOf(3, 3, 12)))
	tx := transaction{id: batch[0].ID.String(), owner: user}
	err := amqpSender(ch, "orders", "", tx.prepare)(batch, func(history.Message) {})
	if err == nil {
		t.pending, tx.commit = &tx, !oneIn(4)
	}
	t.database[tx.id] = tx
	if tx.commit {
		t.record(history.Confirmed, t.source, batch...)
	} else {
		t.record(history.Aborted, t.source, batch...)
	}
	return err
}

// contradict sends the opposite of a confirmed decision, perhaps to the next leader.
func (t *transactor) contradict(tx transaction) {
	if oneIn(2) {
		t.Provoke()
	}
	pause(time.Second)
	tx.commit = !tx.commit
	t.connectAMQP("the contradiction of "+tx.id, func(ch *amqp.Channel) error {
		if tx.decide(ch) == nil {
			t.Fail(fmt.Errorf("atomic: both decisions on %s are confirmed", tx.id))
		}
		return nil
	})
}

// commitLate leaves a transaction open during all faults. Its checks do not count, because nobody reads them. Its
// message follows a queue that is renamed meanwhile.
func (e *Env) commitLate() {
	e.declare("unread", nil)
	e.declare("early", Object{"x-queue-type": "quorum"})
	p := e.newProducer("late", "latecomer")
	tx := transaction{"late", "guest", true}
	e.connectAMQP(p.name, func(ch *amqp.Channel) error {
		return amqpSender(ch, "", oneOf("early", "nowhere"), func(m history.Message, p *amqp.Publishing) {
			tx.prepare(m, p)
			p.ReplyTo, p.Headers["x-check-limit"], p.Headers["CC"] = "unread", 2, []any{"early"}
		})(p.next(1), func(m history.Message) { e.record(history.Confirmed, "late", m) })
	})
	e.define("PATCH", "queues/%2F/early", Object{"name": "late", "no_alias": true})
	e.ExpectBacklog(history.Promise{Source: "late"})
	go func() {
		e.await(Recovery)
		e.connectAMQP(p.name, tx.decide)
		delete(e.Awaited, p.name)
	}()
}
