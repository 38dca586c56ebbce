// Package topic is the view of streams that partitioned logs such as Kafka's have: a topic with its partitions, its
// settings, and the positions of the groups that read it. The protocols with topics call it. The package stores
// nothing of its own, and knows no protocol: how members share the partitions is the protocol's concern.
package topic

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"weak"

	"github.com/zeebo/xxh3"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/topicconfig"
)

// A Topic is a super stream, or a stream that is no partition of a super stream. A Topic
// describes one version of the definitions, and is immutable.
type Topic struct {
	Name string
	ID   ID
	// Partitions has the streams by their numbers. A stream that is deleted or unbound leaves nil, so that the later
	// partitions keep their numbers.
	Partitions []*broker.Queue
	super      bool
}

// An ID identifies a topic. A topic that is created again has another ID. A restored topic keeps its ID.
type ID = [16]byte

// nameMax leaves room for the number of a partition, in a queue's name of 255 bytes.
const nameMax = 249

// CheckName returns an error for the client unless a topic may have the name. The rules are Kafka's, with the
// two further characters that RocketMQ needs.
func CheckName(name string) error {
	illegal := func(r rune) bool {
		plain := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9'
		return !plain && !strings.ContainsRune("._-%|", r)
	}
	if name == "." || name == ".." {
		return fmt.Errorf("a topic's name cannot be %q", name)
	}
	if name == "" || len(name) > nameMax || strings.ContainsFunc(name, illegal) {
		return fmt.Errorf("a topic's name must have 1 to %d of the characters a-z A-Z 0-9 . _ - %% |", nameMax)
	}
	return nil
}

// PartitionName returns the name of the stream for a new partition of a topic.
func PartitionName(topic string, number int) string { return topic + "-" + strconv.Itoa(number) }

// Find returns the topic called name; nil if there is none.
func Find(v *broker.VHost, name string) *Topic { return find(v.Table(), name) }

func find(t *exchange.Table, name string) *Topic {
	if CheckName(name) != nil {
		return nil
	}
	topic := &Topic{Name: strings.Clone(name)}
	if x, ok := t.Exchange(name); ok && x.IsSuperStream() {
		topic.Partitions, topic.super = broker.NumberedPartitions(t, name), true
	} else if q, ok := t.Resolve(name); ok && q.Stream && t.SuperStreamOf(q.Name) == "" {
		topic.Partitions = []*broker.Queue{broker.QueueOf(q)}
	}
	if topic.Partitions == nil {
		return nil
	}
	origin := topic.First().Origin()
	binary.BigEndian.PutUint64(topic.ID[:], xxh3.HashString(origin.ClusterID+name))
	binary.BigEndian.PutUint64(topic.ID[8:], origin.Number)
	return topic
}

// IsSuperStream reports whether t has an exchange. Otherwise t is a single stream.
func (t *Topic) IsSuperStream() bool { return t.super }

// First returns the first partition that exists. Its settings count as those of the topic.
func (t *Topic) First() *broker.Queue { return cmp.Or(t.Partitions...) }

// Partition returns the stream with a number; nil if there is none.
func (t *Topic) Partition(number int32) *broker.Queue {
	if number < 0 || int(number) >= len(t.Partitions) {
		return nil
	}
	return t.Partitions[number]
}

// Config returns the topic's own settings. A stream that was not made as a topic has no retention by default.
func (t *Topic) Config() topicconfig.Config { return topicconfig.Of(t.First().Config().Args) }

// All returns all topics, sorted by name.
func All(v *broker.VHost) []*Topic { return all(v.Table(), nil) }

// Matching returns the topics whose names satisfy which, sorted by name.
func Matching(v *broker.VHost, which func(name string) bool) []*Topic { return all(v.Table(), which) }

func all(t *exchange.Table, which func(name string) bool) (list []*Topic) {
	var names []string
	for x := range t.Exchanges() {
		if x.IsSuperStream() {
			names = append(names, x.Name)
		}
	}
	for q := range t.NonSessionQueues() {
		if q.Stream {
			names = append(names, q.Name)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if which != nil && !which(name) {
			continue
		}
		if topic := find(t, name); topic != nil {
			list = append(list, topic)
		}
	}
	return list
}

// index has the names of a vhost's topics by their IDs. It is rebuilt when an ID is missing.
type index struct {
	mu    sync.Mutex // guards the fields below
	of    weak.Pointer[exchange.Table]
	names map[ID]string
}

// FindByID returns the topic with an ID; nil if there is none.
func FindByID(v *broker.VHost, id ID) *Topic {
	x := broker.Attached[index](v)
	x.mu.Lock()
	defer x.mu.Unlock()
	t := v.Table()
	if _, known := x.names[id]; !known && x.of.Value() != t {
		x.of, x.names = weak.Make(t), map[ID]string{}
		for _, topic := range all(t, nil) {
			x.names[topic.ID] = topic.Name
		}
	}
	if topic := find(t, x.names[id]); topic != nil && topic.ID == id {
		return topic
	}
	return nil
}

// A Spec describes a new topic.
type Spec struct {
	Name       string // it must have passed CheckName
	Partitions int    // from 1 to MaxPartitions
	Replicas   int    // 0: the default of streams
	Config     topicconfig.Config
	DryRun     bool // the topic is only checked
}

// Create creates the super stream for a topic. The errors are those of CreateSuperStream.
func Create(a broker.Access, t Spec) error {
	s := exchange.SuperStreamSpec{
		Name: t.Name, Routing: exchange.RoutingKafka, Partitions: partitionSpecs(t.Name, 0, t.Partitions),
		Args: amqp.Table{
			{Name: topicconfig.CreatedArgument, Value: true},
			{Name: topicconfig.Argument, Value: append(amqp.Table{}, t.Config...)},
		},
	}
	if t.Replicas > 0 {
		s.Args = s.Args.With("x-initial-cluster-size", int64(t.Replicas))
	}
	if err := a.CheckSuperStream(s); err != nil {
		return err
	}
	// A queue of that name would never get the records, although its users might expect that.
	if q, taken := a.VHost.Table().Resolve(t.Name); taken && !(q.Stream && a.VHost.IsPartition(q.Name)) {
		return broker.ExistsError{Kind: auth.Queue, Name: t.Name}
	}
	if t.DryRun {
		return nil
	}
	return a.CreateSuperStream(s)
}

// partitionSpecs returns the new partitions of a topic with the numbers in [from, to).
func partitionSpecs(topic string, from, to int) (list []exchange.PartitionSpec) {
	for i := from; i < to; i++ {
		list = append(list, exchange.PartitionSpec{Stream: PartitionName(topic, i), Key: strconv.Itoa(i)})
	}
	return list
}

// Delete deletes a topic with all its streams. The error is for the client.
func (t *Topic) Delete(a broker.Access) error {
	if t.super {
		return a.DeleteSuperStream(t.Name)
	}
	_, _, err := a.DeleteQueue(t.Name, false, false)
	return err
}

// MayConfigure returns an error unless the user may configure all streams of t.
func (t *Topic) MayConfigure(a broker.Access) error {
	for _, q := range t.streams() {
		if err := a.MayConfigure(auth.Queue, q.Name()); err != nil {
			return err
		}
	}
	return nil
}

// streams returns the partitions that exist, each stream once.
func (t *Topic) streams() (list []*broker.Queue) {
	for i, q := range t.Partitions {
		if q != nil && slices.Index(t.Partitions, q) == i {
			list = append(list, q)
		}
	}
	return list
}

// Configure replaces the settings of t by the result of edit, which may be called several times. The error is that
// of edit, or an error for the client.
func (t *Topic) Configure(a broker.Access, edit func(topicconfig.Config) (topicconfig.Config, error)) error {
	return a.SetArgument(t.streams(), topicconfig.Argument, func() (any, error) {
		c, err := edit(t.Config())
		return append(amqp.Table{}, c...), err
	})
}

// AddPartitions gives t more partitions, up to a count of at most MaxPartitions. The new streams get the arguments of
// the first partition. With dryRun nothing changes. The errors are those of CreateSuperStream.
func (t *Topic) AddPartitions(a broker.Access, count int, dryRun bool) error {
	if !t.super {
		return amqp.Errorf(amqp.PreconditionFailed, "'%s' is no super stream, so it has one partition", t.Name)
	}
	first := len(t.Partitions)
	s := exchange.SuperStreamSpec{Name: t.Name, Partitions: partitionSpecs(t.Name, first, count),
		Args: t.First().Config().Args}
	return a.AddPartitions(s, first, dryRun)
}
