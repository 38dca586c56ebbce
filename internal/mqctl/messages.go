package mqctl

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var messageVerbs = append([]verb{
	{name: "list_dead_letters", group: "Queues", args: "<queue> [<column>] ...",
		about: "Lists the origins and reasons of the dead letters in a queue",
		columns: []column{
			{name: "queue"}, {name: "reason"}, {name: "messages"}, {name: "message_bytes"},
			{"oldest", since("oldest")}, {"newest", since("newest")},
		},
		defaults: "queue reason messages oldest newest",
		flags:    []cli.Flag{selectorFlag, partitionFilterFlag},
		run:      listDeadLetters},
	{name: "move_messages", group: "Queues", args: "<queue> [<destination>]",
		about: "Moves or copies messages from one queue to another",
		more: `
A message is removed only after the other queue has stored it. Unacknowledged messages stay, and so do the remaining
ones if the other queue is full and has the overflow reject-publish. With drop-head, the default, a full queue drops its
oldest messages instead. Dead letters can return to their original queues. For streams, see replay_stream.
The partitions of a queue are processed one after the other, and --limit applies to all partitions together.

    $ mqctl move_messages orders orders.parked --key 'order.eu.#'
    $ mqctl move_messages orders orders.parked --selector "region = 'eu' AND amount > 100"
    $ mqctl move_messages dead --to-origin --died-in orders --reason rejected --dry-run
    $ mqctl move_messages dead --to-origin --died-from yesterday --died-until today`,
		flags: append([]cli.Flag{&cli.BoolFlag{Name: "copy", Usage: "copy instead of moving"}, partitionFilterFlag},
			transferFlags...),
		run: moveMessages},
}, replayVerbs...)

var selectorFlag = &cli.StringFlag{Name: "selector",
	Usage: "only messages whose headers and properties meet this `CONDITION`, a JMS selector"}

// filterFlags are the options that select messages. call.filter reads all of these options except the selector.
var filterFlags = []cli.Flag{
	selectorFlag,
	&cli.StringFlag{Name: "key",
		Usage: "only messages with this routing `KEY`; * and # match words, as in a topic exchange"},
	&cli.StringSliceFlag{Name: "header",
		Usage: "only messages with this header: `NAME=VALUE`, or NAME for any value"},
	&cli.StringFlag{Name: "died-in", Usage: "only messages last dead-lettered from this `QUEUE`"},
	&cli.StringFlag{Name: "reason",
		Usage: "only messages dead-lettered for this `REASON`: rejected, expired, maxlen, delivery_limit or undecided"},
	&cli.StringFlag{Name: "died-from", Usage: "only messages dead-lettered since a `TIME`, such as yesterday or 2h"},
	&cli.StringFlag{Name: "died-until", Usage: "only messages dead-lettered before a `TIME`, such as today"},
}

// transferFlags are the options that call.transferRequest reads.
var transferFlags = slices.Concat([]cli.Flag{
	&cli.BoolFlag{Name: "to-origin",
		Usage: "return each dead letter to the queue that it last came from, without its x-death header"},
	&cli.StringFlag{Name: "to-exchange", Usage: "publish to this `EXCHANGE` instead of a queue"},
	&cli.StringFlag{Name: "routing-key", Usage: "replace the routing `KEY`"},
}, filterFlags, []cli.Flag{
	&cli.IntFlag{Name: "limit", Usage: "maximum `NUMBER` of messages"},
	&cli.BoolFlag{Name: "dry-run", Usage: "only count the messages"},
})

// since returns a column that formats a time in seconds as text.
func since(name string) func(object) any {
	return func(o object) any {
		n := number(o[name])
		if n == 0 {
			return ""
		}
		return time.Unix(n, 0).Format(time.DateTime)
	}
}

func listDeadLetters(c *call) error {
	name := c.args[0]
	c.args = c.args[1:]
	columns, err := c.choose()
	if err != nil {
		return err
	}
	c.say("Listing dead letters of queue '%s' in vhost '%s' ...", name, c.vhost)
	parts, err := c.partitions(name)
	if err != nil {
		return err
	}
	var all []object
	for _, p := range parts {
		for query := (url.Values{"selector": {c.flags.String("selector")}}); ; {
			a, err := get[object](c, p.in(path("queues", c.vhost, name, "dead-letters")+"?"+query.Encode()))
			if err != nil {
				return notFound(err)
			}
			all = append(all, objects(a["dead_letters"])...)
			if a["next"] == nil {
				break
			}
			query.Set("next", text(a, "next"))
		}
	}
	return c.list(columns, merged(all, []string{"queue", "reason"}, joins{
		"messages": plus, "message_bytes": plus, "oldest": smaller, "newest": larger,
	}))
}

// joins has the functions that combine the numbers of two objects, by the name of the member.
type joins map[string]func(a, b int64) int64

// merged combines the objects that have the same values for the members in key. It changes the first of these objects.
func merged(all []object, key []string, how joins) (out []object) {
	known := map[string]object{}
	for _, o := range all {
		id := ""
		for _, name := range key {
			id += compact(o[name])
		}
		first := known[id]
		if first == nil {
			known[id] = o
			out = append(out, o)
			continue
		}
		for name, join := range how {
			first[name] = json.Number(fmt.Sprint(join(number(first[name]), number(o[name]))))
		}
	}
	return out
}

func plus(a, b int64) int64    { return a + b }
func smaller(a, b int64) int64 { return min(a, b) }
func larger(a, b int64) int64  { return max(a, b) }

// transferRequest returns the body of a request for moving or copying messages.
func (c *call) transferRequest() (object, error) {
	f, to := c.flags, object{}
	if len(c.args) > 1 {
		to["queue"] = c.args[1]
	}
	if f.IsSet("to-exchange") {
		to["exchange"] = f.String("to-exchange")
	}
	if f.Bool("to-origin") {
		to["origin"] = "queue"
	}
	if len(to) != 1 {
		return nil, c.badArguments(exitUsage, "it takes one of <destination>, --to-exchange and --to-origin")
	}
	if f.IsSet("routing-key") {
		to["routing_key"] = f.String("routing-key")
	}
	what := object{"to": to, "filter": c.filter(), "dry_run": f.Bool("dry-run")}
	if f.IsSet("selector") {
		what["selector"] = f.String("selector")
	}
	if f.IsSet("limit") {
		what["count"] = f.Int("limit")
	}
	return what, nil
}

// filter returns the filter for messages.
func (c *call) filter() object {
	f, filter := c.flags, object{}
	for flag, member := range map[string]string{"key": "routing_key", "died-in": "queue", "reason": "reason"} {
		if f.IsSet(flag) {
			filter[member] = f.String(flag)
		}
	}
	if from, until := bounds(f.String("died-from"), f.String("died-until"), time.Now()); from+until != "" {
		filter["died_from"], filter["died_until"] = from, until
	}
	headers := object{}
	for _, h := range f.StringSlice("header") {
		if name, value, ok := strings.Cut(h, "="); ok {
			headers[name] = value
		} else {
			headers[h] = nil
		}
	}
	filter["headers"] = headers
	return filter
}

// queueType returns the type of a queue, and an error if it does not exist.
func (c *call) queueType(name string) (string, error) {
	q, err := get[object](c, path("queues", c.vhost, name)+"?columns=type")
	if client.Refused(err) == http.StatusNotFound {
		return "", failed(exitUnavailable, "no queue '%s' in vhost '%s'", name, c.vhost)
	}
	return text(q, "type"), err
}

func moveMessages(c *call) error {
	name, f := c.args[0], c.flags
	what, err := c.transferRequest()
	if err != nil {
		return err
	}
	verb, done := "move", "Moved"
	if f.Bool("copy") {
		verb, done = "copy", "Copied"
	}
	if f.Bool("dry-run") {
		done = "Would " + verb
	}
	c.say("Messages of queue '%s' in vhost '%s' ...", name, c.vhost)
	if kind, err := c.queueType(name); err != nil {
		return err
	} else if kind == "stream" {
		return failed(exitUnavailable, "queue '%s' in vhost '%s' is a stream: use replay_stream", name, c.vhost)
	}
	parts, err := c.partitions(name)
	if err != nil {
		return err
	}
	if len(parts) > 1 && member(what, "to.queue") == name { // a later partition would pass the messages on again
		return failed(exitUsage, "to %s messages within a partitioned queue, choose a --partition", verb)
	}
	return c.transfer(path("queues", c.vhost, name, verb), parts, what, done)
}

func purgeQueue(c *call) error {
	c.say("Purging queue '%s' in vhost '%s' ...", c.args[0], c.vhost)
	if !c.flags.IsSet("selector") {
		return notFound(c.api.Delete(c, path("queues", c.vhost, c.args[0], "contents")))
	}
	p := c.progress("Purged", 0)
	defer p.end()
	var purged int64
	for query := (url.Values{"selector": {c.flags.String("selector")}}); ; {
		// Not contents: a broker without selectors would purge everything.
		where := path("queues", c.vhost, c.args[0], "messages") + "?" + query.Encode()
		var a object
		if err := c.api.Do(c, client.Request{Method: http.MethodDelete, Path: where, Out: &a}); err != nil {
			if purged == 0 {
				return notFound(err)
			}
			return fmt.Errorf("purged %d messages, then: %w", purged, err)
		}
		purged += number(a["purged"])
		p.add(number(a["purged"]))
		query.Set("next", text(a, "next"))
		if a["next"] == nil {
			p.end()
			return c.print("Purged %d messages", purged)
		}
	}
}

// transfer repeats a request until all messages of the partitions are moved, and prints their number. The count in what
// limits the messages of all partitions together.
func (c *call) transfer(where string, parts []partition, what object, done string) error {
	p := c.progress(done, 0)
	defer p.end()
	var moved, nowhere int64
	limit, limited := what["count"].(int)
	for len(parts) > 0 {
		var a object
		err := c.api.Post(c, parts[0].in(where), what, &a)
		if err != nil {
			if moved == 0 {
				return err
			}
			return fmt.Errorf("%s %d messages, then: %w", strings.ToLower(done), moved, err)
		}
		moved += number(a["done"])
		nowhere += number(a["nowhere"])
		p.add(number(a["done"]))
		if why := text(a, "stopped"); why != "" {
			p.end()
			c.print("%s %d messages", done, moved)
			return failed(exitUnavailable, "%s", why)
		}
		what["next"] = text(a, "next")
		if a["next"] != nil {
			continue
		}
		parts = parts[1:]
		if limited {
			left := int64(limit) - moved - nowhere
			if left < 1 {
				break
			}
			what["count"] = left
		}
	}
	p.end()
	if nowhere > 0 {
		return c.print("%s %d messages; %d stay, as they lead to no queue", done, moved, nowhere)
	}
	return c.print("%s %d messages", done, moved)
}
