package mqctl

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/mqctl/perf"
)

func perfCommand() *cli.Command {
	return &cli.Command{
		Name:  "perf",
		Usage: "Generates load, measures throughput and latency, and verifies that every message arrives exactly once",
		Description: "On a terminal it prints the rates and latencies of each second.\n" +
			"Without --rate it measures throughput: the queues fill up, and the latency includes the wait in them.\n" +
			"Its queues are declared before the run and deleted afterwards.\n" +
			"It fails if a message is lost, duplicated or delivered to the wrong queue.\n\n" +
			"   $ mqctl perf                                                          " +
			"# one producer, one consumer, 5 seconds\n" +
			"   $ mqctl perf -x 4 -y 4 -n 4 -s 1024 --durable --persistent -c 256 --ack-every 64 -q 256 -z 60s\n" +
			"   $ mqctl perf --rate 1000 --queue-args x-queue-type=quorum --durable   " +
			"# is the latency good at this rate?",
		HideHelpCommand: true,
		Flags: []cli.Flag{
			&cli.StringSliceFlag{Name: "uri",
				Usage: "`ADDRESS` of the broker. " +
					"Connections are spread over several addresses, all with the first one's user",
				Value: cli.NewStringSlice("amqp://guest:guest@127.0.0.1:5672/")},
			&cli.IntFlag{Name: "producers", Aliases: []string{"x"}, Value: 1, Usage: "connections that publish"},
			&cli.IntFlag{Name: "consumers", Aliases: []string{"y"}, Value: 1, Usage: "connections that consume"},
			&cli.IntFlag{Name: "queues", Aliases: []string{"n"}, Value: 1, Usage: "queues"},
			&cli.StringFlag{Name: "queue", Aliases: []string{"u"}, Value: "perf", Usage: "`PREFIX` of the queue names"},
			&cli.StringFlag{Name: "queue-args",
				Usage: "`ARGUMENTS` of the queues, such as x-max-length=1000,x-queue-type=quorum"},
			&cli.StringFlag{Name: "exchange",
				Usage: "declare an exchange of this `TYPE` and publish to it instead of the default exchange"},
			&cli.StringFlag{Name: "size", Aliases: []string{"s"}, Value: "16", Usage: "`SIZE` of a body, such as 1KiB"},
			&cli.BoolFlag{Name: "durable", Usage: "durable queues"},
			&cli.BoolFlag{Name: "persistent", Usage: "persistent messages"},
			&cli.BoolFlag{Name: "keep", Usage: "keep the queues and their messages after the run"},
			&cli.BoolFlag{Name: "there",
				Usage: "use the queues of an earlier run with --keep; " +
					"without producers and with --messages, drain them"},
			&cli.IntFlag{Name: "confirms", Aliases: []string{"c"},
				Usage: "publisher confirms with at most `N` outstanding; 0: no confirms"},
			&cli.IntFlag{Name: "prefetch", Aliases: []string{"q"}, Usage: "prefetch of each consumer; 0: no limit"},
			&cli.IntFlag{Name: "ack-every", Aliases: []string{"A"},
				Usage: "acknowledge every `N` deliveries; 0: automatic acknowledgement"},
			&cli.Float64Flag{Name: "rate", Aliases: []string{"r"},
				Usage: "messages a second, all producers together; 0: no limit"},
			&cli.Int64Flag{Name: "messages", Aliases: []string{"m"},
				Usage: "stop after this number of publishes instead of after a time"},
			&cli.DurationFlag{Name: "time", Aliases: []string{"z"}, Value: 5 * time.Second,
				Usage: "length of the measurement"},
			&cli.DurationFlag{Name: "warmup", Value: time.Second,
				Usage: "length of the warm-up before the measurement"},
			&cli.DurationFlag{Name: "interval", Aliases: []string{"i"},
				Usage:       "print intermediate results at this `INTERVAL`",
				DefaultText: "1s on a terminal, otherwise never"},
			&cli.IntSliceFlag{Name: "pid", Usage: "process ID of a broker on this machine, to print its CPU time"},
		},
		Action: runPerf,
	}
}

// runPerf converts the flags, runs the load, and fails unless every message arrived exactly once.
func runPerf(c *cli.Context) error {
	size, err := term.ParseBytes(c.String("size"))
	if err != nil {
		return fmt.Errorf("--size: %w", err)
	}
	if c.NArg() > 0 {
		return fmt.Errorf("perf takes no argument such as %q; give the broker's address with --uri", c.Args().First())
	}
	end, err := endpoint(c.StringSlice("uri"))
	if err != nil {
		return err
	}
	arguments, err := queueArguments(c.String("queue-args"))
	if err != nil {
		return err
	}
	cfg := perf.Config{
		Endpoint:  end,
		Producers: c.Int("producers"), Consumers: c.Int("consumers"), Queues: c.Int("queues"), Queue: c.String("queue"),
		Exchange: c.String("exchange"), BodySize: int(size), Arguments: arguments,
		Durable: c.Bool("durable"), Persistent: c.Bool("persistent"),
		Window: c.Int("confirms"), Prefetch: c.Int("prefetch"), AckEvery: c.Int("ack-every"),
		Rate: c.Float64("rate"), Messages: c.Int64("messages"), Warmup: c.Duration("warmup"),
		PIDs: c.IntSlice("pid"), Keep: c.Bool("keep"), UseExisting: c.Bool("there"), Every: c.Duration("interval"),
	}
	if cfg.Messages == 0 {
		cfg.Duration = c.Duration("time")
	}
	screen := c.App.ErrWriter
	if cfg.Every > 0 || isTerminal(screen) {
		cfg.Tick = live(screen, isTerminal(screen))
	}
	result, err := perf.Run(c.Context, cfg)
	if isTerminal(screen) {
		fmt.Fprint(screen, clearLine)
	}
	if dial := (*net.OpError)(nil); errors.As(err, &dial) && dial.Op == "dial" {
		return fmt.Errorf("no broker answers (%w); start the broker, or give its address with --uri", err)
	} else if err != nil {
		return fmt.Errorf("%w; see 'mqctl help perf'", err)
	}
	fmt.Fprint(c.App.Writer, result.String())
	if cfg.Rate == 0 && result.Latency.Count() > 0 {
		fmt.Fprintln(screen, "Without --rate the producers fill the queues, so this latency is mostly waiting in a "+
			"queue. To measure the broker's latency, add --rate 1000.")
	}
	// Such runs cannot be checked: shorter bodies do not contain the message's number, and without consumers nothing
	// arrives.
	if cfg.BodySize >= 8 && cfg.Consumers > 0 && !result.Exact() {
		return errors.New("messages were lost, or came twice or to the wrong queue")
	}
	return nil
}

// live returns a function that prints a line for each interval and, on a terminal, a progress bar below.
func live(w io.Writer, terminal bool) func(*perf.Tick) {
	return func(t *perf.Tick) {
		var b strings.Builder
		if terminal {
			b.WriteString(clearLine)
		}
		fmt.Fprintf(&b, "time %.1f s, sent %.0f/s, received %.0f/s", t.At.Seconds(), t.Published, t.Delivered)
		for _, h := range []struct {
			name string
			of   *perf.Histogram
		}{{"latency", &t.Latency}, {"confirms", &t.ConfirmLatency}} {
			if h.of.Count() == 0 {
				continue
			}
			fmt.Fprintf(&b, ", %s median/75th/95th/99th %s", h.name, strings.Join([]string{
				short(h.of.Quantile(0.5)), short(h.of.Quantile(0.75)),
				short(h.of.Quantile(0.95)), short(h.of.Quantile(0.99))}, "/"))
		}
		b.WriteByte('\n')
		if terminal {
			b.WriteString(bar("", int64(1000*t.Done), 1000))
		}
		io.WriteString(w, b.String())
	}
}

// short formats nanoseconds as a duration with about three digits.
func short(ns int64) string {
	d := time.Duration(ns)
	for _, unit := range []time.Duration{time.Second, time.Millisecond, time.Microsecond} {
		if d >= 10*unit {
			return d.Round(unit / 10).String()
		}
		if d >= unit {
			return d.Round(unit / 100).String()
		}
	}
	return d.String()
}

// queueArguments parses name=value pairs separated by commas. Values that look like numbers or booleans are converted.
func queueArguments(s string) (out amqp.Table, err error) {
	for pair := range strings.SplitSeq(s, ",") {
		if pair == "" {
			continue
		}
		name, value, ok := strings.Cut(pair, "=")
		if !ok {
			return nil, fmt.Errorf("--queue-args: %q is not name=value", pair)
		}
		out = append(out, amqp.Field{Name: name, Value: term.Size(name, numberOrText(value))})
	}
	return out, nil
}

// endpoint parses AMQP URIs. User, password and vhost come from the first URI. An empty vhost is "/", and so is a path
// of "/" alone.
func endpoint(uris []string) (e perf.Endpoint, err error) {
	for i, s := range uris {
		u, err := url.Parse(s)
		if err != nil || u.Scheme != "amqp" || u.Hostname() == "" {
			return e, fmt.Errorf("%q is not a URI such as amqp://user@localhost:5672/vhost; correct --uri", s)
		}
		port := u.Port()
		if port == "" {
			port = "5672"
		}
		e.Addrs = append(e.Addrs, net.JoinHostPort(u.Hostname(), port))
		if i > 0 {
			continue
		}
		e.User = u.User.Username()
		e.Password, _ = u.User.Password()
		if len(u.Path) > 1 {
			e.Vhost = u.Path[1:]
		}
	}
	return e, nil
}
