// Package topicconfig has the settings of Kafka's topics: their names, defaults and valid values, as in Kafka 4.4. The
// stream of each partition keeps the topic's own settings in the argument x-topic-config. That argument is not compared
// in a redeclaration, because the settings change.
//
// The Kafka listener shows and changes the settings, and internal/broker/args turns them into those of a stream.
package topicconfig

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/term"
)

// Argument is the queue argument with a topic's settings: a table of strings.
const Argument = "x-topic-config"

// CreatedArgument is the queue argument that is true for the streams of a topic that a Kafka client has created. Only
// these streams get Kafka's default retention: the users of other streams do not expect to lose messages after a week.
const CreatedArgument = "x-kafka-topic"

// The settings that have an effect. Warren keeps and shows the others.
const (
	CleanupPolicy   = "cleanup.policy"
	DeleteRetention = "delete.retention.ms"
	MaxMessageBytes = "max.message.bytes"
	MaxLag          = "max.compaction.lag.ms"
	MinLag          = "min.compaction.lag.ms"
	MinDirtyRatio   = "min.cleanable.dirty.ratio"
	MinInSync       = "min.insync.replicas"
	RetentionBytes  = "retention.bytes"
	RetentionTime   = "retention.ms"
	SegmentBytes    = "segment.bytes"
	SegmentTime     = "segment.ms"
	TimeAfterMax    = "message.timestamp.after.max.ms"
	TimeBeforeMax   = "message.timestamp.before.max.ms"
	TimeType        = "message.timestamp.type"
)

// Effective has the names above.
var Effective = []string{
	CleanupPolicy, DeleteRetention, MaxMessageBytes, MaxLag, MinLag, MinDirtyRatio, MinInSync, RetentionBytes,
	RetentionTime, SegmentBytes, SegmentTime, TimeAfterMax, TimeBeforeMax, TimeType,
}

// A Type is the type of a setting's values, by its number in Kafka's DescribeConfigs.
type Type int8

// The types.
const (
	Boolean Type = 1
	String  Type = 2
	Int     Type = 3
	Long    Type = 5
	Double  Type = 6
	List    Type = 7
)

// A Setting is one of Kafka's settings of topics.
type Setting struct {
	Name, Default string
	Type          Type
	least         int64    // of a number
	words         []string // the valid values of a String, or elements of a List; nil: any
}

const never = "9223372036854775807"

// All has the settings, sorted by name.
var All = []Setting{
	{CleanupPolicy, "delete", List, 0, []string{"compact", "delete"}},
	{"compression.gzip.level", "-1", Int, -1, nil},
	{"compression.lz4.level", "9", Int, 1, nil},
	{"compression.type", "producer", String, 0, []string{"uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"}},
	{"compression.zstd.level", "3", Int, -131072, nil},
	{DeleteRetention, "86400000", Long, 0, nil},
	{"file.delete.delay.ms", "60000", Long, 0, nil},
	{"flush.messages", never, Long, 1, nil},
	{"flush.ms", never, Long, 0, nil},
	{"follower.replication.throttled.replicas", "", List, 0, nil},
	{"index.interval.bytes", "4096", Int, 0, nil},
	{"leader.replication.throttled.replicas", "", List, 0, nil},
	{"local.retention.bytes", "-2", Long, -2, nil},
	{"local.retention.ms", "-2", Long, -2, nil},
	{MaxLag, never, Long, 1, nil},
	{MaxMessageBytes, "1048588", Int, 0, nil},
	{TimeAfterMax, "3600000", Long, 0, nil},
	{TimeBeforeMax, never, Long, 0, nil},
	{TimeType, "CreateTime", String, 0, []string{"CreateTime", "LogAppendTime"}},
	{MinDirtyRatio, "0.5", Double, 0, nil},
	{MinLag, "0", Long, 0, nil},
	{MinInSync, "1", Int, 1, nil},
	{"preallocate", "false", Boolean, 0, nil},
	{"remote.log.copy.disable", "false", Boolean, 0, nil},
	{"remote.log.delete.on.disable", "false", Boolean, 0, nil},
	{"remote.storage.enable", "false", String, 0, []string{"false"}}, // no tiered storage must be promised
	{RetentionBytes, "-1", Long, math.MinInt64, nil},
	{RetentionTime, "604800000", Long, -1, nil},
	{SegmentBytes, "1073741824", Int, 14, nil},
	{"segment.index.bytes", "10485760", Int, 4, nil},
	{"segment.jitter.ms", "0", Long, 0, nil},
	{SegmentTime, "604800000", Long, 1, nil},
	{"unclean.leader.election.enable", "false", Boolean, 0, nil},
}

// Find returns the setting with a name; nil if there is none.
func Find(name string) *Setting {
	byName := func(s Setting, name string) int { return strings.Compare(s.Name, name) }
	i, ok := slices.BinarySearchFunc(All, name, byName)
	if !ok {
		return nil
	}
	return &All[i]
}

// valueMax is the most bytes of a value. Each partition has a copy of all values.
const valueMax = 256

// Check returns an error for the client unless value is valid for the setting called name.
func Check(name, value string) error {
	s := Find(name)
	if s == nil {
		return fmt.Errorf("unknown topic config name: %.100s", name)
	}
	if wanted := s.wants(value); wanted != "" {
		return fmt.Errorf("invalid value %.100q for configuration %s: it must be %s", value, name, wanted)
	}
	return nil
}

// wants describes the valid values of s, unless value is one of them.
func (s *Setting) wants(value string) string {
	unknown := func(word string) bool { return s.words != nil && !slices.Contains(s.words, word) }
	size := len(value) // the blanks are stored too
	switch value := strings.TrimSpace(value); {
	case size > valueMax:
		return fmt.Sprintf("at most %d bytes long", valueMax)
	case s.Type == Boolean && !strings.EqualFold(value, "true") && !strings.EqualFold(value, "false"):
		return "true or false"
	case s.Type == String && unknown(value):
		return "one of " + strings.Join(s.words, ", ")
	case s.Type == List && slices.ContainsFunc(term.Elements(value), unknown):
		return "a list of " + strings.Join(s.words, ", ")
	case s.Type == Double:
		if f, err := strconv.ParseFloat(value, 64); err != nil || !(f >= 0 && f <= 1) {
			return "a number from 0 to 1"
		}
	case s.Type == Int || s.Type == Long:
		if n, err := strconv.ParseInt(value, 10, 64); err != nil || n < s.least || s.Type == Int && n > math.MaxInt32 {
			if s.least == math.MinInt64 {
				return "an integer"
			}
			return fmt.Sprintf("an integer of at least %d", s.least)
		}
	}
	return ""
}

// A Config has a topic's own settings. Its methods return the defaults for the other settings.
type Config amqp.Table

// Of returns the settings in the arguments of a stream. Without CreatedArgument, retention.ms is -1 unless it is given.
func Of(arguments amqp.Table) Config {
	value, _ := arguments.Lookup(Argument)
	table, _ := value.(amqp.Table)
	c := Config(table)
	created, _ := arguments.Lookup(CreatedArgument)
	if _, own := c.Lookup(RetentionTime); own || created == true {
		return c
	}
	return c.With(RetentionTime, "-1")
}

// CheckArguments returns an error for the client if the arguments of a queue have invalid settings.
func CheckArguments(arguments amqp.Table) error {
	value, has := arguments.Lookup(Argument)
	c, ok := value.(amqp.Table)
	if has && !ok {
		return fmt.Errorf("%s must be a table", Argument)
	}
	for _, f := range c {
		value, ok := f.Value.(string)
		if !ok {
			return fmt.Errorf("the value of %.100s must be a string", f.Name)
		}
		if err := Check(f.Name, value); err != nil {
			return err
		}
	}
	return nil
}

// Lookup returns the value of a setting in All, and whether that is the topic's own value.
func (c Config) Lookup(name string) (value string, own bool) {
	given, _ := amqp.Table(c).Lookup(name)
	if value, ok := given.(string); ok && Check(name, value) == nil {
		return strings.TrimSpace(value), true
	}
	return Find(name).Default, false
}

// Text returns the value of a setting in All.
func (c Config) Text(name string) string {
	value, _ := c.Lookup(name)
	return value
}

// Number returns the value of an Int or a Long.
func (c Config) Number(name string) int64 {
	n, _ := strconv.ParseInt(c.Text(name), 10, 64) // Lookup returns only valid values
	return n
}

// Ratio returns the value of a Double.
func (c Config) Ratio(name string) float64 {
	f, _ := strconv.ParseFloat(c.Text(name), 64)
	return f
}

// Cleans reports whether cleanup.policy has "compact" or "delete".
func (c Config) Cleans(how string) bool {
	return slices.Contains(term.Elements(c.Text(CleanupPolicy)), how)
}

// With returns a copy of c with a value for a setting.
func (c Config) With(name, value string) Config { return Config(amqp.Table(c).With(name, value)) }

// Without returns a copy of c in which a setting has its default.
func (c Config) Without(name string) Config { return Config(amqp.Table(c).Without(name)) }
