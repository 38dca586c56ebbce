package groups

import (
	"encoding/json"
	"time"

	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/table"
)

// A Client makes requests to a coordinator, whichever node leads it. Any goroutine but a runner may use a Client.
type Client struct{ engine *engine }

// ClientOf returns the Client for q, whose engine must be from Engine.
func ClientOf(q *queue.Queue) Client { return Client{q.Engine().(*engine)} }

// Do makes a request, and waits for the response. If late fires first the code is NotCoordinator, and the request may
// still take effect.
func (c Client) Do(r *Request, late <-chan time.Time) Response {
	text, _ := json.Marshal(r) // cannot fail for this type
	if r.Operation.writes() {
		return Response{Code: Code(table.Write(c.engine.host, text, late, queue.Refusal(NotCoordinator)))}
	}
	var response Response
	if answer, err := c.engine.host.Ask(text, late); err != nil || json.Unmarshal(answer, &response) != nil {
		return Response{Code: NotCoordinator}
	}
	return response
}

// Rebalancing reports whether a group has been rebalancing on this node in the last seconds. The steps of a rebalance
// are not in the log, so with another leader the members would have to join again. Rebalancing does not block.
func (c Client) Rebalancing() bool {
	const recent = 5000 // milliseconds
	return !clock.Elapsed(clock.Millis(), c.engine.rebalancedAt.Load()+recent, recent)
}

// Oldest returns the oldest open transaction as of a moment ago; nil if there is none, or if this node does not lead.
// Oldest does not block.
func (c Client) Oldest() *Transaction { return c.engine.oldest.Load() }

// WithoutGroups returns the response of a coordinator that has no groups, to a request that creates none.
func WithoutGroups(r *Request) Response {
	switch r.Operation {
	case List, DescribeTransaction, FindTransaction, ListTransactions:
		return Response{}
	case Describe, DeleteOffsets, DeleteGroup:
		return Response{Code: NotFound}
	}
	return Response{Code: UnknownMember}
}
