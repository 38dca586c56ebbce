package mqctl

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/config"
	_ "github.com/warrenmq/warren/internal/config/all" // for saySettings
	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/mqctl/migrate"
)

var migrationVerbs = []verb{
	{name: "migrate from", group: "Migration", args: "<uri>",
		about: "Copies definitions and moves messages from a running RabbitMQ or Kafka to this broker",
		flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "dry-run", Usage: "list the changes and unsupported definitions, and change nothing"},
			&cli.StringSliceFlag{Name: "old-config",
				Usage: "with --dry-run: name the settings in RabbitMQ's `FILE` that have no effect here; repeatable"},
			&cli.BoolFlag{Name: "definitions-only", Usage: "create missing definitions, and move no messages"},
			&cli.BoolFlag{Name: "links",
				Usage: "also create shovels and federation upstreams, which start immediately"},
			&cli.StringFlag{Name: "new-kafka", Usage: "Kafka `ADDRESS` of this broker, such as kafka://host:9092",
				DefaultText: "reported by its management API"},
		}, migrationFlags...),
		more: `
The URI is that of RabbitMQ's management API, with an administrator's name; without a password the command prompts for
it. A message leaves the old broker only after this one has confirmed it. After Ctrl-C, run the same command again to
continue. Existing definitions are not changed. The messages of streams are copied, and get new offsets. The exit status
is 0 only if all messages have arrived, also after --follow. See docs/rabbitmq/moving-in.md.

    $ mqctl migrate from http://admin@old.example.com:15672 --dry-run
    $ mqctl migrate from http://admin@old.example.com:15672

The URI of Kafka begins with kafka://, or kafkas:// for TLS. Its topics are copied with their offsets, and so are the
offsets of its groups. --queues then chooses topics, and --vhost the destination. See docs/kafka/moving-in.md.

    $ mqctl migrate from 'kafkas://admin@old.example.com:9093?mechanism=SCRAM-SHA-512' --follow`,
		run: func(c *call) error {
			if strings.HasPrefix(c.args[0], "kafka") {
				return c.migrateFromKafka()
			}
			return c.migrate(func(ctx context.Context, m *migrate.Migration) error {
				m.Links = c.flags.Bool("links")
				switch {
				case c.flags.Bool("dry-run"):
					saySettings(m, c.flags.StringSlice("old-config"))
					return m.DryRun(ctx)
				case c.flags.Bool("definitions-only"):
					return m.Define(ctx)
				}
				return m.From(ctx)
			})
		}},
	{name: "migrate back", group: "Migration", args: "<uri>", about: "Moves messages back to RabbitMQ",
		flags: migrationFlags,
		more: `
All waiting messages, including new ones, go to the queues of the same name. Definitions and the messages of streams are
not transferred.

    $ mqctl migrate back http://admin@old.example.com:15672`,
		run: func(c *call) error {
			return c.migrate(func(ctx context.Context, m *migrate.Migration) error { return m.Back(ctx) })
		}},
}

// saySettings names the settings in the old broker's files that Warren refuses, or ignores with a warning.
func saySettings(m *migrate.Migration, files []string) {
	if len(files) == 0 {
		m.Say("settings: not checked, because RabbitMQ's API does not show them; name its files with --old-config")
		return
	}
	_, warnings, err := config.Sources{Files: files}.Load()
	for _, w := range warnings {
		if !w.Known {
			m.Say("%s: warning: %s", w.Where, w.Text)
		}
	}
	if err != nil {
		m.Say("%v", err)
	}
}

var migrationFlags = []cli.Flag{
	&cli.StringFlag{Name: "queues", Usage: "only queues whose names match the regular `EXPRESSION`"},
	&cli.BoolFlag{Name: "follow", Usage: "continue to move new messages until Ctrl-C"},
	&cli.BoolFlag{Name: "only-amqp091",
		Usage: "read RabbitMQ 4 only over AMQP 0-9-1: faster, but messages of AMQP 1.0 lose properties"},
	&cli.StringFlag{Name: "old-amqp", Usage: "AMQP `ADDRESS` of RabbitMQ, such as amqps://host?cacertfile=ca.pem",
		DefaultText: "reported by its management API"},
	&cli.StringFlag{Name: "new-amqp", Usage: "AMQP `ADDRESS` of this broker",
		DefaultText: "reported by its management API"},
}

// migrate connects to RabbitMQ's management API as well, and calls do with a migration between the two brokers.
func (c *call) migrate(do func(context.Context, *migrate.Migration) error) error {
	at, err := url.Parse(c.args[0])
	if err != nil || at.Scheme != "http" && at.Scheme != "https" || at.Hostname() == "" {
		return c.badArguments(exitData,
			"The URI is that of RabbitMQ's management API, such as http://admin@old.example.com:15672")
	}
	tls, err := c.prepareLogin(at)
	if err != nil {
		return err
	}
	old, err := client.New(client.Options{URL: at.String(), TLS: tls})
	if err != nil {
		return err
	}
	defer old.Close()
	var who struct{ Tags any } // a list; in older versions a string
	if err := old.Get(c, "/whoami", &who); err != nil {
		return failed(exitUnavailable, "the old broker does not let us in: %v", err)
	}
	if !strings.Contains(fmt.Sprint(who.Tags), "administrator") {
		return failed(exitNoPerm, "user '%s' of the old broker needs the tag administrator", at.User.Username())
	}
	return c.runMigration(func(ctx context.Context, m *migrate.Migration) error {
		m.Old = &migrate.Broker{Name: "the old broker", API: old, Host: at.Hostname(), AMQP: c.flags.String("old-amqp")}
		if m.SameBroker(ctx) {
			return failed(exitData, "%s is this broker itself: give the address of the old one", at.Host)
		}
		return do(ctx, m)
	})
}

func (c *call) migrateFromKafka() error {
	at, err := url.Parse(c.args[0])
	if err != nil || at.Scheme != "kafka" && at.Scheme != "kafkas" || at.Hostname() == "" {
		return c.badArguments(exitData, "The URI of Kafka is like kafka://old.example.com:9092")
	}
	if c.flags.Bool("definitions-only") {
		return c.badArguments(exitUsage, "--definitions-only is for RabbitMQ.")
	}
	tls, err := c.prepareLogin(at)
	if err != nil {
		return err
	}
	return c.runMigration(func(ctx context.Context, m *migrate.Migration) error {
		m.VHost, m.New.Kafka = c.vhost, c.flags.String("new-kafka")
		return m.FromKafka(ctx, at, tls, c.flags.Bool("dry-run"))
	})
}

// prepareLogin asks for the password if the old broker's URI has only a user, and returns the settings for TLS.
func (c *call) prepareLogin(at *url.URL) (*tls.Config, error) {
	if _, ok := at.User.Password(); !ok && at.User.Username() != "" {
		fmt.Fprintf(c.err, "Password of %s at %s: ", at.User.Username(), at.Host)
		password, err := readSecret(c.in)
		if err != nil {
			return nil, failed(exitData, "no password: %v", err)
		}
		fmt.Fprintln(c.err)
		at.User = url.UserPassword(at.User.Username(), password)
	}
	return tlsConfig(c.flags.String("cacert"), c.flags.Bool("insecure"))
}

// runMigration calls do with a migration that still lacks its old broker.
func (c *call) runMigration(do func(context.Context, *migrate.Migration) error) (err error) {
	s := screen{call: c, terminal: isTerminal(c.err), drawn: time.Now()}
	m := &migrate.Migration{
		New:    &migrate.Broker{Name: "this broker", API: c.api, AMQP: c.flags.String("new-amqp")},
		Follow: c.flags.Bool("follow"), Only091: c.flags.Bool("only-amqp091"), Say: s.say, Progress: s.progress,
	}
	if here, err := url.Parse(c.flags.String("url")); err == nil {
		m.New.Host = here.Hostname()
	}
	if c.oneVHost {
		m.VHost = c.vhost
	}
	if s := c.flags.String("queues"); s != "" {
		m.Queues, err = regexp.Compile(s)
		if err != nil {
			return c.badArguments(exitData, "--queues: %v", err)
		}
	}
	err = do(c, m)
	s.clear()
	switch {
	case errors.Is(err, migrate.ErrIncomplete):
		return &failure{code: exitUnavailable, text: err.Error()}
	case errors.Is(err, context.Canceled):
		return &failure{code: exitLater, text: "Stopped. Nothing is lost; the same command goes on."}
	}
	return err
}

// A screen shows the progress of a migration: lines and, on a terminal, a bar below them.
type screen struct {
	*call
	terminal bool
	bar      bool // the bar is on the screen
	drawn    time.Time
}

const lineEvery = 10 * time.Second // interval between lines without a terminal

func (s *screen) clear() {
	if s.bar {
		io.WriteString(s.err, clearLine)
		s.bar = false
	}
}

func (s *screen) say(format string, args ...any) {
	s.clear()
	s.print(format, args...)
}

func (s *screen) progress(what string, done, total uint64) {
	every := lineEvery
	if s.terminal {
		every = drawEvery
	}
	if s.quiet || time.Since(s.drawn) < every {
		return
	}
	s.drawn = time.Now()
	if !s.terminal {
		s.print("%s: %d of %d messages", what, done, total)
		return
	}
	s.bar = true
	io.WriteString(s.err, clearLine+bar(fmt.Sprintf("%s: %d of %d", what, done, total), int64(done), int64(total)))
}
