package mqctl

import (
	"context"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var settingVerbs = []verb{
	{name: "set_vm_memory_high_watermark", tools: ctl, group: "Settings", args: "<fraction> [<bytes>]",
		about: "Sets the memory limit above which publishers are blocked",
		more: `This lasts until the next start. For a permanent change use the setting vm_memory_high_watermark.

    $ mqctl set_vm_memory_high_watermark 0.6
    $ mqctl set_vm_memory_high_watermark absolute 4GB`,
		run: setMemoryLimit},
	{name: "set_disk_free_limit", tools: ctl, group: "Settings", args: "<bytes> [<fraction>]",
		about: "Sets the free disk space below which publishers are blocked",
		more: `This lasts until the next start. For a permanent change use the setting disk_free_limit.

    $ mqctl set_disk_free_limit 2GB
    $ mqctl set_disk_free_limit mem_relative 1.5`,
		run: setDiskLimit},
	{name: "config effective", group: "Settings", args: "[<text>]",
		about: "Lists all effective settings and their origins, or those whose keys contain a text",
		more: `
This includes defaults. Passwords are not shown. Commands such as set_disk_free_limit change no setting: 'status' shows
the limits that are in force.`,
		run: func(c *call) error {
			all, err := get[[]object](c, "/config/effective")
			if err != nil {
				return err
			}
			for _, part := range c.args {
				all = slices.DeleteFunc(all, func(s object) bool { return !strings.Contains(text(s, "key"), part) })
			}
			return c.list(members("key value where"), all)
		}},
	{name: "set_log_level", tools: ctl, group: "Logs", args: "<level>",
		about: "Sets the log level: debug, info, warning, error, critical or none",
		more: `
This lasts until the next start. For a permanent change use the setting log.default.level. To change a single category:

    $ mqctl set_log_level connection=debug`,
		run: func(c *call) error {
			level := c.args[0]
			category := ""
			if name, l, ok := strings.Cut(level, "="); ok {
				category, level = name, l
			}
			levels := "debug, info, warning, error, critical, none"
			if !strings.Contains(", "+levels+", ", ", "+level+", ") {
				return failed(exitUnavailable, "level %s is not supported. Try one of %s", level, levels)
			}
			c.say(`Setting log level to "%s" ...`, c.args[0])
			return c.api.Put(c, "/warren/log-level", object{"level": level, "category": category})
		}},
	{name: "log_location", tools: diagnostics, group: "Logs", about: "Shows the log's destination",
		flags: []cli.Flag{
			&cli.BoolFlag{Name: "all", Aliases: []string{"a"}, Usage: "all destinations, not just the first"},
		},
		run: func(c *call) error {
			f, err := c.nodeInfo()
			if err != nil {
				return err
			}
			c.say("Log file location(s) on node %s ...", text(f.node, "name"))
			places := list(f.node["log_files"])
			if !c.flags.Bool("all") && len(places) > 1 {
				places = places[:1]
			}
			return c.answer(strings.Join(places, "\n"), object{"paths": places})
		}},
	{name: "log_tail", tools: diagnostics, group: "Logs", about: "Shows the last lines of the log",
		flags: []cli.Flag{&cli.IntFlag{Name: "number", Aliases: []string{"N"}, Usage: "`NUMBER` of lines", Value: 50}},
		run: func(c *call) error {
			n := c.flags.Int("number")
			c.say("Last %d log lines on node %s ...", n, c.nodeLabel())
			return c.api.Get(c, "/warren/log?lines="+strconv.Itoa(n), c.out)
		}},
	{name: "log_tail_stream", tools: diagnostics, group: "Logs", about: "Shows new log entries as they are written",
		flags: []cli.Flag{
			&cli.IntFlag{Name: "duration", Aliases: []string{"d"}, Usage: "duration in `SECONDS`",
				DefaultText: "until Ctrl-C"},
		},
		run: func(c *call) error {
			if s := c.flags.Int("duration"); s > 0 {
				c.say("Streaming logs from node %s for %d seconds ...", c.nodeLabel(), s)
			} else {
				c.say("Streaming logs from node %s ...", c.nodeLabel())
			}
			return c.stream("/warren/log?lines=0&follow=true")
		}},
	{name: "rotate_logs", tools: ctl, group: "Logs",
		about: "Reopens the log files after another program has moved them",
		run:   func(c *call) error { return c.api.Post(c, "/warren/reopen-logs", nil, nil) }},
	{name: "reload", group: "Settings", about: "Reloads the settings, like SIGHUP",
		more: "Certificates, users, limits and log levels change immediately. " +
			"The log lists settings that need a restart.",
		run: func(c *call) error { return c.api.Post(c, "/warren/reload", nil, nil) }},
	{name: "eval", tools: ctl, group: "Settings", args: "<expression>",
		about: "Evaluates a few Erlang expressions that scripts and tests use",
		more:  evalHelp,
		run:   eval},
}

// stream prints a response as it arrives, until it ends, the call is cancelled, or --duration has elapsed.
func (c *call) stream(path string) error {
	ctx := c.Context
	if s := c.flags.Int("duration"); s > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(s)*time.Second)
		defer cancel()
	}
	err := c.api.Get(ctx, path, c.out)
	if ctx.Err() != nil {
		return nil // the usual end: Ctrl-C, or the duration
	}
	return err
}

func setMemoryLimit(c *call) error {
	if c.args[0] == "absolute" {
		if len(c.args) < 2 {
			return c.badArguments(exitUsage, "not enough arguments.")
		}
		if !isBytes(c.args[1]) {
			return c.badArguments(exitData, "Bad argument.")
		}
		c.say("Setting memory threshold on %s to %s bytes ...", c.nodeLabel(), c.args[1])
		return c.api.Put(c, "/warren/memory-high-watermark", object{"absolute": c.args[1]})
	}
	f, err := strconv.ParseFloat(c.args[0], 64)
	if len(c.args) > 1 {
		return c.badArguments(exitUsage, "too many arguments.")
	}
	if err != nil {
		return c.badArguments(exitData, "Bad argument.")
	}
	if f < 0 || f > 1 {
		return c.badArguments(exitData, "Bad argument: The threshold should be a fraction between 0.0 and 1.0")
	}
	c.say("Setting memory threshold on %s to %s ...", c.nodeLabel(), c.args[0])
	return c.api.Put(c, "/warren/memory-high-watermark", object{"relative": f})
}

func setDiskLimit(c *call) error {
	if c.args[0] == "mem_relative" {
		if len(c.args) < 2 {
			return c.badArguments(exitUsage, "not enough arguments.")
		}
		f, err := strconv.ParseFloat(c.args[1], 64)
		if err != nil || f < 0 {
			return c.badArguments(exitData, "Bad argument.")
		}
		c.say("Setting disk free limit on %s to %s times the total RAM ...", c.nodeLabel(), c.args[1])
		return c.api.Put(c, "/warren/disk-free-limit", object{"relative": f})
	}
	if len(c.args) > 1 {
		return c.badArguments(exitUsage, "too many arguments.")
	}
	if !isBytes(c.args[0]) {
		return c.badArguments(exitData, "Bad argument.")
	}
	c.say("Setting disk free limit on %s to %s bytes ...", c.nodeLabel(), c.args[0])
	return c.api.Put(c, "/warren/disk-free-limit", object{"absolute": c.args[0]})
}

var amount = regexp.MustCompile(`^[0-9]+ *([kKMGTP]i?[bB]?)?$`)

// isBytes reports whether s is a number of bytes such as 2GB.
func isBytes(s string) bool { return amount.MatchString(s) }

const evalHelp = `
Warren has no Erlang runtime. It supports the expressions that set-up scripts and tests of client libraries use:

    rabbit_alarm:set_alarm({{resource_limit, memory, node()}, []}).     also disk
    rabbit_alarm:clear_alarm({resource_limit, memory, node()}).
    application:set_env(rabbit, channel_max, 100).                      also loopback_users
    {ok, V} = application:get_env(rabbit, loopback_users), V.           also channel_max
    node().

Expressions that restart RabbitMQ's management plugin succeed without any effect.`

var (
	alarmCall = regexp.MustCompile(
		`^rabbit_alarm:(set|clear)_alarm\(\{+resource_limit,(memory|disk),node\(\)\}(?:,\[\]\})?\)\.?$`)
	setEnv     = regexp.MustCompile(`^application:set_env\(rabbit,(channel_max|loopback_users),(.*?)\)\.?$`)
	getEnv     = regexp.MustCompile(`application:get_env\(rabbit,(channel_max|loopback_users)\)`)
	binaryName = regexp.MustCompile(`<<"((?:[^"\\]|\\.)*)">>`)
)

func eval(c *call) error {
	expression := removeSpace(c.args[0])
	if m := alarmCall.FindStringSubmatch(expression); m != nil {
		method := http.MethodPut
		if m[1] == "clear" {
			method = http.MethodDelete
		}
		return c.ok(c.api.Do(c, client.Request{Method: method, Path: "/warren/alarms/" + m[2]}))
	}
	if m := setEnv.FindStringSubmatch(expression); m != nil {
		var value any
		if m[1] == "channel_max" {
			n, err := strconv.Atoi(m[2])
			if err != nil {
				return failed(exitUnavailable, "channel_max is a number")
			}
			value = n
		} else {
			names := []string{}
			for _, name := range binaryName.FindAllStringSubmatch(m[2], -1) {
				names = append(names, name[1])
			}
			value = names
		}
		return c.ok(c.api.Put(c, "/warren/settings", object{m[1]: value}))
	}
	if m := getEnv.FindStringSubmatch(expression); m != nil {
		o, err := get[object](c, "/warren/settings")
		if err != nil {
			return err
		}
		return c.print("%s", erlangTerm(o[m[1]]))
	}
	if strings.Contains(expression, "rabbit_mgmt_sup_sup") {
		return c.ok(nil)
	}
	if strings.TrimSuffix(expression, ".") == "node()" {
		name, err := c.node()
		if err == nil {
			c.print("%s", name)
		}
		return err
	}
	return failed(exitUsage, "Warren does not run Erlang. '%s help eval' lists the expressions that it understands",
		c.program)
}

// removeSpace removes white space outside quotes.
func removeSpace(s string) string {
	quoted := false
	return strings.Map(func(r rune) rune {
		if r == '"' {
			quoted = !quoted
		}
		if !quoted && unicode.IsSpace(r) {
			return -1
		}
		return r
	}, s)
}

func (c *call) ok(err error) error {
	if err == nil {
		c.print("ok")
	}
	return err
}
