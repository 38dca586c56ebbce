package mqctl

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
)

var diagnosticVerbs = []verb{
	{name: "memory_breakdown", tools: diagnostics, group: "Monitoring",
		about: "Shows the node's memory use by category", flags: []cli.Flag{unitFlag},
		run: func(c *call) error {
			unit, err := c.unit()
			if err != nil {
				return err
			}
			c.say("Reporting memory breakdown on node %s...", c.nodeLabel())
			f, err := c.nodeInfo()
			if err != nil {
				return err
			}
			all := object{}
			for _, p := range breakdown(f.node) {
				if c.format == "json" {
					all[p.name] = object{"bytes": p.bytes, "percentage": p.percent}
					continue
				}
				c.print("%s: %s (%v%%)", p.name, unit.of(p.bytes), p.percent)
			}
			if c.format == "json" {
				return c.answer("", all)
			}
			return nil
		}},
	{name: "message_size_stats", tools: diagnostics, group: "Monitoring",
		about: "Shows the size distribution of published messages", run: messageSizes},
	{name: "consume_event_stream", tools: diagnostics, group: "Monitoring",
		about: "Prints the broker's events as JSON objects",
		flags: []cli.Flag{
			&cli.IntFlag{Name: "duration", Aliases: []string{"d"}, Usage: "duration in `SECONDS`",
				DefaultText: "until Ctrl-C"},
			&cli.StringFlag{Name: "pattern", Usage: "only events whose names match, such as queue.*", Value: "#"},
		},
		more: "    $ mqctl consume_event_stream --pattern 'connection.*' | jq .event",
		run:  consumeEvents},
	{name: "maybe_stuck", tools: diagnostics, group: "Monitoring",
		about: "Finds goroutines that have been waiting too long for a lock",
		more:  "Normally there are none. Otherwise, add the output to a bug report.",
		run:   maybeStuck},
	{name: "runtime_thread_stats", tools: diagnostics, group: "Monitoring",
		about: "Shows the activity of the node's threads",
		more: `Waiting is the time in which a thread was ready but had no processor: ` +
			`a high value means that the machine is overloaded.`,
		flags: []cli.Flag{&cli.IntFlag{Name: "sample-interval", Usage: "length of the sample in `SECONDS`", Value: 5}},
		run:   threadStats},
	{name: "tls_versions", tools: diagnostics, group: "Settings",
		about: "Lists the TLS versions that the node supports",
		run: func(c *call) error {
			c.say("Listing all TLS versions supported by the runtime...")
			versions := []string{"tlsv1.3", "tlsv1.2"}
			return c.answer(strings.Join(versions, "\n"), object{"versions": versions})
		}},
	{name: "cipher_suites", tools: diagnostics, group: "Settings", about: "Lists the enabled TLS cipher suites",
		flags: []cli.Flag{
			&cli.StringFlag{Name: "format", Usage: "accepted: names are IANA's", Hidden: true},
			&cli.BoolFlag{Name: "all", Usage: "include disabled ones"},
		},
		run: func(c *call) error {
			c.say("Listing available cipher suites")
			suites := tls.CipherSuites()
			if c.flags.Bool("all") {
				suites = append(suites, tls.InsecureCipherSuites()...)
			}
			var names []string
			for _, s := range suites {
				names = append(names, s.Name)
			}
			return c.answer(strings.Join(names, "\n"), object{"cipher_suites": names})
		}},
}

// consumeEvents binds a temporary queue to the exchange for events, and polls it.
func consumeEvents(c *call) (err error) {
	const exchange = "amq.rabbitmq.event"
	queue := fmt.Sprintf("mqctl-events-%d-%d", os.Getpid(), time.Now().UnixNano())
	where := path("queues", c.vhost, queue)
	// If this program is killed, the queue expires.
	arguments := object{"x-expires": 60000, "x-max-length": 100000}
	if err := c.api.Put(c, where, object{"durable": false, "arguments": arguments}); err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(c), closeTimeout)
		defer cancel()
		if e := c.api.Delete(ctx, where); err == nil {
			err = e
		}
	}()
	binding := object{"routing_key": c.flags.String("pattern")}
	if err := c.api.Post(c, path("bindings", c.vhost, "e", exchange, "q", queue), binding, nil); err != nil {
		return fmt.Errorf("there are no events in vhost %s: %w", c.vhost, err)
	}
	var over <-chan time.Time
	if s := c.flags.Int("duration"); s > 0 {
		over = time.After(time.Duration(s) * time.Second)
	}
	for {
		var events []object
		request := object{"count": 1000, "ackmode": "ack_requeue_false", "encoding": "auto"}
		if err := c.api.Post(c, where+"/get", request, &events); err != nil {
			if c.Err() != nil {
				return nil
			}
			return err
		}
		for _, e := range events {
			event := object{"event": e["routing_key"]}
			headers, _ := member(e, "properties.headers").(object)
			maps.Copy(event, headers)
			if err := c.print("%s", compact(event)); err != nil {
				return err
			}
		}
		select {
		case <-over:
			return nil
		case <-c.Done():
			return nil // the usual end: Ctrl-C
		case <-time.After(200 * time.Millisecond):
		}
	}
}

func messageSizes(c *call) error {
	c.say("Gathering message size statistics across the cluster using node %s ...", c.nodeLabel())
	buckets, err := get[[]object](c, "/warren/message-sizes")
	if err != nil {
		return err
	}
	total := int64(0)
	for _, b := range buckets {
		total += number(b["count"])
	}
	rows := make([][]any, len(buckets))
	from := ""
	for i, b := range buckets {
		size, most := "above "+from, roundBytes(number(b["most"]))
		if b["most"] != nil {
			size = "between " + from + " and " + most
		}
		if i == 0 {
			size = "below " + most
		}
		rows[i] = []any{size, b["count"], fmt.Sprintf("%.2f", 100*float64(number(b["count"]))/float64(max(total, 1)))}
		from = most
	}
	c.format = cmp.Or(c.format, "pretty_table")
	return c.rows([]string{"Message Size", "Count", "Percentage"}, rows)
}

// roundBytes formats a round number of bytes in the largest unit that fits: 100B, 10KB.
func roundBytes(n int64) string {
	unit := 0
	for ; n >= 1000 && unit < 2; n /= 1000 {
		unit++
	}
	return fmt.Sprint(n, []string{"B", "KB", "MB"}[unit])
}
