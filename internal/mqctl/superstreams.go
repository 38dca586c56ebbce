package mqctl

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/mgmt/client"
)

var superStreamVerbs = []verb{
	{name: "add_super_stream", tools: ctl | streams, group: "Queues", args: "<name>",
		about: "Creates a super stream: an exchange, and a stream for each partition",
		more: `
The streams are called NAME-0, NAME-1 and so on, or NAME-KEY for each binding key.

    $ mqctl add_super_stream orders --partitions 6 --max-age P7D --routing hash
    $ mqctl add_super_stream invoices --binding-keys amer,emea,apac`,
		flags: []cli.Flag{
			&cli.IntFlag{Name: "partitions", Value: 3, Usage: "`NUMBER` of partitions"},
			&cli.StringFlag{Name: "binding-keys", Aliases: []string{"routing-keys"},
				Usage: "a partition for each of these `KEYS`, which are separated by commas"},
			&cli.StringFlag{Name: "routing",
				Usage: "`METHOD` by which the broker chooses a message's partition: key, hash or kafka. Warren only"},
			&cli.StringFlag{Name: "max-length-bytes", Usage: "maximum `SIZE` of each partition, such as 20gb"},
			&cli.StringFlag{Name: "max-age", Usage: "maximum `AGE` of messages, in ISO 8601: PT10M30S, P5DT8H"},
			&cli.StringFlag{Name: "stream-max-segment-size-bytes", Usage: "`SIZE` of a segment, such as 500mb"},
			&cli.StringFlag{Name: "leader-locator", Usage: "`PLACEMENT` of the leaders: balanced, or client-local"},
			&cli.IntFlag{Name: "initial-cluster-size", Usage: "`NUMBER` of replicas of each partition",
				DefaultText: "all nodes"},
		},
		run: addSuperStream},
	{name: "delete_super_stream", tools: ctl | streams, group: "Queues", args: "<name>",
		about: "Deletes a super stream with its partitions and their messages",
		run:   deleteSuperStream},
}

func addSuperStream(c *call) error {
	s, err := superStreamOptions(c.flags)
	if err != nil {
		return c.badArguments(exitUsage, "%v", err)
	}
	c.say("Adding a super stream...")
	err = c.api.Put(c, path("stream", "super-streams", c.vhost, c.args[0]), s)
	if refused, ok := errors.AsType[*client.Refusal](err); ok && refused.Status == http.StatusBadRequest {
		return failed(exitSoftware, "%s", refused.Reason)
	} else if ok && refused.Status == http.StatusNotFound {
		return cmp.Or(c.needVHost(c.vhost), err)
	} else if err != nil {
		return err
	}
	return c.print("Super stream %s has been created", c.args[0])
}

func deleteSuperStream(c *call) error {
	c.say("Deleting a super stream...")
	err := c.api.Delete(c, path("stream", "super-streams", c.vhost, c.args[0]))
	if err != nil && unlessGone(err) == nil {
		return failed(exitSoftware, "stream_not_found")
	} else if err != nil {
		return err
	}
	return c.print("Super stream %s has been deleted", c.args[0])
}

// superStreamOptions converts the options of add_super_stream to a request. The errors have RabbitMQ's texts.
func superStreamOptions(f *cli.Context) (object, error) {
	args := object{}
	s := object{"arguments": args, "routing": f.String("routing")}
	switch {
	case f.IsSet("partitions") && f.IsSet("binding-keys"):
		return nil, usageError("Specify --partitions or --binding-keys, not both.")
	case f.IsSet("binding-keys"):
		s["binding-keys"] = f.String("binding-keys")
	case f.Int("partitions") < 1:
		return nil, usageError("The partition number must be greater than 0")
	default:
		s["partitions"] = f.Int("partitions")
	}
	const sizes = "valid example values: 100gb, 50mb"
	for _, o := range []struct {
		flag, argument string
		parse          func(string) (value any, ok bool)
		hint           string
	}{
		{"max-length-bytes", "max-length-bytes", parseSize, sizes},
		{"max-age", "max-age", parseAge, "the value must be an ISO 8601 duration, " +
			"e.g. PT10M30S for 10 minutes 30 seconds, P5DT8H for 5 days 8 hours."},
		{"stream-max-segment-size-bytes", "stream-max-segment-size-bytes", parseSize, sizes},
		{"leader-locator", "queue-leader-locator", func(s string) (any, bool) {
			return s, slices.Contains([]string{"client-local", "balanced", "least-leaders", "random"}, s)
		}, "valid values are client-local, balanced."},
		{"initial-cluster-size", "initial-cluster-size", func(s string) (any, bool) {
			n, err := strconv.Atoi(s)
			return n, err == nil && n > 0
		}, "the value must be positive."},
	} {
		if !f.IsSet(o.flag) {
			continue
		}
		var ok bool
		args[o.argument], ok = o.parse(f.String(o.flag))
		if !ok {
			return nil, usageError("Invalid value for --" + o.flag + ", " + o.hint)
		}
	}
	return s, nil
}

// A usageError is a sentence about an invalid option.
type usageError string

func (e usageError) Error() string { return string(e) }

func parseSize(s string) (any, bool) {
	n, err := term.ParseBytes(s)
	return n, err == nil
}

// isoDuration matches a duration of ISO 8601 in whole units.
var isoDuration = regexp.MustCompile(strings.ReplaceAll(
	`^P(?:#Y)?(?:#M)?(?:#D)?(?:T(?:#H)?(?:#M)?(?:#S)?)?$`, "#", `(\d{1,9})`))

// parseAge converts a duration of ISO 8601 to the format of x-max-age. A year has 365 days, and a month 30.
func parseAge(s string) (any, bool) {
	const day = 24 * 3600
	parts := isoDuration.FindStringSubmatch(s)
	if parts == nil {
		return nil, false
	}
	var seconds int64
	for i, unit := range []int64{365 * day, 30 * day, day, 3600, 60, 1} {
		n, _ := strconv.ParseInt(parts[i+1], 10, 64) // 0 if the unit is missing
		seconds += n * unit
	}
	return fmt.Sprint(seconds, "s"), seconds > 0
}
