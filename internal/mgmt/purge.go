package mgmt

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// purgeQueue drops all ready messages of a queue, or all that match a selector.
func (r *request) purgeQueue() error {
	q, err := r.queue()
	if err != nil {
		return err
	}
	if err := r.access().MayBrowse(q); err != nil {
		return err
	}
	// A selector that is misspelt, or in the wrong place, must not purge everything.
	if err := r.onlyQuery("selector"); err != nil {
		return err
	}
	if b, err := r.body(maxBody); err == nil && b.members["selector"] != nil {
		return badRequest("the selector belongs in the query")
	}
	if r.URL.Query().Has("selector") {
		return r.purgeMatching(q)
	}
	if _, err := q.Purge(); err != nil {
		return err
	}
	return r.done()
}

// onlyQuery returns an error if the query has a parameter twice, or one with another name.
func (r *request) onlyQuery(known ...string) error {
	query := r.URL.Query()
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if !slices.Contains(known, name) {
			return badRequest("there is no '%s', only %q", name, known)
		}
		if len(query[name]) > 1 {
			return badRequest("%s is given twice", name)
		}
	}
	return nil
}

// purgeMatching takes all steps of a purge with a selector.
func (r *request) purgeMatching(q *broker.Queue) error {
	ctx, done := r.whileWanted()
	defer done()
	total := 0
	for next := ""; ; {
		p, err := r.purgeAtLeader(ctx, q, next)
		if err != nil && total > 0 {
			f := *asFault(err)
			f.reason = fmt.Sprintf("purged %d messages, then: %s", total, f.reason)
			return &f
		}
		if err != nil {
			return err
		}
		total, next = total+p.Purged, p.Next
		if next == "" {
			return r.object(func(e *view.Encoder) { e.Int("purged", int64(total)) })
		}
	}
}

// purgeSome takes one step of a purge with a selector. The answer contains the value for continuing.
func (r *request) purgeSome() error {
	q, err := r.queue()
	if err != nil {
		return err
	}
	if err := r.onlyQuery("selector", "next"); err != nil {
		return err
	}
	ctx, done := r.whileWanted()
	defer done()
	step := r.purgeAtLeader
	if r.near {
		step = r.purgeHere
	}
	p, err := step(ctx, q, r.URL.Query().Get("next"))
	if err != nil {
		return err
	}
	return r.object(func(e *view.Encoder) {
		e.Int("purged", int64(p.Purged))
		if p.Next == "" {
			e.Null("next")
		} else {
			e.String("next", p.Next)
		}
	})
}

// A purgeStep is the result of about two seconds of a purge with a selector.
type purgeStep struct {
	Purged int
	Next   string // "" at the end
}

// leaderPause is the time between attempts to reach a queue's leader.
const leaderPause = 50 * time.Millisecond

// purgeAtLeader takes the step that begins at next, "" for the first. The leader of a queue without clients may move at
// any time, and a step can be repeated without harm: so it tries for some seconds.
func (r *request) purgeAtLeader(ctx context.Context, q *broker.Queue, next string) (p purgeStep, err error) {
	for late := time.Now().Add(askLimit); ctx.Err() == nil; {
		switch leader := r.copies(q).Leader; {
		case leader == r.srv.opt.Node || q.IsStream():
			p, err = r.purgeHere(ctx, q, next)
		case leader == "":
			err = errUnserved
		default:
			p, err = r.purgeOn(ctx, leader, q, next)
		}
		if err == nil || asFault(err).status != http.StatusServiceUnavailable || time.Now().After(late) {
			return p, err
		}
		time.Sleep(leaderPause)
	}
	return p, &fault{http.StatusServiceUnavailable, "unavailable", "the node stops"} // or the client is gone
}

// purgeHere takes a step in a queue that this node leads.
func (r *request) purgeHere(ctx context.Context, q *broker.Queue, next string) (purgeStep, error) {
	sel, err := needSelector(r.URL.Query().Get("selector"))
	if err != nil {
		return purgeStep{}, err
	}
	c, err := r.cursorAt(q, startingPoint{next: next, position: 1})
	if err != nil {
		return purgeStep{}, err
	}
	start := *c
	n, end, err := inspect.Purge(ctx, r.access(), q, c, &inspect.Filter{Selector: sel})
	switch {
	case end:
		return purgeStep{n, ""}, nil
	case err == nil:
		return purgeStep{n, c.String()}, nil
	case n > 0: // report them; an error that lasts ends the next step
		return purgeStep{n, start.String()}, nil
	}
	return purgeStep{}, err
}

// purgeOn has another node take a step. It never asks for contents: during an upgrade that node might ignore the
// selector, and purge everything.
func (r *request) purgeOn(ctx context.Context, node string, q *broker.Queue, next string) (p purgeStep, err error) {
	ctx, stop := context.WithTimeout(ctx, relayLimit)
	defer stop()
	res, err := r.send(ctx, node, question{
		method: http.MethodDelete,
		path:   "/api/queues/" + url.PathEscape(r.vhost.Name) + "/" + url.PathEscape(q.Config().Name) + "/messages",
		query:  url.Values{"selector": {r.URL.Query().Get("selector")}, "next": {next}},
	}, nil)
	if err != nil {
		return p, errSilent
	}
	defer res.Body.Close()
	var a struct {
		purgeStep
		Error, Reason string
	}
	err = json.NewDecoder(io.LimitReader(res.Body, maxBody)).Decode(&a)
	switch {
	case res.StatusCode == http.StatusMethodNotAllowed:
		return p, &fault{http.StatusNotImplemented, "not_implemented",
			"the queue's leader, " + node + ", has a version without selectors"}
	case err != nil:
		return p, errSilent
	case res.StatusCode != http.StatusOK:
		return p, &fault{res.StatusCode, a.Error, a.Reason}
	}
	return a.purgeStep, nil
}
