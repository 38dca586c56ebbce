package system

import (
	"container/list"
	"maps"

	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
)

// TransactionLimits bound the transactions of one vhost. The fields are immutable.
type TransactionLimits struct {
	Timeout int64 // milliseconds after which an undecided transaction is given up
	// Memory is charged for the transactions and remembered decisions, without the messages themselves.
	Memory *budget.Account
}

// Bytes of memory that are charged, besides the lengths of names. The costs include the empty slots of maps and slices.
// A transaction costs more than its decision. So a decision frees memory, and is never refused.
const (
	accountCost     = 256
	transactionCost = 576
	atomicCost      = 128 // in addition to transactionCost
	preparedCost    = 96  // its number in prepared and recoveredKeys, and its routedMessage
	destinationCost = 32  // of a routed message, for each queue that does not have it yet
	decisionCost    = 192
)

const (
	// startGrace is the time, in milliseconds, in which nothing times out after a node has begun to lead the queue. The
	// owners could not decide while the queue had no leader.
	startGrace = 10 * 60_000

	timeoutsMax = 1024 // transactions that wait for the log because they have timed out

	reportInterval = 10_000 // milliseconds in an interval of a reportLimiter
	gaveUpReports  = 20     // in one interval
)

// limited is the part of transactions that applies the TransactionLimits.
type limited struct {
	limits   *TransactionLimits
	accounts map[string]*account // by owner
	peak     int64               // highest value of Charged since the maps were made

	graceUntil  int64 // see startGrace; Unix milliseconds
	pausedUntil int64 // of timeouts, after a decision has failed; Unix milliseconds

	gaveUp, noMemory reportLimiter
}

// An account has the charges of one owner in one vhost. An account is deleted when its last charge is refunded.
type account struct {
	owner     string
	used      int64     // bytes, without cost
	undecided list.List // its part of transactions.undecided

	backlog     backlog
	front       position // of its last message that was routed
	undelivered int      // sum of left in its routed messages
}

func (a *account) cost() int64   { return accountCost + int64(len(a.owner)) }
func (o remembered) cost() int64 { return decisionCost + int64(len(o.decider)) }

// account returns the account of an owner, and creates the account if necessary. The caller must charge a new account.
func (x *transactions) account(owner string) *account {
	a := x.accounts[owner]
	if a == nil {
		a = &account{owner: owner}
		x.accounts[owner] = a
		x.addCharge(a.cost())
	}
	return a
}

// charge adds bytes to an account and the vhost. bytes is negative for a refund.
func (x *transactions) charge(a *account, bytes int64) {
	a.used += bytes
	if a.used == 0 {
		delete(x.accounts, a.owner)
		bytes -= a.cost()
	}
	x.addCharge(bytes)
}

// chargeFor is like charge, for bytes that are refunded when t is closed.
func (x *transactions) chargeFor(t *transaction, bytes int64) {
	t.cost += bytes
	x.charge(t.account, bytes)
}

func (x *transactions) addCharge(bytes int64) {
	x.stats.Charged += bytes
	x.peak = max(x.peak, x.stats.Charged)
	x.limits.Memory.Add(bytes)
}

// closeAccounts refunds all charges.
func (x *transactions) closeAccounts() {
	x.addCharge(-x.stats.Charged)
	x.accounts, x.peak = map[string]*account{}, 0
}

// admits reports whether an owner may add a message. The vhost must have as much room left as the owner uses. So one
// user gets at most half of the share that the other users leave.
func (x *transactions) admits(a *account) bool { return a.used+preparedCost <= x.limits.Memory.Room() }

// undeliveredMin is the value of account.undelivered up to which routing never pauses. Tests lower the value.
var undeliveredMin = 1 << 12

// mayRoute reports whether the next message of an owner may be routed. Routing is faster than sending, and a routed
// message takes memory for each destination. So routing pauses while the vhost uses its whole share. Owners whose
// queues keep up are exempt. Routing also pauses for queue.Host.CopiesWait.
//
// Routing must not pause before the fronts of the previous checkpoint. Otherwise sending would wait for a new
// checkpoint, and the new checkpoint would wait for routing.
func (x *transactions) mayRoute(a *account) bool {
	return x.replaying > 0 || (a.undelivered < undeliveredMin || x.limits.Memory.Room() >= 0) && !x.host.CopiesWait()
}

// compact replaces the maps when most of their entries are gone. Maps do not shrink, and no account is charged for the
// empty slots.
func (x *transactions) compact() {
	if x.peak < 1<<16 || x.stats.Charged > x.peak/4 {
		return
	}
	x.peak = x.stats.Charged
	x.open = maps.Collect(maps.All(x.open))
	x.decided = maps.Collect(maps.All(x.decided))
	x.timed = maps.Collect(maps.All(x.timed))
	x.accounts = maps.Collect(maps.All(x.accounts))
	x.routedMessages = maps.Collect(maps.All(x.routedMessages))
}

// rememberMax returns the milliseconds for which a decision is remembered at most.
func (x *transactions) rememberMax() int64 { return max(rememberMin, x.limits.Timeout) }

// grantGrace postpones the timeouts after Recover has read the log. Transactions without an owner began in a version
// without a timeout. So these transactions get the whole timeout from now on.
func (x *transactions) grantGrace(now int64) {
	x.graceUntil = now + min(startGrace, x.limits.Timeout)
	if a := x.accounts[""]; a != nil && a.undecided.Len() > 0 {
		x.graceUntil = now + x.limits.Timeout
		x.owner.Ownerless(a.undecided.Len(), x.graceUntil)
	}
}

// timeoutOf returns when t is given up at the latest, in Unix milliseconds.
func (x *transactions) timeoutOf(t *transaction) int64 {
	return max(t.began+x.limits.Timeout, x.graceUntil)
}

// timeOut gives up the oldest transactions, if their time is over.
func (x *transactions) timeOut(now int64) {
	e := x.undecided.Front()
	for range timeoutsMax {
		if e == nil || now < x.pausedUntil || now < x.timeoutOf(e.Value.(*transaction)) {
			return
		}
		if t := e.Value.(*transaction); t.decision == 0 {
			x.appendDecision(now, t, dedup.GiveUp, queue.Reply{})
		}
		e = e.Next()
	}
}

// nextTimeout returns when to call timeOut. The result is 0 if no transaction is undecided. The result is also 0 while
// the oldest transaction has an uncommitted decision, because the commit causes the next call.
func (x *transactions) nextTimeout() int64 {
	first := x.undecided.Front()
	if first == nil || first.Value.(*transaction).decision != 0 {
		return 0
	}
	return max(x.timeoutOf(first.Value.(*transaction)), x.pausedUntil)
}

// A reportLimiter limits the reports of one kind, because a client can cause millions of reports. The first reports of
// an interval are passed on at once. The last report is passed on at the end of the interval, with the number of the
// suppressed reports.
type reportLimiter struct {
	report func(t Transaction, others int)
	most   int // reports that are passed on at once, in one interval

	until int64 // end of the interval, Unix milliseconds
	n     int   // reports in the interval
	last  Transaction
}

func (r *reportLimiter) add(now int64, t Transaction) {
	r.flush(now)
	if r.n == 0 {
		r.until = now + reportInterval
	}
	r.n++
	r.last = t
	if r.n <= r.most {
		r.report(t, 0)
	}
}

// flush ends the interval if its time is over.
func (r *reportLimiter) flush(now int64) {
	if now < r.until {
		return
	}
	if r.n > r.most {
		r.report(r.last, r.n-r.most-1)
	}
	r.n = 0
}

// due returns when to call flush; 0 if no report is held back.
func (r *reportLimiter) due() int64 {
	if r.n <= r.most {
		return 0
	}
	return r.until
}
