package amqp1

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/broker/commit"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/protocol"
)

// coordinator is the broker's terminus of a link that controls transactions. Spec: 4.5.1.
var coordinator = amqp10.Coordinator{
	Capabilities: amqp10.Symbols{"amqp:local-transactions", "amqp:multi-txns-per-ssn", "amqp:multi-ssns-per-txn"},
}

// A transaction is a local transaction. All sessions of its connection may take part. The reader owns it. Spec: 4.3.
type transaction struct {
	*protocol.AtomicTransaction
	id         uint64 // from 1
	controller *link  // its end rolls the transaction back
	doomed     error  // why the transaction cannot commit; nil if it can
	bytes      int64  // charged to the user, without the messages
}

// transactionOverhead is the approximate memory of an empty transaction, in bytes.
const transactionOverhead = 384

// A transactionID is the id of a transaction as the client knows it.
type transactionID [8]byte

// set returns the bytes for an id.
func (t *transactionID) set(id uint64) []byte { return binary.BigEndian.AppendUint64(t[:0], id) }

// parseTransactionID returns the id that a client has named. No transaction has the result for malformed bytes.
func parseTransactionID(b []byte) uint64 {
	if len(b) != len(transactionID{}) || binary.BigEndian.Uint64(b) == 0 {
		return math.MaxUint64
	}
	return binary.BigEndian.Uint64(b)
}

// transactionOf returns the id of the transaction in the state of a delivery; 0 if the state has none.
func transactionOf(state amqp10.Raw) uint64 {
	if state.Type() != amqp10.TypeTransactionalState {
		return 0
	}
	var s amqp10.TransactionalState
	s.Decode(state) // after an error the id is malformed
	return parseTransactionID(s.TxnID)
}

// transactionIn is transactionOf for the state in a performative. The result is 0 if the performative is malformed.
func transactionIn(typ amqp10.Descriptor, body []byte) uint64 {
	switch typ {
	case amqp10.TypeTransfer:
		var p amqp10.Transfer
		if _, err := p.Decode(body); err == nil {
			return transactionOf(p.State)
		}
	case amqp10.TypeDisposition:
		var p amqp10.Disposition
		if _, err := p.Decode(body); err == nil {
			return transactionOf(p.State)
		}
	}
	return 0
}

var errUnknownTransaction = faultf(unknownTransaction, "the transaction is not declared, or is discharged already")

// Reasons for conn.doom.
var (
	errSessionEnded = faultf(illegalState, "a message was sent or settled on a session that had ended")
	errIncomplete   = faultf(illegalState, "a message is incomplete")
	errRequeued     = faultf(illegalState, "a message was settled after the detach of its link had requeued it")
)

// coordinate handles a message to the coordinator. The error is protocol.ErrHold, or for the client.
func (c *conn) coordinate(d *delivery, m *amqp10.Message) error {
	if d.settled { // Spec: 4.2
		return faultf(illegalState, "a message to the coordinator must not be settled")
	}
	if d.link.detached { // it was held, and the link has taken its transactions along
		return errUnknownTransaction
	}
	request := m.Value()
	if request.Type() == amqp10.TypeDeclare {
		return c.declare(d, request)
	}
	var p amqp10.Discharge
	if _, err := p.Decode(request); err != nil {
		return faultf(decodeError, "a message to the coordinator is a declare or a discharge: %v", err)
	}
	t := c.transactions[parseTransactionID(p.TxnID)]
	switch {
	case t == nil:
		return errUnknownTransaction
	case p.Fail:
		c.rollback(t)
	case !d.wasHeld && c.holds(t.id):
		return protocol.ErrHold
	default:
		switch err := c.commit(t); {
		case errors.Is(err, commit.ErrUnknown), err == protocol.ErrSettlementsUnknown:
			d.link.fail(faultf(internalError, "%v", err)) // a client would take a rejected discharge for a rollback
			return nil
		case err != nil:
			return c.errRolledBack(err)
		}
	}
	d.answer(accepted)
	return nil
}

func (c *conn) declare(d *delivery, request amqp10.Raw) error {
	var p amqp10.Declare
	switch _, err := p.Decode(request); {
	case err != nil:
		return faultf(decodeError, "%v", err)
	case p.GlobalID != nil:
		return faultf(notImplemented, "distributed transactions are not supported")
	case !c.HasMemory(transactionOverhead, "a transaction of AMQP 1.0 is refused"):
		return errNoMemory("transaction")
	}
	c.ChargeMemory(transactionOverhead)
	c.lastTransaction++
	t := &transaction{AtomicTransaction: c.NewAtomicTransaction(), id: c.lastTransaction, controller: d.link}
	t.bytes = transactionOverhead
	container.Put(&c.transactions, t.id, t)
	var id transactionID
	d.answer(amqp10.Encode(&amqp10.Declared{TxnID: id.set(t.id)}))
	return nil
}

// commit ends t. The errors are those of AtomicTransaction.Commit, and the reason why t is doomed.
func (c *conn) commit(t *transaction) error {
	for _, l := range c.incomplete.links { // Spec: 4.4.1
		if l.in.current.transaction == t.id {
			c.doom(t.id, errIncomplete)
		}
	}
	err := t.doomed
	if err != nil {
		t.Rollback()
	} else {
		c.FlushAnswers() // the commit may take long
		err = t.Commit()
	}
	c.forget(t)
	return err
}

// errRolledBack returns the client's error for a commit that has had no effect.
func (c *conn) errRolledBack(why error) error {
	condition := transactionRollback
	// Quirk: qpid-jms 2.10.0 reports that condition as a commit in doubt, and any other condition as a rollback.
	if c.Product() == "QpidJMS" {
		condition = preconditionFailed
	}
	return faultf(condition, "the transaction is rolled back: %s", faultOf(why).Description)
}

func (c *conn) rollback(t *transaction) {
	t.Rollback()
	c.forget(t)
}

func (c *conn) forget(t *transaction) {
	delete(c.transactions, t.id)
	c.transactions = protocol.Compacted(c.transactions, &c.endedTransactions)
	c.ChargeMemory(-t.bytes)
}

// rollbackAllOf rolls back the transactions that a link has declared. Spec: 4.2.
func (c *conn) rollbackAllOf(l *link) {
	if l.in == nil || l.in.node != coordinatorNode {
		return
	}
	for _, t := range c.transactions {
		if t.controller == l {
			c.rollback(t)
		}
	}
}

// doom keeps a transaction from committing, because one of its parts is lost. JMS clients do not wait for the outcomes
// of the messages in a transaction, so the commit is where they learn of it. The id may be 0 or unknown.
func (c *conn) doom(id uint64, why error) {
	if t := c.transactions[id]; t != nil && t.doomed == nil {
		f := faultOf(why)
		t.doomed, t.bytes = f, t.bytes+int64(len(f.Description))
		c.ChargeMemory(int64(len(f.Description)))
	}
}

// publishInTransaction is the end of conn.publish for a message of a transaction.
func (c *conn) publishInTransaction(d *delivery, a *address, m *amqp.Message) error {
	t := c.transactions[d.transaction]
	if t == nil {
		return errUnknownTransaction
	}
	routing, err := t.Publish(&d.link.session.Channel, m)
	if err != nil {
		return err
	}
	outcome := accepted
	if _, key := a.split(); !routing.Routed && !protocol.IsReply(key) {
		if err := c.errUnroutable(d, a); err != nil {
			return err
		}
		if !a.jms {
			outcome = released
		}
	}
	d.answer(outcome)
	return nil
}
