package messages

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue/system"
)

// delayedReadTimeout limits the time for reading the messages of one response.
const delayedReadTimeout = 30 * time.Second

var errDelayedUnavailable = rest.NewError(http.StatusServiceUnavailable, "unavailable",
	"no node serves the exchange's delayed messages now")

// A delayedMessage is a message that an exchange delays.
type delayedMessage struct {
	system.DelayPlace
	message *amqp.Message
}

// browseDelayed returns the messages that an x-delayed-message exchange delays, in the order of their due times.
func browseDelayed(r *rest.Request) error {
	name := r.ExchangeParam("exchange")
	q := r.VHost.DelayQueue(name)
	if q == nil {
		return rest.ErrNotFound
	}
	if err := r.Access().MayReceive(name, "#"); err != nil {
		return err
	}
	switch leader := r.Copies(q).Leader; {
	case !q.StatsSnapshot().Proxied:
		return writeDelayed(r, system.DelaysOf(q.Queue))
	case leader != "" && leader != r.Node() && !r.Forwarded():
		return r.Forward(leader)
	}
	return errDelayedUnavailable
}

func writeDelayed(r *rest.Request, delays system.Delays) error {
	encode, truncate, err := ParsePayloadOptions(r)
	if err != nil {
		return err
	}
	count, err := r.QueryInt("count", 50, 1, MaxBrowse)
	if err != nil {
		return err
	}
	after, err := parseDelayPlace(r.URL.Query().Get("next"))
	if err != nil {
		return err
	}
	places, err := delays.After(after, int(count)+1) // one more shows whether there is a next page
	if err != nil {
		return err
	}
	list, examined, err := readDelayed(r, delays, places[:min(int(count), len(places))])
	defer func() {
		for _, d := range list {
			d.message.Release(1)
		}
	}()
	if err != nil {
		return err
	}
	return r.WriteObject(func(e *view.Encoder) {
		for _, d := range view.Objects(e, "messages", list) {
			e.String("id", formatDelayPlace(d.DelayPlace))
			e.Int("due_at", d.Due)
			e.Int("payload_bytes", int64(d.message.Size))
			e.String("exchange", string(d.message.Exchange()))
			e.String("routing_key", string(d.message.RoutingKey()))
			WriteContent(e, d.message, encode, truncate)
		}
		if examined < len(places) {
			e.String("next", formatDelayPlace(places[examined-1]))
		} else {
			e.Null("next")
		}
	})
}

// readDelayed reads the messages at the first places, as many as fit into a response. The caller must release the
// messages, even after an error.
func readDelayed(
	r *rest.Request, delays system.Delays, places []system.DelayPlace,
) (list []delayedMessage, examined int, err error) {
	untilStopped, done := r.UntilStopped()
	defer done()
	ctx, cancel := context.WithTimeout(untilStopped, delayedReadTimeout)
	defer cancel()
	for room := max(MessageBytesMax(r), 1); examined < len(places) && room > 0; examined++ {
		m, err := delays.Message(ctx, places[examined])
		switch {
		case err != nil && ctx.Err() != nil:
			return list, examined, errDelayedUnavailable
		case err != nil:
			return list, examined, err
		case m != nil:
			list = append(list, delayedMessage{places[examined], m})
			room -= int64(m.Footprint())
		}
	}
	return list, examined, nil
}

func formatDelayPlace(p system.DelayPlace) string { return fmt.Sprintf("%d-%d", p.Due, p.Seq) }

// parseDelayPlace parses the result of formatDelayPlace; "" is the place before all messages.
func parseDelayPlace(text string) (p system.DelayPlace, err error) {
	if text == "" {
		return p, nil
	}
	if _, err := fmt.Sscanf(text, "%d-%d", &p.Due, &p.Seq); err != nil || formatDelayPlace(p) != text {
		return p, rest.BadRequest("invalid value of next: '%s'", text)
	}
	return p, nil
}
