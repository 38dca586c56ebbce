package mqctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var replayVerbs = []verb{
	{name: "browse_stream", group: "Queues", args: "<queue> [<column>] ...",
		about: "Lists messages of a stream, by offset or by time",
		more: `
The ends of the range are given as for replay_stream. Without them the list begins with the oldest message.

    $ mqctl browse_stream orders --from -10
    $ mqctl browse_stream orders offset time headers --from 'yesterday 14:00' --until 14:20 --key 'orders.#'`,
		columns: []column{
			{name: "offset"}, {"time", func(o object) any { return stored(o["timestamp"]) }}, {name: "timestamp"},
			{name: "exchange"}, {name: "routing_key"}, {name: "payload_bytes"}, {name: "payload"},
			{name: "payload_encoding"}, {name: "properties"},
			{"headers", func(o object) any { return member(o, "properties.headers") }},
		},
		defaults: "offset time routing_key payload_bytes payload",
		flags: slices.Concat(rangeFlags, filterFlags, []cli.Flag{
			&cli.IntFlag{Name: "limit", Usage: "maximum `NUMBER` of messages", Value: 50},
			&cli.IntFlag{Name: "truncate", Usage: "maximum number of `BYTES` of each payload", Value: 100},
		}),
		run: browseStream},
	{name: "replay_stream", group: "Queues", args: "<queue> [<destination>]",
		about: "Copies a range of a stream to a queue or an exchange",
		more: `
Each end of the range is one of:

    first, last, next                   the oldest message, the newest message, the end of the stream
    1500                                an offset; -10 is the tenth message from the end
    20m                                 an age, in s, m, h, D, M or Y
    '2026-12-25 14:00', 2026-12-25      a time in this machine's time zone; seconds are optional
    'yesterday 14:00', today, 14:00     the same; without a day, --until is on the day of --from
    2026-12-25T14:00:00+01:00           a time as in RFC 3339

An offset in --until is included, a time is not. Messages published after the start are never included. The copies keep
their exchange, routing key and properties, and have their offset in the header x-stream-offset. If the command ends
early, it prints the options with which to continue.

    $ mqctl replay_stream orders orders-retry --from 'yesterday 14:00' --until 14:20 --key 'orders.#' --dry-run`,
		flags: slices.Concat(rangeFlags, transferFlags),
		run:   replayStream},
}

var rangeFlags = []cli.Flag{
	&cli.StringFlag{Name: "from", Usage: "`START` of the range: first, last, an offset, a time or an age",
		DefaultText: "the oldest message"},
	&cli.StringFlag{Name: "until", Usage: "`END` of the range: the last offset, a time or an age",
		DefaultText: "the newest message"},
}

// stored formats a time in Unix milliseconds.
func stored(ms any) string { return time.UnixMilli(number(ms)).Format(time.DateTime + ".000") }

// bounds returns the ends of a range for the API. Local times are converted, because the node may be in another time
// zone. All other values are left to the node.
func bounds(from, until string, now time.Time) (string, string) {
	day := now
	if t, ok := localTime(from, now, day); ok {
		from, day = t.Format(time.RFC3339Nano), t
	} else if t, err := time.Parse(time.RFC3339, from); err == nil {
		day = t
	}
	if t, ok := localTime(until, now, day); ok {
		until = t.Format(time.RFC3339Nano)
	}
	return from, until
}

// localTime parses a day, a time of day, or both, in the time zone of now. A time of day alone is on the given day, and
// in that day's time zone.
func localTime(s string, now, day time.Time) (time.Time, bool) {
	s = strings.NewReplacer("today", now.Format(time.DateOnly),
		"yesterday", now.AddDate(0, 0, -1).Format(time.DateOnly), "T", " ").Replace(s)
	zone := now.Location()
	if !strings.Contains(s, "-") && strings.Contains(s, ":") {
		s, zone = day.Format(time.DateOnly)+" "+s, day.Location()
	}
	for _, layout := range []string{time.DateOnly, "2006-01-02 15:04", time.DateTime} {
		if t, err := time.ParseInLocation(layout, s, zone); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}

// needStream returns an error unless the queue is a stream.
func (c *call) needStream(name, instead string) error {
	kind, err := c.queueType(name)
	if err == nil && kind != "stream" {
		return failed(exitUnavailable, "queue '%s' in vhost '%s' is no stream: use %s", name, c.vhost, instead)
	}
	return err
}

func browseStream(c *call) error {
	name, f := c.args[0], c.flags
	c.args = c.args[1:]
	columns, err := c.choose()
	if err != nil {
		return err
	}
	c.say("Listing messages of stream '%s' in vhost '%s' ...", name, c.vhost)
	if err := c.needStream(name, "peek"); err != nil {
		return err
	}
	from, until := bounds(f.String("from"), f.String("until"), time.Now())
	query := url.Values{"from": {from}, "until": {until}, "filter": {compact(c.filter())},
		"selector": {f.String("selector")}, "truncate": {strconv.Itoa(f.Int("truncate"))}}
	var all []object
	for {
		query.Set("count", strconv.Itoa(f.Int("limit")-len(all)))
		a, err := get[object](c, path("queues", c.vhost, name, "messages")+"?"+query.Encode())
		if err != nil {
			return err
		}
		list, _ := a["messages"].([]any)
		for _, v := range list {
			o, _ := v.(object)
			all = append(all, o)
		}
		query.Set("next", text(a, "next"))
		if a["next"] != nil && len(all) < f.Int("limit") {
			continue
		}
		err = c.list(columns, all)
		if a["rest"] != nil {
			c.say("To continue: %s", rangeOptions(a["rest"]))
			c.out.flush()
		}
		return err
	}
}

// rangeOptions returns the options for a range in an answer.
func rangeOptions(v any) string {
	r, _ := v.(object)
	return fmt.Sprintf("--from %s --until %s", text(r, "from"), text(r, "until"))
}

// offsetsIn returns the number of offsets of a range in an answer, which may be null.
func offsetsIn(v any) int64 {
	r, ok := v.(object)
	if !ok {
		return 0
	}
	return number(r["until"]) + 1 - number(r["from"])
}

func replayStream(c *call) error {
	name, f := c.args[0], c.flags
	what, err := c.transferRequest()
	if err != nil {
		return err
	}
	what["from"], what["until"] = bounds(f.String("from"), f.String("until"), time.Now())
	c.say("Messages of stream '%s' in vhost '%s' ...", name, c.vhost)
	if err := c.needStream(name, "move_messages --copy"); err != nil {
		return err
	}
	r := replay{call: c, done: "Copied"}
	if f.Bool("dry-run") {
		r.done = "Would copy"
	}
	err = r.run(path("queues", c.vhost, name, "copy"), what)
	if r.latest != nil {
		r.report()
	}
	return err
}

// A replay is the sum of the answers to the requests that copy a range.
type replay struct {
	*call
	done string // beginning of the result

	copied, bytes, nowhere, gone int64
	first, last                  object // first and last answer with a copied message
	latest                       object // last answer; nil before the first
	unsure                       bool   // a request was sent and not answered
}

// lastAnswerTime is how long an interrupted replay waits for the answer that says where it has stopped.
const lastAnswerTime = 10 * time.Second

// run repeats the request until the range is copied, or until an error.
func (r *replay) run(where string, what object) error {
	ctx, cancel := context.WithCancel(context.WithoutCancel(r))
	defer cancel()
	defer context.AfterFunc(r, func() { time.AfterFunc(lastAnswerTime, cancel) })()
	p := r.progress(r.done, 0)
	defer p.end()
	for r.Err() == nil {
		var a object
		if err := r.api.Post(ctx, where, what, &a); err != nil {
			r.unsure = client.Refused(err) == 0
			if r.unsure && r.latest == nil {
				r.latest = object{}
			}
			return cmp.Or(r.Err(), err)
		}
		p.total = cmp.Or(p.total, offsetsIn(a["range"]))
		p.add(offsetsIn(a["range"]) - offsetsIn(a["rest"]))
		r.add(a)
		if why := text(a, "stopped"); why != "" {
			return errors.New(why)
		}
		what["next"] = a["next"]
		if a["next"] == nil {
			return nil
		}
	}
	return r.Err()
}

func (r *replay) add(a object) {
	r.latest = a
	if number(a["done"]) > 0 {
		r.last = a
		if r.first == nil {
			r.first = a
		}
	}
	r.copied += number(a["done"])
	r.bytes += number(a["bytes"])
	r.nowhere += number(a["nowhere"])
	r.gone += number(a["gone"])
}

// report prints the result, and how to continue if a part of the range is left.
func (r *replay) report() {
	r.print("%s %d messages, %d bytes", r.done, r.copied, r.bytes)
	if r.first != nil {
		r.print("First: offset %s, stored at %s", text(r.first, "first_offset"), stored(r.first["first_timestamp"]))
		r.print("Last: offset %s, stored at %s", text(r.last, "last_offset"), stored(r.last["last_timestamp"]))
	}
	if r.nowhere > 0 {
		r.print("%d messages lead to no queue", r.nowhere)
	}
	if r.gone > 0 {
		r.print("%d messages of the range are no longer in the stream", r.gone)
	}
	if r.flags.Bool("dry-run") {
		return
	}
	if r.unsure {
		r.print("The last request got no answer, and may have copied more")
	}
	if rest := r.latest["rest"]; rest != nil {
		options := rangeOptions(rest)
		if left := int64(r.flags.Int("limit")) - r.copied - r.nowhere; left > 0 {
			options += fmt.Sprint(" --limit ", left)
		}
		r.print("To continue: %s", options)
	}
}
