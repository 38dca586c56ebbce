package mgmt

import (
	"errors"
	"net/http"
	"strconv"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// quarantined lists the messages on this node that wait outside their queues.
func (r *request) quarantined() error {
	put := func(e *view.Encoder, q broker.Quarantined) {
		e.Uint("id", q.ID)
		e.String("kind", q.Kind)
		e.String("vhost", q.VHost)
		e.String("name", q.Name)
		e.Int("messages", int64(q.Messages))
		e.Int("disk_bytes", q.Bytes)
		e.Bool("in_doubt", q.InDoubt)
	}
	return list(r, view.Source[broker.Quarantined]{Items: r.srv.opt.Broker.Quarantined(), Put: put})
}

// restoreQuarantined publishes quarantined messages to their own queue, or to the one that the body names.
func (r *request) restoreQuarantined() error {
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	vhost, name := b.string("vhost", "/"), b.string("queue", "")
	if b.err != nil {
		return b.err
	}
	ctx, stop := r.untilStopped()
	defer stop()
	n, err := r.srv.opt.Broker.RestoreQuarantined(ctx, r.quarantineID(), vhost, name)
	if err != nil {
		return quarantineFault(err)
	}
	return r.object(func(e *view.Encoder) { e.Int("messages", int64(n)) })
}

func (r *request) discardQuarantined() error {
	if err := r.srv.opt.Broker.DiscardQuarantined(r.quarantineID()); err != nil {
		return quarantineFault(err)
	}
	return r.done()
}

// quarantineID returns the id in the path. If that is no number the result is 0, which no log has.
func (r *request) quarantineID() uint64 {
	id, _ := strconv.ParseUint(r.arg("id"), 10, 64)
	return id
}

func quarantineFault(err error) error {
	if errors.Is(err, broker.ErrNotQuarantined) {
		return &fault{http.StatusNotFound, "not_found", err.Error()}
	}
	return &fault{http.StatusConflict, "refused", err.Error()}
}
