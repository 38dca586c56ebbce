package mgmt

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/internal/logging"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue"
)

// One node serves all transactional messages of a vhost. Requests about one vhost go to that node, so that they fail
// while there is none, instead of finding nothing.

// atTransactions executes a request on the node that serves the transactions of the path's vhost.
func atTransactions(do func(*request) error) func(*request) error {
	return func(r *request) error {
		q := r.vhost.TransactionQueue()
		if q == nil {
			return do(r)
		}
		switch leader := r.copies(q).Leader; {
		case !q.Look().Away:
			return do(r)
		case leader != "" && leader != r.srv.opt.Node && !r.near:
			return r.relay(leader)
		}
		return &fault{http.StatusServiceUnavailable, "unavailable", "no node serves the vhost's transactions now"}
	}
}

// An undecided is a transaction in a list. Of another node's only ID and Began are set.
type undecided struct {
	queue.Transaction
	vhost string
	far   []byte // JSON from another node
}

// transactions lists the oldest undecided transactions.
func (r *request) transactions() error {
	n, err := r.number("count", countElse, 1, countMax)
	if err != nil {
		return err
	}
	var all []undecided
	trim := func() { // after each part, so that many vhosts need no more memory than two
		slices.SortStableFunc(all, func(a, b undecided) int {
			return cmp.Or(cmp.Compare(a.Began, b.Began), cmp.Compare(a.vhost, b.vhost))
		})
		all = all[:min(len(all), int(n))]
	}
	for _, v := range r.vhostsInView() {
		some, err := v.Undecided(r.URL.Query().Get("owner"), int(n))
		if err != nil && r.vhost != nil {
			return err
		}
		for _, t := range some {
			all = append(all, undecided{Transaction: t, vhost: v.Name})
		}
		if len(some) > 0 {
			trim()
		}
	}
	if r.vhost == nil {
		for _, a := range r.ask(r.peers(), r.same().whole("")) {
			all = append(all, a.undecided()...)
			trim()
		}
	}
	id := func(t undecided) string { return t.ID }
	return list(r, view.Source[undecided]{Items: all, Name: id, Put: r.putTransaction})
}

// undecided parses a list of transactions.
func (a *reply) undecided() (out []undecided) {
	items, _, _, _ := a.list() // after an error the node's part is missing, as in other lists
	for _, object := range items {
		var t struct {
			ID, VHost string
			Timestamp int64
		}
		if json.Unmarshal(object, &t) == nil {
			known := queue.Transaction{TransactionName: queue.TransactionName{ID: t.ID}, Began: t.Timestamp}
			out = append(out, undecided{known, t.VHost, object})
		}
	}
	return out
}

func (r *request) putTransaction(e *view.Encoder, t undecided) {
	if t.far != nil {
		putObject(e, t.far)
		return
	}
	e.String("id", t.ID)
	e.String("vhost", t.vhost)
	putTag(e, "owner", t.Owner)
	putTag(e, "decider", t.Decider)
	e.String("node", r.srv.opt.Node)
	e.Int("timestamp", t.Began)
	e.Int("age", since(t.Began))
	e.Int("deadline", t.Deadline)
	e.Int("messages", int64(t.Messages))
	e.Int("message_bytes", t.Bytes)
	putTag(e, "reply_to", t.ReplyTo)
	e.Int("checks", int64(t.Checks))
	e.Int("check_limit", int64(t.CheckLimit))
	e.Int("check_after", t.CheckAfter)
}

// since returns the milliseconds since a time in Unix milliseconds. 0 stands for no time, and its result is 0.
func since(at int64) int64 {
	if at == 0 {
		return 0
	}
	return max(0, clock.Millis()-at)
}

// transactionName returns the transaction that the path and the query name. Without an owner in the query it is the
// user's own. If search is true and the user has none with the id, it is the only one of any user.
func (r *request) transactionName(q *broker.Queue, search bool) (queue.TransactionName, error) {
	name := queue.TransactionName{Owner: queue.OwnerName(r.URL.Query().Get("owner")), ID: r.arg("id")}
	if name.Owner != "" {
		return name, nil
	}
	name.Owner = r.access().OwnerName()
	if !search {
		return name, nil
	}
	owners, err := q.TransactionOwners(name.ID)
	switch {
	case len(owners) == 0 || slices.Contains(owners, name.Owner):
	case len(owners) == 1:
		name.Owner = owners[0]
	default:
		err = &fault{http.StatusConflict, "conflict",
			fmt.Sprintf("%d users have a transaction '%s': name its owner", len(owners), name.ID)}
	}
	return name, err
}

func (r *request) oneTransaction() error {
	missing := &fault{http.StatusNotFound, "not_found",
		fmt.Sprintf("transaction '%s' is unknown or decided", r.arg("id"))}
	q := r.vhost.TransactionQueue()
	if q == nil {
		return missing
	}
	name, err := r.transactionName(q, true)
	if err != nil {
		return err
	}
	found, ok, err := q.Transaction(name)
	if err != nil {
		return err
	}
	if !ok {
		return missing
	}
	t := undecided{Transaction: found, vhost: r.vhost.Name}
	return r.object(func(e *view.Encoder) { r.putTransaction(e, t) })
}

// decision returns the member decision: commit or rollback.
func (b *body) decision() string {
	decision := b.string("decision", "")
	if decision != "commit" && decision != "rollback" {
		b.fail("decision must be 'commit' or 'rollback'")
	}
	return decision
}

// decide commits or rolls back a transaction, with the rights that a client needs for it. It works during an alarm.
func (r *request) decide() error {
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	id, decision := r.arg("id"), b.decision()
	b.only("decision") // an owner that is ignored here would decide another transaction
	if b.err != nil {
		return b.err
	}
	q := r.vhost.TransactionQueue()
	if q == nil { // a decision would create it
		return decisionFault(id, queue.Unknown.Err(id))
	}
	name, err := r.transactionName(q, r.access().DecidesAll())
	if err != nil {
		return err
	}
	if err := r.access().Decide(name, decision == "commit", r.peer()); err != nil {
		return decisionFault(id, err)
	}
	r.srv.opt.Log.Info("transaction decided by hand", "transaction", logging.Clean(id), "vhost", r.vhost.Name,
		"owner", logging.Clean(name.Owner), "decision", decision, "user", r.user.UserName)
	return r.done()
}

// decideAll is like decide, for all undecided transactions that the query selects.
func (r *request) decideAll() error {
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	owner, decision := r.URL.Query().Get("owner"), b.decision()
	b.only("decision") // a filter that is ignored here would decide too many
	if b.err != nil {
		return b.err
	}
	ms, err := r.number("older_than", 0, 0, amqp.MaxExpiration)
	if err != nil {
		return err
	}
	n, err := r.access().DecideAll(r.Context(), owner, time.Duration(ms)*time.Millisecond, decision == "commit")
	if n > 0 {
		r.srv.opt.Log.Info("transactions decided by hand", "transactions", n, "vhost", r.vhost.Name,
			"owner", logging.Clean(owner), "decision", decision, "user", r.user.UserName)
	}
	if err != nil {
		return err
	}
	return r.object(func(e *view.Encoder) { e.Int("transactions", int64(n)) })
}

// decisionFault gives the refusals of a decision their own statuses. To clients of AMQP they are all 406.
func decisionFault(id string, err error) error {
	var refused *amqp.Error
	if !errors.As(err, &refused) {
		return err
	}
	switch refused.Text {
	case queue.Unknown.Err(id).Text:
		return &fault{http.StatusNotFound, "not_found", refused.Text}
	case queue.WasCommitted.Err(id).Text, queue.WasRolledBack.Err(id).Text, queue.WasGivenUp.Err(id).Text:
		return &fault{http.StatusConflict, "conflict", refused.Text}
	case queue.NotDecider.Err(id).Text:
		return notAuthorised(refused.Text)
	}
	return err
}

// putTransactionStats writes this node's figures of a vhost's transactions, if it has ever had any.
func putTransactionStats(e *view.Encoder, v *broker.VHost) {
	if v.TransactionQueue() == nil || !e.Object("transactions") {
		return
	}
	st := v.TransactionStats()
	e.Int("undecided", int64(st.Undecided))
	e.Int("messages_undecided", int64(st.UndecidedMessages))
	e.Int("oldest_age", since(st.Oldest))
	e.Int("messages_releasing", int64(st.Releasing))
	e.Int("committed", int64(st.Committed))
	e.Int("rolled_back", int64(st.RolledBack))
	e.Int("given_up", int64(st.GivenUp))
	e.Int("checks", int64(st.Checks))
	e.Int("messages_refused", int64(st.Refused))
	e.Int("memory", st.Charged)
	e.End()
}
