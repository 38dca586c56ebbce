package mqctl

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

// This file has the verbs that send and show messages at any destination.

const destinationHelp = `
The destination is the name of a topic, a queue or an exchange, in that order. A name with a / that is none of them
is a topic or a filter of MQTT. The prefixes topic:, queue:, exchange: and mqtt: choose the kind.`

var (
	// selectionFlags choose messages, and say how they are printed.
	selectionFlags = []cli.Flag{
		&cli.StringFlag{Name: "key", Aliases: []string{"k"}, Usage: "only messages with this `KEY` or routing key"},
		&cli.StringSliceFlag{Name: "header", Aliases: []string{"H"},
			Usage: "only with this `NAME=VALUE`; may be repeated"},
		&cli.StringFlag{Name: "path", Usage: "only if the body has this JSON `PATH`, or PATH=VALUE"},
		&cli.StringFlag{Name: "contains", Usage: "only if the body contains this `TEXT`"},
		&cli.StringFlag{Name: "from", Usage: "in a topic, the `START`: first, an age, a time or an offset"},
		&cli.IntFlag{Name: "partition", Usage: "in a topic, only this `PARTITION`"},
		&cli.BoolFlag{Name: "json", Usage: "print a JSON object for each message; its value is the parsed body"},
		&cli.BoolFlag{Name: "raw", Usage: "print only the bodies, unchanged"},
	}
	endAfterFlag = &cli.IntFlag{Name: "count", Aliases: []string{"c"}, Usage: "end after `N` messages"}
)

var shellVerbs = []verb{
	{name: "pub", group: "Messages", args: "<destination> [<message>]",
		about: "Publishes a message, or each line of standard input",
		more: destinationHelp + `
Messages are persistent, and each is confirmed before the next is sent.

    $ mqctl pub orders '{"id": 7}'
    $ mqctl pub clicks --key user-17 < clicks.jsonl
    $ mqctl pub cmd/meter-1/power on --retain`,
		flags: []cli.Flag{
			&cli.StringFlag{Name: "key", Aliases: []string{"k"}, Usage: "the record's `KEY`, or the routing key"},
			&cli.StringSliceFlag{Name: "header", Aliases: []string{"H"},
				Usage: "a header, as `NAME=VALUE`; may be repeated"},
			&cli.StringFlag{Name: "content-type", Usage: "`TYPE` of the body"},
			&cli.BoolFlag{Name: "retain", Usage: "in MQTT, make it the topic's retained message"},
			&cli.BoolFlag{Name: "whole", Usage: "all of standard input is one message"},
		},
		run: pub},
	{name: "tail", group: "Messages", args: "<destination>",
		about: "Shows messages as they arrive, and takes none away",
		more: destinationHelp + `
It runs until Ctrl-C, --count or --timeout. If it cannot keep up, it says how many messages it has left out.

    $ mqctl tail orders
    $ mqctl tail 'sensors/+/temperature'
    $ mqctl tail clicks --from 5m --json | jq .value`,
		flags: append([]cli.Flag{endAfterFlag}, selectionFlags...),
		run:   func(c *call) error { return c.follow(false) }},
	{name: "sub", group: "Messages", args: "<destination>",
		about: "Receives messages as a consumer would: a queue loses them",
		more: destinationHelp + `
From a queue it removes each message before it prints it, so a closed pipe or a lost connection loses that message.
In MQTT it begins with the retained messages. Otherwise it is tail.

    $ mqctl sub orders --count 10 --raw`,
		flags: append([]cli.Flag{endAfterFlag}, selectionFlags...),
		run:   func(c *call) error { return c.follow(true) }},
	{name: "top", group: "Monitoring", about: "Shows the traffic, the busiest objects and the problems, live",
		more:  "If the output is no terminal, it prints one page.",
		flags: []cli.Flag{&cli.IntFlag{Name: "rows", Usage: "`NUMBER` of rows in each list", Value: 6}},
		run:   top},
}

// A destination is where messages go.
type destination struct {
	kind, name string // kind is topic, queue, exchange or mqtt
	readsOn    bool   // the queue is a stream
}

// destination finds out what an argument names. If that does not exist, the result has the name beside the error, and
// the kind that the argument states, or queue.
func (c *call) destination(name string) (d destination, err error) {
	kinds := []string{"topic", "queue", "exchange"}
	if kind, rest, ok := strings.Cut(name, ":"); ok && kind == "mqtt" {
		return destination{kind: kind, name: rest}, nil
	} else if ok && slices.Contains(kinds, kind) {
		kinds, name = []string{kind}, rest
	}
	for i := 0; i < len(kinds) && name != ""; i++ {
		o, err := get[object](c, path(kinds[i]+"s", c.vhost, name)+"?columns=type")
		if client.Refused(err) != http.StatusNotFound {
			return destination{kinds[i], name, o["type"] == "stream"}, err
		}
	}
	if len(kinds) > 1 && strings.ContainsAny(name, "/#") {
		return destination{kind: "mqtt", name: name}, nil
	}
	what := strings.Replace(strings.Join(kinds, ", "), ", exchange", " or exchange", 1)
	d = destination{kind: kinds[len(kinds)/2], name: name}
	return d, c.orMissing(what, name, &client.Refusal{Status: http.StatusNotFound})
}

// note prints a remark beside the messages, so that it stays out of a pipe.
func (c *call) note(format string, args ...any) {
	if !c.quiet {
		fmt.Fprintln(c.err, escaped(fmt.Sprintf(format, args...)))
	}
}

func pub(c *call) error {
	d, err := c.destination(c.args[0])
	if err != nil {
		return err
	}
	where, body, err := c.publishing(d)
	if err != nil {
		return err
	}
	sent := 0
	send := func(payload []byte) error {
		var result struct{ Routed bool }
		body["payload"] = base64.StdEncoding.EncodeToString(payload)
		err := c.api.Post(c, where, body, &result)
		if err == nil && !result.Routed && d.kind != "mqtt" { // where a topic without subscribers is normal
			err = failed(exitUnavailable, "no binding of '%s' matches the key '%s'", d.name, c.flags.String("key"))
		}
		if err != nil && sent > 0 {
			c.note("%s published before the error.", counted(int64(sent), "message"))
		}
		sent++
		return err
	}
	if len(c.args) > 1 {
		return send([]byte(c.args[1]))
	}
	if c.flags.Bool("whole") {
		payload, err := io.ReadAll(c.in)
		if err != nil {
			return err
		}
		return send(payload)
	}
	for in := bufio.NewReader(c.in); ; {
		line, err := in.ReadBytes('\n')
		if line := bytes.TrimRight(line, "\r\n"); len(line) > 0 {
			err = cmp.Or(send(line), err)
		}
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// publishing returns the path and the body of a request that publishes to d, but for the payload.
func (c *call) publishing(d destination) (where string, body object, err error) {
	headers, err := c.assignments(c.flags.StringSlice("header"), func(value string) any { return value })
	key, properties := c.flags.String("key"), object{"delivery_mode": 2}
	if len(headers) > 0 {
		properties["headers"] = headers
	}
	if contentType := c.flags.String("content-type"); contentType != "" {
		properties["content_type"] = contentType
	}
	body = object{"payload_encoding": "base64", "properties": properties}
	switch {
	case err != nil:
	case d.kind == "mqtt" && (key != "" || len(properties) > 1):
		err = c.badArguments(exitUsage, "--key, --header and --content-type are not for MQTT")
	case d.kind == "mqtt":
		where = path("mqtt", "publish", c.vhost)
		body = object{"payload_encoding": "base64", "topic": d.name, "retain": c.flags.Bool("retain")}
	case c.flags.Bool("retain"):
		err = c.badArguments(exitUsage, "--retain is only for MQTT")
	case d.kind == "topic":
		where, body["key"] = path("topics", c.vhost, d.name, "publish"), key
	case d.kind == "exchange":
		where, body["routing_key"] = path("exchanges", c.vhost, d.name, "publish"), key
	case key != "":
		err = c.badArguments(exitUsage, "a message for a queue has no --key")
	default:
		where, body["routing_key"] = path("exchanges", c.vhost, "amq.default", "publish"), d.name
	}
	return where, body, err
}

// selection returns the query for selectionFlags, and for further flags with the names of their parameters.
func (c *call) selection(further ...string) (url.Values, error) {
	query, filter := url.Values{}, object{}
	for _, name := range append(further, "key", "path", "from", "partition") {
		if c.flags.IsSet(name) {
			query.Set(name, c.flags.String(name))
		}
	}
	from, until := bounds(query.Get("from"), query.Get("until"), time.Now())
	for name, value := range map[string]string{"from": from, "until": until} {
		if value != "" {
			query.Set(name, value)
		}
	}
	headers, err := c.assignments(c.flags.StringSlice("header"), func(value string) any { return value })
	if len(headers) > 0 {
		filter["headers"] = headers
	}
	if c.flags.IsSet("contains") {
		filter["body"] = c.flags.String("contains")
	}
	if len(filter) > 0 {
		query.Set("filter", compact(filter))
	}
	return query, err
}

// errEnough ends a tail after --count messages.
var errEnough = errors.New("enough messages")

// follow implements tail, and with consume sub.
func (c *call) follow(consume bool) error {
	d, err := c.destination(c.args[0])
	if err != nil {
		return err
	}
	query, err := c.selection()
	if err != nil {
		return err
	}
	left := cmp.Or(c.flags.Int("count"), -1)
	print := func(m object) error {
		left--
		if err := c.printMessage(m); err != nil || left != 0 {
			return err
		}
		return errEnough
	}
	switch {
	case d.kind != "topic" && !d.readsOn && (query.Has("from") || query.Has("partition")):
		return c.badArguments(exitUsage, "--from and --partition are only for topics and streams")
	case consume && (d.kind == "queue" && !d.readsOn || d.kind == "mqtt") && len(query) > 0:
		return c.badArguments(exitUsage, "sub cannot select among these messages: use tail")
	case consume && d.kind == "queue" && !d.readsOn:
		err = c.consume(d.name, print)
	case consume && d.kind == "mqtt":
		err = c.tail(d, query, print, func() error { return c.eachRetained(d.name, print) })
	default:
		err = c.tail(d, query, print, func() error { return nil })
	}
	if errors.Is(err, errEnough) || c.Err() != nil && (left < 0 || errors.Is(c.Err(), context.Canceled)) {
		return nil
	}
	return err
}

// consume takes the messages of a queue. A request is never abandoned, because its message would be gone.
func (c *call) consume(queue string, print func(object) error) error {
	request := object{"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}
	for c.Err() == nil {
		var got []object
		ctx, cancel := context.WithTimeout(context.WithoutCancel(c), time.Minute)
		err := c.api.Post(ctx, path("queues", c.vhost, queue, "get"), request, &got)
		cancel()
		if err == nil && len(got) == 0 {
			err = c.pause(200)
		} else if err == nil {
			err = print(got[0])
		}
		if err != nil {
			return err
		}
	}
	return c.Err()
}

func (c *call) eachRetained(filter string, print func(object) error) error {
	for next, more := "", true; more; more = next != "" {
		page, err := get[object](c, c.retainedPath(filter)+"&next="+url.QueryEscape(next))
		for _, m := range objectsOf(page["messages"]) {
			m["retain"] = true
			if err := print(m); err != nil {
				return err
			}
		}
		if err != nil {
			return err
		}
		next = text(page, "next")
	}
	return nil
}

// tail passes the messages of a tail to print. It calls ready when the node has begun. The node ends a tail after an
// hour, and tail then opens another.
func (c *call) tail(d destination, query url.Values, print func(object) error, ready func() error) error {
	where := path(d.kind+"s", c.vhost, d.name, "tail")
	if d.kind == "mqtt" {
		where = path("mqtt", "tail", c.vhost)
		query.Set("topic", d.name)
	}
	var failure error // the client would report it as a malformed answer
	lines := &lineWriter{each: func(line []byte) error {
		failure = c.tailLine(line, print, ready)
		return failure
	}}
	for {
		if err := c.api.Get(c, where+"?"+query.Encode(), lines); err != nil {
			return cmp.Or(failure, err)
		}
		c.note("The node has ended the tail. It begins again, and messages in between are missing.")
		query.Del("from")
		ready = func() error { return nil }
		if err := c.pause(1000); err != nil {
			return err
		}
	}
}

func (c *call) tailLine(line []byte, print func(object) error, ready func() error) error {
	v, err := asJSON(string(line))
	o, _ := v.(object)
	if o == nil {
		return cmp.Or(err, errors.New("the node has sent no tail"))
	}
	switch o["event"] {
	case nil:
		return print(o)
	case "ready":
		if isTerminal(c.err) {
			c.note("Waiting for messages. Ctrl-C ends.")
		}
		return ready()
	case "dropped":
		fmt.Fprintf(c.err, "%s left out: the tail has not kept up.\n", counted(number(o["count"]), "message"))
	case "warning":
		fmt.Fprintln(c.err, "Warning:", escaped(text(o, "reason")))
	case "error":
		return failed(exitUnavailable, "%s", text(o, "reason"))
	}
	return nil
}

// A lineWriter calls each for every complete line.
type lineWriter struct {
	each func(line []byte) error
	rest []byte
}

func (w *lineWriter) Write(b []byte) (int, error) {
	for part := range bytes.Lines(b) {
		w.rest = append(w.rest, part...)
		if part[len(part)-1] != '\n' {
			break
		}
		line := w.rest
		w.rest = w.rest[:0]
		if err := w.each(line); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

// printMessage prints a message of the API on one line.
func (c *call) printMessage(m object) error {
	body := []byte(text(m, "payload"))
	binary := m["payload_encoding"] == "base64"
	if binary {
		body, _ = base64.StdEncoding.DecodeString(string(body)) // the node has encoded it
	}
	cut := int64(len(body)) < number(m["payload_bytes"])
	if cut {
		c.note("The next message has %d bytes, and only its beginning is shown.", number(m["payload_bytes"]))
	}
	if c.flags.Bool("raw") {
		return c.print("%s", body)
	}
	readable := cmp.Or(text(m, "decoded.json"), string(body))
	if c.flags.Bool("json") || c.format == "json" {
		if value, err := asJSON(readable); err == nil {
			m["value"] = value
		}
		return c.print("%s", compact(m))
	}
	var oneLine bytes.Buffer
	switch {
	case json.Compact(&oneLine, []byte(readable)) == nil:
		readable = oneLine.String()
	case binary || m["decoding_error"] != nil:
		readable = "base64:" + base64.StdEncoding.EncodeToString(body)
		if reason := text(m, "decoding_error"); reason != "" {
			readable += " (" + reason + ")"
		}
	}
	at := time.Now()
	if m["timestamp"] != nil {
		at = time.UnixMilli(number(m["timestamp"]))
	}
	cells := []any{at.Format("2006-01-02T15:04:05.000")}
	if m["offset"] != nil {
		cells = append(cells, text(m, "partition")+":"+text(m, "offset"), cmp.Or(text(m, "key"), "-"))
	} else {
		cells = append(cells, cmp.Or(text(m, "topic"), text(m, "routing_key"), "-"))
	}
	separator := "\t"
	if c.human {
		separator = "  "
	}
	return c.print("%s", strings.Join(screenRow(append(cells, readable)), separator))
}
