package operations

import (
	"errors"
	"net/http"
	"strconv"

	"github.com/warrenmq/warren/internal/broker/quarantine"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// listQuarantined lists the messages on this node that wait outside their queues.
func listQuarantined(r *rest.Request) error {
	put := func(e *view.Encoder, q quarantine.Info) {
		e.Uint("id", q.ID)
		e.String("kind", q.Kind)
		e.String("vhost", q.VHost)
		e.String("name", q.Name)
		e.Int("messages", int64(q.Messages))
		e.Int("disk_bytes", q.Bytes)
		e.Bool("in_doubt", q.Divergent)
	}
	return rest.WriteList(r, view.Source[quarantine.Info]{Items: r.Broker().Logs.Quarantined(), Put: put})
}

// restoreQuarantined publishes quarantined messages to their own queue, or to the queue that the body names.
func restoreQuarantined(r *rest.Request) error {
	b := r.ReadJSON()
	vhost, name := b.String("vhost", "/"), b.String("queue", "")
	if b.Err != nil {
		return b.Err
	}
	ctx, stop := r.UntilStopped()
	defer stop()
	n, err := r.Broker().RestoreQuarantined(ctx, quarantineID(r), vhost, name)
	if err != nil {
		return quarantineError(err)
	}
	return r.WriteObject(func(e *view.Encoder) { e.Int("messages", int64(n)) })
}

func discardQuarantined(r *rest.Request) error {
	if err := r.Broker().Logs.DiscardQuarantined(quarantineID(r)); err != nil {
		return quarantineError(err)
	}
	return r.NoContent()
}

// quarantineID returns the id in the path. If the id is no number the result is 0, which no log has.
func quarantineID(r *rest.Request) uint64 {
	id, _ := strconv.ParseUint(r.Param("id"), 10, 64)
	return id
}

func quarantineError(err error) error {
	if errors.Is(err, quarantine.ErrNotFound) {
		return rest.NewError(http.StatusNotFound, "not_found", err.Error())
	}
	return rest.NewError(http.StatusConflict, "refused", err.Error())
}
