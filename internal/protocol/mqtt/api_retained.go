package mqtt

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/mgmt/messages"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	jsonview "github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/protocol/mqtt/packet"
	"github.com/warrenmq/warren/internal/protocol/mqtt/state"
)

// listRetained returns a page of MQTT's retained messages, in the order of their topics.
func (api messageAPI) listRetained(r *rest.Request) error {
	encode, truncate, err := messages.ParsePayloadOptions(r)
	if err != nil {
		return err
	}
	count, err := r.QueryInt("count", 50, 1, messages.MaxBrowse)
	filter := cmp.Or(r.URL.Query().Get("filter"), "#")
	if err := cmp.Or(err, checkQueryFilter(filter)); err != nil {
		return err
	}
	var list []state.Retained
	defer func() { state.ReleaseRetained(list) }()
	ctx, done := r.UntilStopped()
	defer done()
	next, room := "", max(messages.MessageBytesMax(r), 1)
	err = state.EachRetained(ctx, r.Access(), filter, r.URL.Query().Get("next"), func(m state.Retained) bool {
		if len(list) == int(count) || room <= 0 {
			next = m.Topic
			return false
		}
		m.Message.Retain(1)
		list, room = append(list, m), room-int64(m.Message.Footprint())
		return true
	})
	if err != nil {
		return retainedError(err)
	}
	return r.WriteObject(func(e *jsonview.Encoder) {
		for _, m := range jsonview.Objects(e, "messages", list) {
			writeRetained(e, m)
			messages.WriteContent(e, m.Message, encode, truncate)
			api.WriteDecoded(r, e, m.Message, truncate)
		}
		e.StringOrNull("next", next)
	})
}

func writeRetained(e *jsonview.Encoder, m state.Retained) {
	e.String("topic", m.Topic)
	if m.Expires != 0 {
		e.Int("expires_at", m.Expires)
	} else {
		e.Null("expires_at")
	}
	e.Int("payload_bytes", int64(m.Message.Size))
	e.String("exchange", string(m.Message.Exchange()))
	e.String("routing_key", string(m.Message.RoutingKey()))
}

// clearRetained removes the retained messages that match a filter. The filter has no default, so that a mistyped
// parameter does not remove all messages.
func clearRetained(r *rest.Request) error {
	filter := r.URL.Query().Get("filter")
	if err := checkQueryFilter(filter); err != nil {
		return err
	}
	ctx, done := r.UntilStopped()
	defer done()
	cleared, forbidden, err := state.ClearMatching(ctx, r.Access(), filter)
	if cleared > 0 {
		r.Log().Info("retained messages cleared", "messages", cleared, "filter", filter,
			"vhost", r.VHost.Name, "user", r.User.UserName)
	}
	if err != nil {
		return retainedError(err)
	}
	return r.WriteObject(func(e *jsonview.Encoder) {
		e.Int("cleared", int64(cleared))
		e.Int("forbidden", int64(forbidden))
	})
}

// checkQueryFilter returns an error unless filter is a topic filter of MQTT 5 §4.7.1.
func checkQueryFilter(filter string) error {
	if filter == "" {
		return rest.BadRequest("the filter is missing; '#' matches all topics")
	}
	if !packet.IsFilter([]byte(filter)) {
		return rest.BadRequest("invalid filter '%s': '+' and '#' must be whole levels, and '#' the last", filter)
	}
	return nil
}

// retainedError returns the response for an error of the MQTT store. Only a lack of permissions is the client's fault.
func retainedError(err error) error {
	e, ok := errors.AsType[*amqp.Error](err)
	if ok && e.Code == amqp.AccessRefused || errors.Is(err, context.Canceled) {
		return err
	}
	return rest.NewError(http.StatusServiceUnavailable, "unavailable",
		"no node serves the vhost's retained messages now")
}
