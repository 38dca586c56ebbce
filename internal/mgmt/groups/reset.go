package groups

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue"
)

// A Move is the change of one position by a reset.
type Move struct {
	Position // before the reset
	In       *broker.Queue
	To       int64 // the offset to read next
}

// reset moves a group to a place in all its topics, or in one. With dry_run it only says what would change.
func (api *API) reset(r *rest.Request) error {
	if err := r.OnlyQuery(); err != nil { // dry_run in the query must not reset for real
		return err
	}
	b := r.ReadJSON()
	b.Only("to", "topic", "dry_run")
	b.Require("to")
	only, dryRun := b.String("topic", ""), b.Bool("dry_run", false)
	to, err := inspect.ParseBound(fmt.Sprint(b.Members["to"]), clock.Now())
	if err != nil || to == (inspect.Bound{}) {
		b.Fail("to must be first, next, an offset, a time like 2026-12-25T14:00:00Z, or an age like 1h")
	}
	if b.Err != nil {
		return b.Err
	}
	g, err := api.find(r)
	if err != nil {
		return err
	}
	apply, err := api.resetOf(r, g)
	if err != nil {
		return err
	}
	moves, err := plan(r.Access(), g, only, to)
	if err != nil {
		return err
	}
	if err := apply(moves, dryRun); err != nil {
		return err
	}
	return r.WriteObject(func(e *view.Encoder) { writeMoves(e, moves, dryRun) })
}

// resetOf returns the function that carries out a reset of g.
func (api *API) resetOf(r *rest.Request, g *Group) (func(moves []Move, dryRun bool) error, error) {
	kind := api.kindOf(g)
	switch _, _, whole := g.Lag(); {
	case !whole:
		return nil, rest.NewError(http.StatusServiceUnavailable, "unavailable",
			"a partition of the group has no leader")
	case g.Kind == subscriptionKind || g.Prefix != "":
		return func(moves []Move, dryRun bool) error { return rewind(r, moves, dryRun) }, nil
	case kind.Reset == nil:
		return nil, rest.BadRequest("a group of the kind %s cannot be reset", g.Kind)
	}
	return func(moves []Move, dryRun bool) error { return kind.Reset(r.Access(), g, moves, dryRun) }, nil
}

// plan returns the moves of g to a place, in all its topics or only in one. It checks that the user may read them.
func plan(a broker.Access, g *Group, only string, to inspect.Bound) (moves []Move, err error) {
	for _, p := range slices.Concat(g.Positions, unread(a.VHost, g)) {
		q := streamNamed(a.VHost, p.Stream)
		if q == nil || only != "" && p.Topic != only {
			continue
		}
		if err := a.MayBrowse(q); err != nil {
			return nil, err
		}
		offset, err := to.OffsetIn(q)
		if err != nil {
			return nil, err
		}
		moves = append(moves, Move{p, q, int64(offset)})
	}
	if len(moves) == 0 {
		return nil, rest.BadRequest("the group has no position in a topic%s", strings.TrimRight(" "+only, " "))
	}
	return moves, nil
}

// unread returns the partitions of the topics of g in which a group with committed offsets has no position yet.
func unread(v *broker.VHost, g *Group) (list []Position) {
	known := map[string]bool{}
	for _, p := range g.Positions {
		known[p.Stream] = true
	}
	for _, name := range g.Topics {
		t := topic.Find(v, name)
		for i := 0; t != nil && g.Queue == "" && g.Prefix == "" && i < len(t.Partitions); i++ {
			if q := t.Partitions[i]; q != nil && !known[q.Name()] {
				list = append(list, Position{Topic: name, Partition: i, Stream: q.Name(), Offset: -1})
			}
		}
	}
	return list
}

// rewind resets subscriptions, each partition on its leader. They can only go back, so those behind the place stay.
func rewind(r *rest.Request, moves []Move, dryRun bool) error {
	for i := range moves {
		m := &moves[i]
		m.To = min(m.To, m.Offset)
		if err := r.Access().MayRead(auth.Queue, m.Queue); err != nil {
			return err
		}
	}
	for _, m := range moves {
		if dryRun || m.To == m.Offset {
			continue
		}
		if err := rewindOne(r, &m); err != nil {
			return rest.Conflict(fmt.Errorf("partition %d of '%s' and those after it are not reset: %w",
				m.Partition, m.Topic, err))
		}
	}
	return nil
}

func rewindOne(r *rest.Request, m *Move) error {
	if m.Node == r.Node() {
		q, err := r.Access().ReadableQueue(m.Queue)
		if err != nil {
			return err
		}
		if parts := q.Partitions(); m.Part != nil && *m.Part < len(parts) {
			q = parts[*m.Part]
		}
		ctx, done := r.UntilStopped()
		defer done()
		_, err = r.Access().Rewind(ctx, q, queue.Target{Offset: m.To}, false)
		return err
	}
	request := rest.PeerRequest{
		Method: http.MethodPost, Path: "/api" + client.Path("queues", r.VHost.Name, m.Queue, "rewind"),
		Query: url.Values{}, Body: fmt.Appendf(nil, `{"to":%d}`, m.To),
	}
	if m.Part != nil {
		request.Query.Set("partition", strconv.Itoa(*m.Part))
	}
	for _, res := range r.Ask([]string{m.Node}, request) {
		if res.Status == http.StatusOK {
			return nil
		}
		var refusal struct{ Reason string }
		if json.Unmarshal(res.Body, &refusal) == nil {
			return errors.New(refusal.Reason)
		}
	}
	return rest.ErrPeerUnreachable
}

func writeMoves(e *view.Encoder, moves []Move, dryRun bool) {
	var repeated, skipped int64
	for _, m := range view.Objects(e, "partitions", moves) {
		e.String("topic", m.Topic)
		e.Int("partition", int64(m.Partition))
		if m.Offset >= 0 {
			e.Int("offset", m.Offset)
			repeated, skipped = repeated+max(0, m.Offset-m.To), skipped+max(0, m.To-m.Offset)
		}
		e.Int("new_offset", m.To)
	}
	e.Int("repeated", repeated)
	e.Int("skipped", skipped)
	e.Bool("dry_run", dryRun)
}
