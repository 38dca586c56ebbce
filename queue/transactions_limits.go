package queue

import (
	"container/list"
	"maps"

	"github.com/warrenmq/warren/internal/budget"
)

// TransactionLimits bound the transactions of all queues that one node serves. The fields are immutable.
type TransactionLimits struct {
	Timeout int64 // milliseconds after which an undecided transaction is given up
	// Memory is charged for the transactions and remembered decisions of all vhosts, without the messages themselves.
	// It is the only account of its pool: see admits for the shares.
	Memory *budget.Account
}

// Bytes of memory that are charged, besides the lengths of names. They include the empty slots of maps and slices.
// A transaction costs more than its decision, so a decision frees memory and is never refused.
const (
	accountCost     = 256
	transactionCost = 576
	halfCost        = 96 // its number in halves and inherited, and its parcel
	destinationCost = 32 // of a routed message, for each queue that does not have it yet
	decisionCost    = 192
)

const (
	// startGrace is the time, in milliseconds, in which nothing times out after a node has begun to serve the queue.
	// The owners could not decide while no node served it.
	startGrace = 10 * 60_000

	timeoutsMax = 1024 // transactions that wait for the log because they have timed out

	throttleEvery = 10_000 // milliseconds in an interval of a throttle
	gaveUpReports = 20     // in one interval
)

// limited is the part of transactions that applies the TransactionLimits.
type limited struct {
	limits   *TransactionLimits
	accounts map[string]*account // by owner
	peak     int64               // highest value of Charged since the maps were made

	graceUntil  int64 // see startGrace; Unix milliseconds
	pausedUntil int64 // of timeouts, after a decision has failed; Unix milliseconds

	gaveUp, noMemory throttle
}

// An account has the charges of one owner in one vhost. It exists while there are any.
type account struct {
	owner     string
	used      int64     // bytes, without cost
	undecided list.List // its part of transactions.undecided

	lane  lane
	front position // of its last message that was routed
	owing int      // sum of left in its parcels
}

func (a *account) cost() int64   { return accountCost + int64(len(a.owner)) }
func (o remembered) cost() int64 { return decisionCost + int64(len(o.decider)) }

// account returns the account of an owner. The caller has to charge a new one.
func (h *transactions) account(owner string) *account {
	a := h.accounts[owner]
	if a == nil {
		a = &account{owner: owner}
		h.accounts[owner] = a
		h.addCharge(a.cost())
	}
	return a
}

// charge adds bytes to an account, the vhost and the node. bytes is negative for a refund.
func (h *transactions) charge(a *account, bytes int64) {
	a.used += bytes
	if a.used == 0 {
		delete(h.accounts, a.owner)
		bytes -= a.cost()
	}
	h.addCharge(bytes)
}

// chargeFor is like charge, for bytes that are refunded when t is closed.
func (h *transactions) chargeFor(t *transaction, bytes int64) {
	t.cost += bytes
	h.charge(t.account, bytes)
}

func (h *transactions) addCharge(bytes int64) {
	h.Charged += bytes
	h.peak = max(h.peak, h.Charged)
	h.limits.Memory.Add(bytes)
}

// closeAccounts refunds all charges.
func (h *transactions) closeAccounts() {
	h.addCharge(-h.Charged)
	h.accounts, h.peak = map[string]*account{}, 0
}

// admits reports whether an owner may add a message: as long as the node has as much memory left as the owner and the
// vhost use together. So one user gets at most a third of what the others leave, and one vhost at most half. Equal
// shares would need to know the users in advance, and would waste the shares of those who have no transactions.
func (h *transactions) admits(a *account) bool {
	return a.used+h.Charged+halfCost <= h.free()
}

// owingMin is the value of account.owing up to which routing never pauses. Tests make it small.
var owingMin = 1 << 12

// mayRoute reports whether the next message of an owner may be routed. Routing is faster than sending, and a message
// takes memory for each of its queues. So routing pauses while the vhost has its whole share, except for the owners
// whose queues keep up. It cannot pause before the fronts of the former checkpoint, because sending would soon wait for
// a new checkpoint, and that for routing.
func (h *transactions) mayRoute(a *account) bool {
	return a.owing < owingMin || h.replaying > 0 || h.Charged <= h.free()
}

// free returns the bytes that the node has left for transactions.
func (h *transactions) free() int64 { return h.limits.Memory.Free() }

// compact replaces the maps when most of their entries are gone. Maps do not shrink, and nobody pays for the rest.
func (h *transactions) compact() {
	if h.peak < 1<<16 || h.Charged > h.peak/4 {
		return
	}
	h.peak = h.Charged
	h.open = maps.Collect(maps.All(h.open))
	h.decided = maps.Collect(maps.All(h.decided))
	h.timed = maps.Collect(maps.All(h.timed))
	h.accounts = maps.Collect(maps.All(h.accounts))
	h.parcels = maps.Collect(maps.All(h.parcels))
}

// rememberMax returns the milliseconds for which a decision is remembered at most.
func (h *transactions) rememberMax() int64 { return max(rememberMin, h.limits.Timeout) }

// grantGrace is called when the log has been read. Transactions without an owner began when there was no timeout, so
// they get all of it from now on.
func (h *transactions) grantGrace(now int64) {
	h.graceUntil = now + min(startGrace, h.limits.Timeout)
	if a := h.accounts[""]; a != nil && a.undecided.Len() > 0 {
		h.graceUntil = now + h.limits.Timeout
		h.owner.Ownerless(a.undecided.Len(), h.graceUntil)
	}
}

// timeoutOf returns when t is given up at the latest, in Unix milliseconds.
func (h *transactions) timeoutOf(t *transaction) int64 {
	return max(t.began+h.limits.Timeout, h.graceUntil)
}

// timeOut gives up the oldest transactions, if their time is over.
func (h *transactions) timeOut(now int64) {
	e := h.undecided.Front()
	for range timeoutsMax {
		if e == nil || now < h.pausedUntil || now < h.timeoutOf(e.Value.(*transaction)) {
			return
		}
		if t := e.Value.(*transaction); t.verdict == 0 {
			h.appendVerdict(now, t, givesUp, &Event{})
		}
		e = e.Next()
	}
}

// nextTimeout returns when to call timeOut; 0 if no transaction waits, or if the oldest waits for the log. The log's
// answer causes the next call then.
func (h *transactions) nextTimeout() int64 {
	first := h.undecided.Front()
	if first == nil || first.Value.(*transaction).verdict != 0 {
		return 0
	}
	return max(h.timeoutOf(first.Value.(*transaction)), h.pausedUntil)
}

// A throttle limits the reports of one kind, because a client can cause them by the million. It passes on the first
// ones of an interval at once. At the end of the interval it passes on the last one, with the number of the others.
type throttle struct {
	report func(t Transaction, others int)
	most   int // reports that are passed on at once, in one interval

	until int64 // end of the interval, Unix milliseconds
	n     int   // reports in the interval
	last  Transaction
}

func (r *throttle) add(now int64, t Transaction) {
	r.flush(now)
	if r.n == 0 {
		r.until = now + throttleEvery
	}
	r.n++
	r.last = t
	if r.n <= r.most {
		r.report(t, 0)
	}
}

// flush ends the interval if its time is over.
func (r *throttle) flush(now int64) {
	if now < r.until {
		return
	}
	if r.n > r.most {
		r.report(r.last, r.n-r.most-1)
	}
	r.n = 0
}

// due returns when to call flush; 0 if no report is held back.
func (r *throttle) due() int64 {
	if r.n <= r.most {
		return 0
	}
	return r.until
}
