package messages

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
	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/statistics"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// One node serves all transactional messages of a vhost. Requests about one vhost go to that node, so that the requests
// fail while no node serves the transactions, instead of finding nothing.

// onTransactionLeader executes a request on the node that serves the transactions of the path's vhost.
func onTransactionLeader(do rest.Handler) rest.Handler {
	return func(r *rest.Request) error {
		q := r.VHost.TransactionQueue()
		if q == nil {
			return do(r)
		}
		switch leader := r.Copies(q).Leader; {
		case !q.StatsSnapshot().Proxied:
			return do(r)
		case leader != "" && leader != r.Node() && !r.Forwarded():
			return r.Forward(leader)
		}
		return rest.NewError(http.StatusServiceUnavailable, "unavailable",
			"no node serves the vhost's transactions now")
	}
}

// A listedTransaction is a transaction in a list. For a transaction of another node only ID and Began are set.
type listedTransaction struct {
	system.Transaction
	vhost  string
	remote []byte // JSON from another node
}

// listTransactions lists the oldest undecided transactions.
func listTransactions(r *rest.Request) error {
	n, err := r.QueryInt("count", countDefault, 1, countMax)
	if err != nil {
		return err
	}
	var all []listedTransaction
	trim := func() { // after each part, so that many vhosts need no more memory than two
		slices.SortStableFunc(all, func(a, b listedTransaction) int {
			return cmp.Or(cmp.Compare(a.Began, b.Began), cmp.Compare(a.vhost, b.vhost))
		})
		all = all[:min(len(all), int(n))]
	}
	for _, v := range r.ReadableVHosts() {
		some, err := inspect.Undecided(v, r.URL.Query().Get("owner"), int(n))
		if err != nil && r.VHost != nil {
			return err
		}
		for _, t := range some {
			all = append(all, listedTransaction{Transaction: t, vhost: v.Name})
		}
		if len(some) > 0 {
			trim()
		}
	}
	if r.VHost == nil {
		for _, a := range r.AskPeers(r.AsPeerRequest().Unfiltered("")) {
			all = append(all, parseTransactions(a)...)
			trim()
		}
	}
	id := func(t listedTransaction) string { return t.ID }
	return rest.WriteList(r, view.Source[listedTransaction]{
		Items: all,
		Name:  id,
		Put:   rest.WithRequest(r, writeTransaction),
	})
}

// parseTransactions parses a list of transactions.
func parseTransactions(a rest.PeerResponse) (out []listedTransaction) {
	items, _, _, _ := a.List() // after an error the node's part is missing, as in other lists
	for _, object := range items {
		var t struct {
			ID, VHost string
			Timestamp int64
		}
		if json.Unmarshal(object, &t) == nil {
			known := system.Transaction{ID: t.ID, Began: t.Timestamp}
			out = append(out, listedTransaction{known, t.VHost, object})
		}
	}
	return out
}

func writeTransaction(r *rest.Request, e *view.Encoder, t listedTransaction) {
	if t.remote != nil {
		rest.WritePeerObject(e, t.remote)
		return
	}
	e.String("id", t.ID)
	e.String("vhost", t.vhost)
	e.StringOrNull("owner", t.Owner)
	e.StringOrNull("decider", t.Decider)
	e.String("node", r.Node())
	e.Int("timestamp", t.Began)
	e.Int("age", statistics.Age(t.Began))
	e.Int("deadline", t.Deadline)
	e.Int("messages", int64(t.Messages))
	e.Int("message_bytes", t.Bytes)
	e.StringOrNull("reply_to", t.ReplyTo)
	if t.CheckQueue == "" {
		e.Int("checks", int64(t.Checks))
		e.Int("check_limit", int64(t.CheckLimit))
	} else {
		e.Null("checks")
		e.Null("check_limit")
	}
	e.Int("check_after", t.CheckAfter)
}

// transactionName returns the transaction that the path and the query name. Without an owner in the query the owner is
// the user. If search is true and the user has no transaction with the id, the owner is the only user who has such a
// transaction.
func transactionName(r *rest.Request, q *broker.Queue, search bool) (system.TransactionName, error) {
	name := system.TransactionName{Owner: system.OwnerName(r.URL.Query().Get("owner")), ID: r.Param("id")}
	if name.Owner != "" {
		return name, nil
	}
	name.Owner = r.Access().OwnerName()
	if !search {
		return name, nil
	}
	owners, err := system.TransactionsOf(q.Queue).Owners(name.ID)
	switch {
	case len(owners) == 0 || slices.Contains(owners, name.Owner):
	case len(owners) == 1:
		name.Owner = owners[0]
	default:
		err = rest.NewError(http.StatusConflict, "conflict",
			fmt.Sprintf("%d users have a transaction '%s': name its owner", len(owners), name.ID))
	}
	return name, err
}

func getTransaction(r *rest.Request) error {
	missing := rest.NewError(http.StatusNotFound, "not_found",
		fmt.Sprintf("transaction '%s' is unknown or decided", r.Param("id")))
	q := r.VHost.TransactionQueue()
	if q == nil {
		return missing
	}
	name, err := transactionName(r, q, true)
	if err != nil {
		return err
	}
	found, ok, err := system.TransactionsOf(q.Queue).Find(name)
	if err != nil {
		return err
	}
	if !ok {
		return missing
	}
	t := listedTransaction{Transaction: found, vhost: r.VHost.Name}
	return r.WriteObject(func(e *view.Encoder) { writeTransaction(r, e, t) })
}

// decisionMember returns the member decision: commit or rollback.
func decisionMember(b *rest.Body) string {
	decision := b.String("decision", "")
	if decision != "commit" && decision != "rollback" {
		b.Fail("decision must be 'commit' or 'rollback'")
	}
	return decision
}

// decide commits or rolls back a transaction, with the rights that a client needs for a decision. Decisions work during
// an alarm.
func decide(r *rest.Request) error {
	b := r.ReadJSON()
	id, decision := r.Param("id"), decisionMember(b)
	b.Only("decision") // an owner that is ignored here would decide another transaction
	if b.Err != nil {
		return b.Err
	}
	q := r.VHost.TransactionQueue()
	if q == nil { // a decision would create the queue
		return decisionError(id, system.RefusalError(queue.Unknown, id))
	}
	name, err := transactionName(r, q, r.Access().DecidesAll())
	if err != nil {
		return err
	}
	if err := inspect.Decide(r.Context(), r.Access(), name, decision == "commit", r.ClientName()); err != nil {
		return decisionError(id, err)
	}
	r.Log().Info("transaction decided by hand", "transaction", id, "vhost", r.VHost.Name,
		"owner", name.Owner, "decision", decision, "user", r.User.UserName)
	return r.NoContent()
}

// decideAll is like decide, for all undecided transactions that the query selects.
func decideAll(r *rest.Request) error {
	b := r.ReadJSON()
	owner, decision := r.URL.Query().Get("owner"), decisionMember(b)
	b.Only("decision") // a filter that is ignored here would decide too many
	if b.Err != nil {
		return b.Err
	}
	ms, err := r.QueryInt("older_than", 0, 0, amqp.MaxExpiration)
	if err != nil {
		return err
	}
	n, err := inspect.DecideAll(r.Context(), r.Access(), owner, time.Duration(ms)*time.Millisecond,
		decision == "commit")
	if n > 0 {
		r.Log().Info("transactions decided by hand", "transactions", n, "vhost", r.VHost.Name,
			"owner", owner, "decision", decision, "user", r.User.UserName)
	}
	if err != nil {
		return err
	}
	return r.WriteObject(func(e *view.Encoder) { e.Int("transactions", int64(n)) })
}

// decisionError gives the refusals of a decision their own statuses. Clients of AMQP get 406 for every refusal.
func decisionError(id string, err error) error {
	var refused *amqp.Error
	if !errors.As(err, &refused) {
		return err
	}
	switch refused.Text {
	case system.RefusalError(queue.Unknown, id).Text:
		return rest.NewError(http.StatusNotFound, "not_found", refused.Text)
	case system.RefusalError(queue.WasCommitted, id).Text, system.RefusalError(queue.WasRolledBack, id).Text,
		system.RefusalError(queue.WasGivenUp, id).Text:
		return rest.NewError(http.StatusConflict, "conflict", refused.Text)
	case system.RefusalError(queue.NotDecider, id).Text:
		return rest.NotAuthorised(refused.Text)
	}
	return err
}
