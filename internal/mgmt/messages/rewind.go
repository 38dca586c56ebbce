package messages

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue"
)

// rewind makes settled messages of a queue ready again, or with dry_run only counts the messages.
func rewind(r *rest.Request, q *broker.Queue) error {
	// The import has ?dry_run=true, and ignoring that parameter here would rewind for real.
	if r.URL.RawQuery != "" && r.URL.RawQuery != "partition="+r.URL.Query().Get("partition") {
		return rest.BadRequest("to and dry_run belong in the body, not in the query")
	}
	b := r.ReadJSON()
	b.Only("to", "dry_run")
	to, dry := targetMember(b, "to"), b.Bool("dry_run", false)
	if b.Err != nil {
		return b.Err
	}
	ctx, done := r.UntilStopped()
	defer done()
	result, err := r.Access().Rewind(ctx, q, to, dry)
	if err != nil {
		return err
	}
	return r.WriteObject(func(e *view.Encoder) {
		e.Int("messages", int64(result.Messages))
		e.Bool("dry_run", dry)
		if q.Config().Subscribed != nil {
			e.Int("offset", int64(result.From))
			e.Int("gone", int64(result.Gone))
		}
	})
}

// targetMember parses the place to which a queue is rewound. The member has no default.
func targetMember(b *rest.Body, name string) (to queue.Target) {
	switch v := b.Members[name].(type) {
	case int64:
		to.Offset = v
	case string:
		var err error
		to, err = inspect.ParseTarget(v, clock.Now())
		if err != nil {
			b.Fail("%s: %v", name, err)
		}
	default:
		b.Fail("%s must be a whole number, or a string with first, an offset, a time or an age", name)
	}
	return to
}
