package messages

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// purgeQueue drops all ready messages of a queue, or all that match a selector.
func purgeQueue(r *rest.Request, q *broker.Queue) error {
	if err := r.Access().MayBrowse(q); err != nil {
		return err
	}
	// A selector that is misspelt, or in the wrong place, must not purge everything.
	if err := r.OnlyQuery("selector"); err != nil {
		return err
	}
	if r.ReadJSON().Members["selector"] != nil {
		return rest.BadRequest("the selector belongs in the query")
	}
	if r.URL.Query().Has("selector") {
		return purgeMatching(r, q)
	}
	_, err := r.Access().Purge(q)
	return r.NoContentUnless(err)
}

// purgeMatching takes all steps of a purge with a selector.
func purgeMatching(r *rest.Request, q *broker.Queue) error {
	ctx, done := r.UntilStopped()
	defer done()
	total := 0
	for next := ""; ; {
		p, err := purgeOnLeaders(ctx, r, q, next)
		if err != nil && total > 0 {
			f := *rest.AsError(err)
			f.Reason = fmt.Sprintf("purged %d messages, then: %s", total, f.Reason)
			return &f
		}
		if err != nil {
			return err
		}
		total, next = total+p.Purged, p.Next
		if next == "" {
			return r.WriteObject(func(e *view.Encoder) { e.Int("purged", int64(total)) })
		}
	}
}

// purgeSome takes one step of a purge with a selector. The response contains the value for continuing.
func purgeSome(r *rest.Request) error {
	find := r.QueueOrPart
	if r.Forwarded() {
		find = r.QueuePart
	}
	q, err := find()
	if err != nil {
		return err
	}
	if err := r.OnlyQuery("selector", "next", "partition"); err != nil {
		return err
	}
	ctx, done := r.UntilStopped()
	defer done()
	step := purgeOnLeaders
	if r.Forwarded() {
		step = purgeHere
	}
	p, err := step(ctx, r, q, r.URL.Query().Get("next"))
	if err != nil {
		return err
	}
	return r.WriteObject(func(e *view.Encoder) {
		e.Int("purged", int64(p.Purged))
		e.StringOrNull("next", p.Next)
	})
}

// A purgeStep is the result of about two seconds of a purge with a selector.
type purgeStep struct {
	Purged int
	Next   string // "" at the end
}

// leaderRetryDelay is the time between attempts to reach a queue's leader.
const leaderRetryDelay = 50 * time.Millisecond

// purgeOnLeaders is purgeOnLeader for a queue that may be partitioned. The partitions are purged in turn, and next
// begins with the index of one.
func purgeOnLeaders(ctx context.Context, r *rest.Request, q *broker.Queue, next string) (purgeStep, error) {
	parts := q.Partitions()
	if parts == nil {
		return purgeOnLeader(ctx, r, q, next)
	}
	digits, next, _ := strings.Cut(cmp.Or(next, "0"), "/")
	index, err := strconv.Atoi(digits)
	if err != nil || index < 0 || index >= len(parts) {
		return purgeStep{}, rest.BadRequest("next is not from an earlier response")
	}
	p, err := purgeOnLeader(ctx, r, parts[index], next)
	if p.Next == "" {
		index++
	}
	if index < len(parts) {
		p.Next = fmt.Sprintf("%d/%s", index, p.Next)
	}
	return p, err
}

// purgeOnLeader takes the step that begins at next, "" for the first. The leader of a queue without clients may move at
// any time, and a step can be repeated without harm: so purgeOnLeader retries for some seconds.
func purgeOnLeader(ctx context.Context, r *rest.Request, q *broker.Queue, next string) (p purgeStep, err error) {
	for deadline := time.Now().Add(rest.AskTimeout); ctx.Err() == nil; {
		switch leader := r.Copies(q).Leader; {
		case leader == r.Node() || q.IsStream():
			p, err = purgeHere(ctx, r, q, next)
		case leader == "":
			err = errNoLeader
		default:
			p, err = purgeOn(ctx, r, leader, q, next)
		}
		if err == nil || rest.AsError(err).Status != http.StatusServiceUnavailable || time.Now().After(deadline) {
			return p, err
		}
		time.Sleep(leaderRetryDelay)
	}
	return p, rest.NewError(http.StatusServiceUnavailable, "unavailable", "the node stops") // or the client is gone
}

// purgeHere takes a step in a queue that this node leads.
func purgeHere(ctx context.Context, r *rest.Request, q *broker.Queue, next string) (purgeStep, error) {
	sel, err := requireSelector(r.URL.Query().Get("selector"))
	if err != nil {
		return purgeStep{}, err
	}
	c, err := cursorAt(r, q, startPosition{next: next, position: 1})
	if err != nil {
		return purgeStep{}, err
	}
	start := *c
	n, end, err := inspect.Purge(ctx, r.Access(), q, c, &inspect.Filter{Selector: sel})
	switch {
	case end:
		return purgeStep{n, ""}, nil
	case err == nil:
		return purgeStep{n, c.String()}, nil
	case n > 0: // report the purged messages; an error that lasts ends the next step
		return purgeStep{n, start.String()}, nil
	}
	return purgeStep{}, err
}

// purgeOn has another node take a step. The request never goes to the path contents: during an upgrade the other node
// might ignore the selector, and purge everything.
func purgeOn(ctx context.Context, r *rest.Request, node string, q *broker.Queue, next string) (p purgeStep, err error) {
	ctx, stop := context.WithTimeout(ctx, rest.ForwardTimeout)
	defer stop()
	query := url.Values{"selector": {r.URL.Query().Get("selector")}, "next": {next}}
	if index, ok := q.PartitionIndex(); ok {
		query.Set("partition", strconv.Itoa(index))
	}
	res, err := r.Send(ctx, node, rest.PeerRequest{
		Method: http.MethodDelete,
		Path:   "/api/queues/" + url.PathEscape(r.VHost.Name) + "/" + url.PathEscape(q.Config().Name) + "/messages",
		Query:  query,
	}, nil)
	if err != nil {
		return p, rest.ErrPeerUnreachable
	}
	defer res.Body.Close()
	var a struct {
		purgeStep
		Error, Reason string
	}
	err = json.NewDecoder(io.LimitReader(res.Body, rest.MaxBody)).Decode(&a)
	switch {
	case res.StatusCode == http.StatusMethodNotAllowed:
		return p, rest.NewError(http.StatusNotImplemented, "not_implemented",
			"the queue's leader, "+node+", has a version without selectors")
	case err != nil:
		return p, rest.ErrPeerUnreachable
	case res.StatusCode != http.StatusOK:
		return p, rest.NewError(res.StatusCode, a.Error, a.Reason)
	}
	return a.purgeStep, nil
}
