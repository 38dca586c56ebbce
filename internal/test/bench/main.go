// Command bench compares Warren with RabbitMQ and with other builds of Warren, its peers, on this machine, and prints a
// table. It is run by `make bench`, `make bench-check` and `make bench-readme`.
//
// The brokers alternate case by case, so that other activity on the machine affects all of them. The main result is the
// CPU time of a broker's processes per million deliveries, because it depends much less on other activity than rates
// do. The cases are defined in the tables in everyday.go, cases.go, rates.go, features.go, streams.go, protocol.go,
// quotas.go, mirrored.go and scale.go. Some also run on a yardstick: everyday loads on Mosquitto or Kafka, those at a
// fixed rate on a bare relay, readers of the stream protocol on a bare sendfile, and mirrored queues on three bare
// processes, the floor, and on NATS JetStream.
//
// RabbitMQ is that of Debian's package rabbitmq-server, unless -brokers names another. The bench starts its own node,
// with its own folders and ports, and removes everything afterwards. Without RabbitMQ the table lacks its columns.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"syscall"
	"time"

	"github.com/warrenmq/warren/internal/container"
)

// options are the settings from the command line, the same for all cases.
type options struct {
	time         time.Duration // duration of the measurement period
	warmup       time.Duration
	kafkaWarmups int // multiplies the warm-up of Kafka, whose code is compiled while it runs
	connections  int
	queues       int
	backlog      int // number of messages
	large        int // bytes of a large message
}

func main() {
	if err := command(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func command(args []string) error {
	if len(args) == 2 && args[0] == relayName {
		return runRelay(args[1])
	}
	if len(args) == 2 && args[0] == sendfileName {
		return runSendfile(args[1])
	}
	if len(args) >= 2 && args[0] == floorName {
		return runFloor(args[1], args[2:])
	}
	if len(args) >= 2 && args[0] == bystanderName {
		return runBystander(args[1:])
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return bench(ctx, args)
}

func bench(ctx context.Context, args []string) error {
	var opt options
	fs := flag.NewFlagSet("bench", flag.ContinueOnError)
	fs.DurationVar(&opt.time, "time", 4*time.Second, "measured window of each case and broker")
	fs.DurationVar(&opt.warmup, "warmup", time.Second, "load before the window")
	fs.IntVar(&opt.kafkaWarmups, "kafka-warmups", 12, "Kafka's warm-up, as a multiple of -warmup")
	fs.IntVar(&opt.connections, "connections", 2000, "idle connections")
	fs.IntVar(&opt.queues, "queues", 10000, "idle queues")
	fs.IntVar(&opt.backlog, "backlog", 1_000_000, "messages of a backlog; a fifth of it for RabbitMQ")
	fs.IntVar(&opt.large, "large", 128<<20, "bytes of a large message")
	only := fs.String("case", "", "regular expression of the cases to run")
	names := fs.String("brokers", "warren,rabbitmq",
		"brokers that take turns; NAME=PATH is another build of Warren, rabbitmq=FOLDER another RabbitMQ")
	withRelay := fs.Bool("relay", true, "run cases on their yardsticks too")
	var from programs
	fs.StringVar(&from.nats, "nats", "nats-server", "the program of the yardstick JetStream")
	fs.StringVar(&from.mosquitto, "mosquitto", "mosquitto", "the program of the yardstick Mosquitto")
	fs.StringVar(&from.kafka, "kafka", ".", "the folder with the jars of the yardstick Kafka")
	check := fs.Bool("check", false, "compare the CPU time with the other builds', and fail if it is over 5 % higher")
	count := fs.Int("count", 1, "runs of each case; the table shows medians")
	port := fs.Int("port", 25760, "first port on 127.0.0.1; 60 are used, and 30 more for each other build")
	binary := fs.String("warren", "", "the warren program; built from ./cmd/warren if empty")
	write := fs.Bool("write", false, "put the table into docs/design/performance.md")
	readme := fs.Bool("readme", false, "run the cases of README.md with equal loads, and put their table there")
	list := fs.Bool("list", false, "list the cases and do nothing")
	if err := fs.Parse(args); err != nil {
		return err
	}
	re, err := regexp.Compile(*only)
	if err != nil {
		return err
	}
	chosen := slices.DeleteFunc(slices.Clone(cases), func(c benchCase) bool { return !re.MatchString(c.name) })
	if *check {
		chosen = forCheck(chosen)
	}
	if *readme {
		chosen = forSummary(cases)
	}
	if *list {
		for _, c := range chosen {
			fmt.Printf("%-26s %s\n", c.name, c.about)
		}
		return nil
	}
	if *write && len(chosen) < len(cases) {
		return errors.New("-write replaces the whole table, so it needs all cases")
	}
	dir, err := os.MkdirTemp("", "perf-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	t := &table{}
	t.brokers, err = newBrokers(ctx, *names, dir, *port, *binary)
	if err != nil {
		return err
	}
	if *check && len(t.peers()) == 0 {
		return errors.New("-check needs another build, as in -brokers warren,old=PATH")
	}
	if *withRelay && !*check {
		others, err := newYardsticks(chosen, dir, *port+yardstickPort, *port+(1+len(t.peers()))*blockPorts, from)
		if err != nil {
			return err
		}
		t.brokers = append(t.brokers, others...)
	}
	for _, b := range t.brokers {
		defer b.stopAll()
		if *readme && !b.isYardstick() {
			b.slow, b.cluster.slow = 1, 1
		}
	}
	if err := t.measure(ctx, chosen, 0, *count, opt); err != nil {
		return err
	}
	if *check && len(t.faults) == 0 {
		if err := t.measure(ctx, t.suspects(chosen), *count, *count*suspectFactor, opt); err != nil {
			return err
		}
	}
	text := t.markdown(chosen)
	fmt.Print(text)
	if *write {
		if err := writeDoc("docs/design/performance.md", text); err != nil {
			return err
		}
	}
	if *readme && len(t.faults) == 0 {
		text, err = t.summary(summaryRows, chosen, *count, opt)
		if err != nil {
			return err
		}
		return writeDoc("README.md", text)
	}
	if *check {
		text, err = t.check(chosen)
		fmt.Print("\n", text)
	}
	if len(t.faults) > 0 {
		err = errors.Join(err, fmt.Errorf("%d runs failed", len(t.faults)))
	}
	return err
}

// measure runs the cases on all brokers, in the rounds [from, to).
func (t *table) measure(ctx context.Context, chosen []benchCase, from, to int, opt options) error {
	for round := from; round < to; round++ {
		for _, c := range chosen {
			for _, b := range inTurn(t.brokers, round) {
				if err := turn(ctx, t, round, c, b, opt); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// inTurn returns the order of the brokers in a round. Every other round reverses it, because a run may gain or suffer
// from the one before it.
func inTurn(brokers []*broker, round int) []*broker {
	order := slices.Clone(brokers)
	if round%2 == 1 {
		slices.Reverse(order)
	}
	return order
}

// turn runs a case on a broker. A failed run is recorded in the table; an error ends the bench.
func turn(ctx context.Context, t *table, round int, c benchCase, b *broker, opt options) error {
	one := b
	switch {
	case b.isYardstick() && !slices.Contains(c.yardsticks, b.name), b.name == rabbitName && c.warrenOnly:
		return nil
	case b.cluster == nil:
	case c.cluster:
		one = b.cluster
		b.stop()
	default:
		b.cluster.stop()
	}
	if b.isYardstick() {
		c.setup = setup{}
	}
	fmt.Fprintf(os.Stderr, "round %d, %s: %s\n", round+1, c.name, b.name)
	err := one.ready(ctx, c.fresh, c.setup)
	if slices.Contains(t.peers(), b.name) && (c.setup.mqtt || c.setup.kafka) && (err != nil || !one.listens()) {
		fmt.Fprintf(os.Stderr, "%s: %s is left out: it lacks the protocol\n", c.name, b.name)
		container.Put(&t.lacking, cell{c.name, 0, b.name}, true)
		return nil
	}
	if err != nil {
		return err
	}
	if c.fresh {
		defer os.RemoveAll(one.dir) // its files would compete with later runs for the system's cache
		defer one.stop()            // its queues would burden them
	}
	b.title = one.title
	figures, err := c.run(ctx, one, opt)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if errors.Is(err, errors.ErrUnsupported) {
		fmt.Fprintf(os.Stderr, "%s: %s is left out: %v\n", c.name, b.name, err)
		return nil
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %s: %v\n", c.name, b.name, err)
		t.faults = append(t.faults, fmt.Sprintf("%s, %s: %v", c.name, b.name, err))
		return nil
	}
	for i, f := range figures {
		t.add(cell{c.name, i, b.name}, round, f)
	}
	return nil
}
