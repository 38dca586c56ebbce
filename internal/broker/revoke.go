package broker

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/connection"
)

// Each publish is checked against the present permissions, but a consumer is checked only when it starts. So the broker
// reviews what a client is doing whenever the client's permissions may have changed. That happens on every node after a
// change of the broker's own permissions, after the renewal of a token, and periodically for an LDAP directory or an
// HTTP service.
//
// A review may miss a consumer that is just starting. Therefore Access.Consume checks the permission once more after
// the consumer is registered.

// Revoked returns the permissions that c uses and no longer has. It may wait for the user's back end.
func (b *Broker) Revoked(c connection.Client) connection.Revocation {
	return b.revoked(c, new(auth.Review))
}

func (b *Broker) revoked(c connection.Client, review *auth.Review) connection.Revocation {
	login, v := c.Connection().Login, b.find(c.VHost())
	if v == nil {
		return connection.Revocation{} // the deletion of the vhost closes c
	}
	refusal := func(q auth.Question) error {
		q.Vhost = v.Name
		return review.Refusal(login, q)
	}
	if login.HasRemoteRights() { // the vhost may be all that such a back end guards
		if err := refusal(auth.Question{Kind: auth.Vhost}); err != nil {
			return connection.Revocation{Connection: err}
		}
	}
	// Only c can have connected its exclusive queues to their sources. A mere cancellation would let c consume again.
	for _, q := range c.ExclusiveQueues() {
		for _, source := range v.sourcesOf(v.listed(q)) {
			if err := refusal(source); err != nil {
				return connection.Revocation{Connection: err}
			}
		}
	}
	if s, ok := c.(connection.Subscriber); ok {
		for _, b := range s.Subscriptions() {
			for _, source := range appendSources(nil, v.Table(), b) {
				if err := refusal(source); err != nil {
					return connection.Revocation{Connection: err}
				}
			}
		}
	}
	r := connection.Revocation{Read: map[string]error{}, Write: map[string]error{}}
	for _, cons := range connection.ConsumersOf(c) {
		read := auth.Question{Kind: auth.Queue, Op: auth.Read, Name: cons.Queue}
		if err := cmp.Or(refusal(read), mayReadUnfiltered(login, v, cons.Queue)); err != nil {
			r.Read[cons.Queue] = err
		}
	}
	if s, ok := c.(connection.StreamClient); ok {
		for _, p := range s.Publishers() {
			if err := refusal(auth.Question{Kind: auth.Queue, Op: auth.Write, Name: p.Stream}); err != nil {
				r.Write[p.Stream] = err
			}
		}
	}
	return r
}

// sourcesOf returns the read permissions that were required to bind q, or to subscribe q to its stream. The result is
// empty for nil, which stands for a deleted queue.
func (v *VHost) sourcesOf(q *Queue) (sources []auth.Question) {
	if q == nil {
		return nil
	}
	t, cfg := v.Table(), q.Config()
	if cfg.Subscribed != nil {
		return []auth.Question{{Kind: auth.Queue, Op: auth.Read, Name: cfg.Subscribed.Stream}}
	}
	for b := range t.BindingsToQueue(cfg.Name) {
		if b.Source != "" {
			sources = appendSources(sources, t, b)
		}
	}
	return sources
}

// appendSources appends the read permissions that a binding requires.
func appendSources(sources []auth.Question, t *exchange.Table, b exchange.Binding) []auth.Question {
	sources = append(sources, auth.Question{Kind: auth.Exchange, Op: auth.Read, Name: b.Source})
	if x, ok := t.Exchange(b.Source); ok && x.RoutingType() == "topic" {
		sources = append(sources, auth.Question{Kind: auth.Topic, Op: auth.Read, Name: b.Source, Key: b.Key})
	}
	return sources
}

// reviewRights ends what c may no longer do.
func (b *Broker) reviewRights(c connection.Client, review *auth.Review) {
	switch r := b.revoked(c, review); {
	case r.Connection != nil:
		c.Close(r.Reason())
	case len(r.Read)+len(r.Write) > 0:
		c.Revoke(r)
	}
}

// rightsChanged reviews the clients of the users whose rights have just changed. It does not wait for the review.
func (b *Broker) rightsChanged(entries []auth.Entry) {
	users := map[string]bool{}
	for _, e := range entries {
		for _, user := range auth.Affected(e) {
			if b.Clients.HasUser(user) {
				users[user] = true
			}
		}
	}
	if len(users) == 0 {
		return
	}
	b.logState.background(func() { // ends when it is done; it waits for no back end
		for _, c := range b.Clients.Unsorted() {
			if users[c.User()] && !c.Connection().Login.HasRemoteRights() {
				b.reviewRights(c, new(auth.Review))
			}
		}
	})
}

// reviewRightsIn reviews the clients of a vhost, after a queue has got another name. It does not wait for the review.
func (b *Broker) reviewRightsIn(v *VHost) {
	b.logState.background(func() { // ends with the last answer, or when the back ends are closed
		var review auth.Review
		for _, c := range b.Clients.Unsorted() {
			if c.VHost() == v.Name {
				b.reviewRights(c, &review)
			}
		}
	})
}

// Limits for the pause between two reviews of the clients with remote rights.
const (
	reviewPauseMin = 10 * time.Second
	reviewPauseMax = 5 * time.Minute // a review is also slow when a back end is silent
)

// remoteReviews is the state of these periodic reviews, which run only while there are such clients.
type remoteReviews struct {
	scheduled atomic.Bool // the next review has a timer, or is running
	wanted    atomic.Bool // there has been such a client since the last review began
}

// WatchRights makes sure that the client of a session is reviewed periodically, if it has remote rights. Call it after
// OpenClient, and after each further login of the connection.
func (b *Broker) WatchRights(login *auth.Session) {
	if login.HasRemoteRights() {
		b.reviews.wanted.Store(true)
		b.scheduleReview(reviewPauseMin)
	}
}

func (b *Broker) scheduleReview(after time.Duration) {
	if b.reviews.wanted.Load() && b.reviews.scheduled.CompareAndSwap(false, true) {
		time.AfterFunc(after, b.reviewRemoteRights) // ends with the last answer, or when the back ends are closed
	}
}

// reviewRemoteRights asks one question at a time, and then pauses nine times as long as the review has taken. The pause
// bounds the load on a back end, however many clients there are.
func (b *Broker) reviewRemoteRights() {
	b.reviews.wanted.Store(false)
	begun := time.Now()
	var review auth.Review
	for _, c := range b.Clients.Unsorted() {
		if c.Connection().Login.HasRemoteRights() {
			b.reviews.wanted.Store(true)
			b.reviewRights(c, &review)
		}
	}
	b.reviews.scheduled.Store(false)
	b.scheduleReview(min(max(reviewPauseMin, 9*time.Since(begun)), reviewPauseMax))
}
