package stomp

import (
	"errors"
	"strings"

	"github.com/warrenmq/warren/internal/broker/commit"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/protocol"
)

// A transaction has the frames between a BEGIN and its COMMIT or ABORT. The reader owns it.
type transaction struct {
	*protocol.AtomicTransaction // has the messages; the settlements join them only at the commit
	id                          string
	settlements                 []settlement // ABORT leaves their messages unacknowledged, and does not requeue them
	receipts                    []string     // of the messages
	bytes                       int64        // charged to the user, without the messages
}

// A settlement is an ACK or a NACK.
type settlement struct {
	subscription *subscription
	tag          uint64
	verdict      protocol.Verdict
}

// Approximate bytes of memory.
const (
	transactionOverhead = 384
	entryOverhead       = 48 // of a settlement or a receipt
)

// transactions has the open transactions of a connection. The reader owns it.
type transactions struct {
	byID      map[string]*transaction
	deletions int // see protocol.Compacted
}

// of returns the transaction that f names; nil if f names none.
func (all *transactions) of(f *frame) (*transaction, error) {
	id, ok := f.lookup("transaction")
	if t := all.byID[id]; !ok || t != nil {
		return t, nil
	}
	return nil, faultf(badTransaction, "Invalid transaction identifier: %s", quote(id))
}

// required is of for a frame that must name a transaction.
func (all *transactions) required(f *frame) (*transaction, error) {
	if f.get("transaction") == "" {
		return nil, errNoTransaction(f)
	}
	return all.of(f)
}

func errNoTransaction(f *frame) error {
	return faultf(missingTransaction, "%s must have the header transaction", f.command)
}

// begin handles BEGIN.
func (c *conn) begin(f *frame) error {
	all, id := &c.transactions, f.get("transaction")
	switch {
	case id == "":
		return errNoTransaction(f)
	case all.byID[id] != nil:
		return faultf(badTransaction, "the transaction %s has begun already", quote(id))
	}
	if err := c.srv.env.Broker.Gate().Require(versions.STOMPTransactions); err != nil {
		return err
	}
	t := &transaction{AtomicTransaction: c.NewAtomicTransaction(), id: strings.Clone(id)}
	t.EndsChannels = true
	if err := c.charge(t, transactionOverhead+len(id)); err != nil {
		return err
	}
	container.Put(&all.byID, t.id, t)
	return nil
}

// charge charges the user for a part of t, if the budget has room.
func (c *conn) charge(t *transaction, bytes int) error {
	if !c.HasMemory(int64(bytes), "a transaction of STOMP is refused") {
		return errNoMemory("the transaction")
	}
	t.bytes += int64(bytes)
	c.ChargeMemory(int64(bytes))
	return nil
}

// deferReceipt keeps the receipt of a SEND for the commit of t. Only then is the message safe.
func (c *conn) deferReceipt(t *transaction, id string) error {
	t.receipts = append(t.receipts, strings.Clone(id))
	return c.charge(t, entryOverhead+len(id))
}

// deferSettlement keeps an ACK or a NACK for the commit of t.
func (c *conn) deferSettlement(t *transaction, s settlement) error {
	t.settlements = append(t.settlements, s)
	s.subscription.uncommitted++
	return c.charge(t, entryOverhead)
}

// commit handles COMMIT. It returns when no failure can undo the transaction.
func (c *conn) commit(f *frame) error {
	t, err := c.transactions.required(f)
	if err != nil {
		return err
	}
	for _, s := range t.settlements {
		c.settle(s.subscription, s.tag, s.verdict, t)
	}
	c.FlushAnswers() // the commit may take long
	err = t.Commit()
	c.forget(t)
	switch {
	case errors.Is(err, commit.ErrUnknown), err == protocol.ErrSettlementsUnknown:
		return faultf(transactionInDoubt, "%v", err)
	case err != nil:
		why := faultOf(err)
		return faultf(why.kind, "%s; the transaction is rolled back", why.text)
	}
	for _, id := range t.receipts {
		c.answer(id, false)
	}
	return nil
}

// abort handles ABORT.
func (c *conn) abort(f *frame) error {
	t, err := c.transactions.required(f)
	if err == nil {
		t.Rollback()
		c.forget(t)
	}
	return err
}

// abortAll aborts the transactions of a connection that ends.
func (c *conn) abortAll() {
	for _, t := range c.transactions.byID {
		t.Rollback()
	}
	c.transactions = transactions{}
}

// forget removes a transaction that has ended.
func (c *conn) forget(t *transaction) {
	for _, s := range t.settlements {
		s.subscription.uncommitted--
		c.release(s.subscription)
	}
	all := &c.transactions
	delete(all.byID, t.id)
	all.byID = protocol.Compacted(all.byID, &all.deletions)
	c.ChargeMemory(-t.bytes)
}
