package shovel

import (
	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/selector"
)

// selectorText returns the source's selector as it is written, "" if there is none.
func (d definition) selectorText() string {
	text, ok := d.text("src-selector")
	if !ok {
		text, _ = d.table("src-consumer-args")[link.SelectorArg].(string)
	}
	return text
}

// A selection says who applies a shovel's selector. At most one field is not nil.
type selection struct {
	consumer *selector.Selector // the source, whose queue keeps the other messages
	own      *selector.Selector // the shovel, which drops the other messages from its own queue
}

// selection returns the selection for the source c, or an error if that cannot do its part.
func (d definition) selection(c *link.Conn) (selection, error) {
	sel, err := selector.Parse(d.selectorText())
	if sel == nil {
		return selection{}, err
	}
	if _, queue := d.text("src-queue"); queue {
		return selection{consumer: sel}, c.CheckSelects()
	}
	return selection{own: sel}, nil
}

// args returns the consumer's arguments, given those of the definition, which it changes.
func (s selection) args(args client.Table) client.Table {
	delete(args, link.SelectorArg)
	if s.consumer != nil {
		args[link.SelectorArg] = s.consumer.String()
	}
	return args
}
