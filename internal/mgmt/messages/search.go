package messages

import (
	"cmp"
	"context"
	"encoding/base64"
	"math"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/mgmt/payload"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// A selection is the parameters that searches and tails share.
type selection struct {
	inspect.Filter
	encode    bool
	truncate  int64
	undecoded int // bodies that a path could not look into
}

// selectionParameters are the parameters of a selection.
var selectionParameters = []string{"key", "path", "filter", "selector", "encoding", "truncate"}

// parseSelection parses a selection, and refuses any parameter but those and others.
func (api *API) parseSelection(r *rest.Request, others ...string) (s *selection, err error) {
	if err := r.OnlyQuery(append(others, selectionParameters...)...); err != nil {
		return nil, err
	}
	filter, err := parseFilter(r)
	if err != nil {
		return nil, err
	}
	s = &selection{Filter: *filter}
	s.encode, s.truncate, err = ParsePayloadOptions(r)
	if err != nil {
		return nil, err
	}
	key, path := r.URL.Query().Get("key"), r.URL.Query().Get("path")
	var condition *payload.Condition
	if path != "" {
		condition, err = payload.ParseCondition(path)
		if err != nil {
			return nil, rest.BadRequest("%v", err)
		}
	}
	if key == "" && path == "" {
		return s, nil
	}
	s.Also = func(m *amqp.Message) bool {
		if key != "" && string(keyOf(m)) != key {
			return false
		}
		if condition == nil {
			return true
		}
		json, err := api.asJSON(r.Context(), m)
		if err != nil {
			s.undecoded++
		}
		return condition.Matches(json)
	}
	return s, nil
}

func keyOf(m *amqp.Message) []byte {
	return amqp.KeyOf(m.Exchange(), m.RoutingKey(), amqp.Headers(m.Header))
}

func (api *API) decode(ctx context.Context, m *amqp.Message) (body []byte, d payload.Decoded, err error) {
	body = m.Body
	if len(m.More()) > 0 {
		body = m.AppendBody(nil)
	}
	var f amqp.Fields
	f.Parse(m.Header)
	d, err = api.Decoder.Decode(ctx, body, string(f[amqp.PropContentType]))
	return body, d, err
}

// asJSON returns the decoded body of m, or else the body itself if that is text.
func (api *API) asJSON(ctx context.Context, m *amqp.Message) ([]byte, error) {
	body, d, err := api.decode(ctx, m)
	if d.JSON != nil || err != nil {
		return d.JSON, err
	}
	return body, nil
}

// WriteDecoded writes the readable form of a body that is not text, or the reason why there is none. The members are
// Warren's own.
func (api *API) WriteDecoded(r *rest.Request, e *view.Encoder, m *amqp.Message, truncate int64) {
	if truncate == 0 {
		return
	}
	switch _, d, err := api.decode(r.Context(), m); {
	case err != nil:
		e.String("decoding_error", err.Error())
	case d.JSON != nil && e.Object("decoded"):
		e.String("format", d.Format)
		if d.SchemaID != 0 {
			e.Int("schema_id", int64(d.SchemaID))
		}
		e.String("json", strings.ToValidUTF8(string(d.JSON[:min(int64(len(d.JSON)), truncate)]), ""))
		e.End()
	}
}

// write writes the members of a message in a search or a tail.
func (api *API) write(r *rest.Request, e *view.Encoder, m *amqp.Message, s *selection) {
	if key := keyOf(m); payload.IsText(key) {
		e.StringOrNull("key", string(key))
	} else {
		e.String("key", base64.StdEncoding.EncodeToString(key))
		e.String("key_encoding", "base64")
	}
	e.String("exchange", string(m.Exchange()))
	e.String("routing_key", string(m.RoutingKey()))
	e.Int("payload_bytes", int64(m.Size))
	WriteContent(e, m, s.encode, s.truncate)
	api.WriteDecoded(r, e, m, s.truncate)
}

func (api *API) writeRecord(r *rest.Request, e *view.Encoder, record inspect.Record, s *selection) {
	e.Int("partition", int64(record.Partition))
	e.Uint("offset", record.Offset)
	e.Int("timestamp", record.Time)
	api.write(r, e, record.Message, s)
}

// chosenPartitions returns the partitions of t, with nil for those that the parameter partition leaves out. The user
// may read the others.
func chosenPartitions(r *rest.Request, all []*broker.Queue) ([]*broker.Queue, error) {
	only, err := r.QueryInt("partition", -1, 0, math.MaxInt32)
	if err != nil || only >= int64(len(all)) {
		return nil, rest.BadRequest("partition is a number from 0 to %d", len(all)-1)
	}
	chosen := make([]*broker.Queue, len(all))
	for i, q := range all {
		if q != nil && (only < 0 || only == int64(i)) {
			chosen[i], err = q, cmp.Or(err, r.Access().MayBrowse(q))
		}
	}
	return chosen, err
}

// searchTopic returns messages of all partitions, the newest first. A request has a time limit, so a search may need
// several, each with the value of next from the one before.
func (api *API) searchTopic(r *rest.Request, t *topic.Topic) error {
	s, err := api.parseSelection(r, "partition", "from", "until", "count", "next")
	if err != nil {
		return err
	}
	count, err := r.QueryInt("count", 50, 1, MaxBrowse)
	if err != nil {
		return err
	}
	partitions, err := chosenPartitions(r, t.Partitions)
	if err != nil {
		return err
	}
	c, err := topicCursor(r, partitions)
	if err != nil {
		return err
	}
	ctx, done := r.UntilStopped()
	defer done()
	list, err := inspect.SearchTopic(ctx, r.Access(), partitions, c, &s.Filter, int(count), MessageBytesMax(r))
	if err != nil {
		return err
	}
	defer inspect.ReleaseRecords(list)
	return r.WriteObject(func(e *view.Encoder) {
		for _, record := range view.Objects(e, "messages", list) {
			api.writeRecord(r, e, record, s)
		}
		e.Int("undecoded", int64(s.undecoded))
		e.Uint("left", c.Left())
		if c.Left() == 0 {
			e.Null("next")
		} else {
			e.String("next", c.String())
		}
	})
}

func topicCursor(r *rest.Request, partitions []*broker.Queue) (inspect.TopicCursor, error) {
	query, now := r.URL.Query(), clock.Now()
	if next := query.Get("next"); next != "" {
		c, err := inspect.ParseTopicCursor(next, len(partitions))
		if err != nil {
			return nil, rest.BadRequest("%v", err)
		}
		return c, nil
	}
	from, errFrom := inspect.ParseBound(query.Get("from"), now)
	until, errUntil := inspect.ParseBound(query.Get("until"), now)
	if err := cmp.Or(errFrom, errUntil); err != nil {
		return nil, rest.BadRequest("%v", err)
	}
	return inspect.NewTopicCursor(partitions, inspect.Range{From: from, Until: until})
}
