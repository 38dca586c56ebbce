package config

import (
	"fmt"
	"log/slog"
	"math"
	"strings"
	"time"
)

func node() []Setting {
	return []Setting{
		{Key: "warren.data_dir", Default: "data",
			Doc: "Data directory of the node. A relative path starts at the working directory.",
			Set: Text(func(c *Config) *string { return &c.DataDir })},
		{Key: "warren.pid_file",
			Doc: "File with the process ID while the node runs, for `mqctl wait`.",
			Set: Text(func(c *Config) *string { return &c.PIDFile })},
		{Key: "warren.upgrade_finalize_after", Default: "72h", Live: true,
			Doc: "Time after the upgrade of the last node at which the upgrade is " +
				"[finalised](../guides/upgrading.md#finalising): seconds, or a duration such as `24h`. " +
				"0 or `infinity`: never. In a cluster the shortest time of any node counts.",
			Set: orInfinity(duration(time.Second, func(c *Config) *time.Duration { return &c.FinalizeAfter }))},
		{Key: "cluster_name",
			Doc: "Name of the cluster, which clients see in the server's properties. Default: the node's name.",
			Set: Text(func(c *Config) *string { return &c.ClusterName })},
		{Key: "default_queue_type", Default: "classic",
			Doc: "Type of durable queues that are declared without `x-queue-type`, " +
				"in vhosts without a default of their own: `classic`, `quorum` or `stream`.",
			Set: ifKnown(OneOf(func(c *Config, v string) {
				c.DefaultQueueType = strings.TrimSuffix(strings.TrimPrefix(v, "rabbit_"), "_queue")
				if c.DefaultQueueType == "classic" {
					c.DefaultQueueType = ""
				}
			}, "classic", "quorum", "stream", "rabbit_classic_queue", "rabbit_quorum_queue", "rabbit_stream_queue"))},
		{Key: "event_exchange.vhost",
			Doc: "Vhost of the exchange `amq.rabbitmq.event`. Default: the default vhost.",
			Set: Text(func(c *Config) *string { return &c.EventVhost })},
		{Key: "warren.node_name",
			Doc: "Name of the node in the management API and in metrics. Default: `warren@` and the machine's name.",
			Set: Text(func(c *Config) *string { return &c.NodeName })},
	}
}

func logs() []Setting {
	out := []Setting{
		{Key: "log.default.level", Default: "info", Live: true,
			Doc: "Lowest level that is logged: `debug`, `info`, `notice`, `warning`, `error`, `critical` or `none`.",
			Set: level(func(c *Config) *Level { return &c.Log.Level })},
		{Key: "log.console", Default: "true",
			Doc: "Log to standard error.",
			Set: Boolean(func(c *Config) *bool { return &c.Log.Console.On })},
		{Key: "log.console.stdio", Default: "stderr",
			Doc: "`stdout`: log to standard output instead.",
			Set: OneOf(func(c *Config, v string) { c.Log.Stdout = v == "stdout" }, "stdout", "stderr")},
		{Key: "log.file",
			Doc: "Log file. A name without a path is in `log.dir`. `false` disables the file. " +
				"Default: warren.log if `log.dir` is set.",
			Set: Text(func(c *Config) *string { return &c.Log.FileName })},
		{Key: "log.dir",
			Doc: "Directory of log files.",
			Set: Text(func(c *Config) *string { return &c.Log.Dir })},
	}
	out = append(out, rotation("log.file.rotation", func(c *Config, _ string) *Rotation { return &c.Log.Rotation })...)
	for _, s := range rotation("log.default.rotation", func(c *Config, _ string) *Rotation { return &c.Log.Rotation }) {
		s.Default, s.Doc = "", "The same as `"+strings.Replace(s.Key, "default", "file", 1)+"`."
		out = append(out, s)
	}
	out = append(out, Setting{Key: "log.exchange", Default: "false",
		Doc: "Publish the log to the exchange `amq.rabbitmq.log`, with the level as routing key.",
		Set: Boolean(func(c *Config) *bool { return &c.Log.Exchange.On })})
	for _, o := range []struct {
		name  string
		field func(*Config) *Output
	}{
		{"console", func(c *Config) *Output { return &c.Log.Console }},
		{"file", func(c *Config) *Output { return &c.Log.File }},
		{"exchange", func(c *Config) *Output { return &c.Log.Exchange }},
	} {
		out = append(out,
			Setting{Key: "log." + o.name + ".level", Live: true,
				Doc: "Lowest level for this output. Default: `log.default.level`.",
				Set: level(func(c *Config) *Level { return &o.field(c).Level })},
			Setting{Key: "log." + o.name + ".formatter", Default: "plaintext",
				Doc: "`plaintext` or `json`, with one object per line.",
				Set: OneOf(func(c *Config, v string) { o.field(c).JSON = v == "json" }, "plaintext", "json")})
	}
	category := func(c *Config, name string) *Category {
		return named(&c.Log.Categories, name, func(o *Category) *string { return &o.Name },
			Category{Rotation: Rotation{Size: 100 << 20, Count: 5}})
	}
	out = append(out,
		Setting{Key: "log.$category.level", Words: categories, Live: true,
			Doc: "Lowest level for a category, in all outputs: `" + strings.Join(categories, "`, `") + "`.",
			Set: func(c *Config, part, value string) error {
				return level(func(c *Config) *Level { return &category(c, part).Level })(c, "", value)
			}},
		Setting{Key: "log.$category.file", Words: categories,
			Doc: "Separate file for a category. The category is then not logged anywhere else.",
			Set: textOf(func(c *Config, part string) *string { return &category(c, part).File })})
	perCategory := rotation("log.$category.rotation", func(c *Config, name string) *Rotation {
		return &category(c, name).Rotation
	})
	for i := range perCategory {
		perCategory[i].Default = "" // set by category
		perCategory[i].Words = categories
	}
	return append(out, perCategory...)
}

// categories are the log's categories, including those that only RabbitMQ has.
var categories = []string{"connection", "channel", "queue", "mirroring", "federation", "shovel", "upgrade", "ra",
	"audit"}

func rotation(prefix string, field func(c *Config, part string) *Rotation) []Setting {
	return []Setting{
		{Key: prefix + ".size", Default: "100MiB",
			Doc: "File size in bytes at which the log is rotated; 0 is never.",
			Set: func(c *Config, part, value string) error {
				return Bytes(0, math.MaxInt64, func(c *Config) *int64 { return &field(c, part).Size })(c, "", value)
			}},
		{Key: prefix + ".count", Default: "5",
			Doc: "Number of rotated files to keep; file.0 is the latest.",
			Set: func(c *Config, part, value string) error {
				return Number(0, 10000, func(c *Config) *int { return &field(c, part).Count })(c, "", value)
			}},
		{Key: prefix + ".date",
			Doc: "Schedule for rotating the log, in addition to the size limit: `$D0` every day at midnight, `$D23` " +
				"at 23:00, `$H30` every hour at half past, `$W5D16` on Fridays at 16:00, `$M1D0` on the first of " +
				"each month.",
			Set: func(c *Config, part, value string) error {
				if _, err := ParseSchedule(value); err != nil {
					return err
				}
				field(c, part).Date = value
				return nil
			}},
		{Key: prefix + ".compress", Default: "false",
			Doc: "Compress rotated files with gzip.",
			Set: func(c *Config, part, value string) error {
				return Boolean(func(c *Config) *bool { return &field(c, part).Compress })(c, "", value)
			}},
	}
}

// levels maps names to values of Level.
var levels = map[string]slog.Level{
	"debug": slog.LevelDebug, "info": slog.LevelInfo, "notice": slog.LevelInfo + 2, "warning": slog.LevelWarn,
	"error": slog.LevelError, "critical": slog.LevelError + 4,
	"alert": slog.LevelError + 4, "emergency": slog.LevelError + 4,
	"none": 64,
}

func level(field func(*Config) *Level) setter {
	return func(c *Config, _, value string) error {
		// RabbitMQ accepts =debug in log.file.level, and further forms that are not in use.
		l, ok := levels[strings.TrimLeft(value, "=")]
		if !ok && strings.ContainsAny(value[:min(1, len(value))], "!<=>") {
			return ignoredValue{fmt.Errorf("%q is not a level", value)}
		}
		if !ok {
			return fmt.Errorf("%q is not one of debug, info, notice, warning, error, critical, none", value)
		}
		*field(c) = Level{Least: l, Set: true}
		return nil
	}
}
