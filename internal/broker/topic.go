package broker

import (
	"cmp"
	"encoding/binary"
	"errors"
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
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/definitions/topicconfig"
	"github.com/warrenmq/warren/queue"
)

// A Topic is a super stream as Kafka's clients see it, or a stream that is no partition of a super stream. A Topic
// describes one version of the definitions, and is immutable.
type Topic struct {
	Name string
	ID   TopicID
	// Partitions has the streams by their numbers. A stream that is deleted or unbound leaves nil, so that the later
	// partitions keep their numbers.
	Partitions []*Queue
	super      bool
}

// A TopicID identifies a topic. A topic that is created again has another ID. A restored topic keeps its ID.
type TopicID = [16]byte

// topicNameMax leaves room for the number of a partition, in a queue's name of 255 bytes.
const topicNameMax = 249

// CheckTopicName returns an error for the client unless Kafka allows the name.
func CheckTopicName(name string) error {
	illegal := func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("._-", r))
	}
	if name == "." || name == ".." {
		return fmt.Errorf("a topic's name cannot be %q", name)
	}
	if name == "" || len(name) > topicNameMax || strings.ContainsFunc(name, illegal) {
		return fmt.Errorf("a topic's name must have 1 to %d of the characters a-z A-Z 0-9 . _ -", topicNameMax)
	}
	return nil
}

// PartitionName returns the name of the stream for a new partition of a topic.
func PartitionName(topic string, index int) string { return topic + "-" + strconv.Itoa(index) }

// Topic returns the topic called name; nil if there is none.
func (v *VHost) Topic(name string) *Topic { return v.topicIn(v.Table(), name) }

func (v *VHost) topicIn(t *exchange.Table, name string) *Topic {
	if CheckTopicName(name) != nil {
		return nil
	}
	topic := &Topic{Name: strings.Clone(name)}
	if x, ok := t.Exchange(name); ok && x.IsSuperStream() {
		topic.Partitions, topic.super = numbered(t.Partitions(x)), true
	} else if q, ok := t.Resolve(name); ok && q.Stream && !isPartition(t, q.Name) {
		topic.Partitions = []*Queue{QueueOf(q)}
	}
	if topic.Partitions == nil {
		return nil
	}
	origin := topic.First().origin()
	binary.BigEndian.PutUint64(topic.ID[:], xxh3.HashString(origin.ClusterID+name))
	binary.BigEndian.PutUint64(topic.ID[8:], origin.Number)
	return topic
}

// origin returns the broker in which the stream q was created, and its number there.
func (q *Queue) origin() wire.Origin {
	return cmp.Or(q.Past().Origin, wire.Origin{ClusterID: q.vhost.broker.ClusterID(), Number: q.number})
}

// numbered returns the streams of a super stream by their numbers. Without a number of its own, a stream follows the
// stream before it.
func numbered(partitions []exchange.Partition) (list []*Queue) {
	for _, p := range partitions {
		if p.Order > int64(len(list)) && p.Order < MaxPartitions {
			list = append(list, make([]*Queue, int(p.Order)-len(list))...)
		}
		list = append(list, QueueOf(p.Stream))
	}
	return list
}

// isPartition reports whether a stream is bound to a super stream.
func isPartition(t *exchange.Table, stream string) bool {
	for b := range t.BindingsToQueue(stream) {
		if x, ok := t.Exchange(b.Source); ok && x.IsSuperStream() {
			return true
		}
	}
	return false
}

// First returns the first partition that exists. Its settings count as those of the topic.
func (t *Topic) First() *Queue { return cmp.Or(t.Partitions...) }

// Partition returns the stream with a number; nil if there is none.
func (t *Topic) Partition(index int32) *Queue {
	if index < 0 || int(index) >= len(t.Partitions) {
		return nil
	}
	return t.Partitions[index]
}

// Config returns the topic's own settings. A stream that was not made as a topic has no retention by default.
func (t *Topic) Config() topicconfig.Config { return topicconfig.Of(t.First().Config().Args) }

// Settings returns the effective settings of q, from its arguments and policies.
func (q *Queue) Settings() queue.Settings { return q.resolved().Settings() }

// Topics returns all topics, sorted by name.
func (v *VHost) Topics() []*Topic { return v.topicsIn(v.Table()) }

func (v *VHost) topicsIn(t *exchange.Table) (list []*Topic) {
	var names []string
	for x := range t.Exchanges() {
		if x.IsSuperStream() {
			names = append(names, x.Name)
		}
	}
	for q := range t.Queues() {
		if q.Stream {
			names = append(names, q.Name)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if topic := v.topicIn(t, name); topic != nil {
			list = append(list, topic)
		}
	}
	return list
}

// topicIndex has the names of a vhost's topics by their IDs. It is rebuilt when an ID is missing.
type topicIndex struct {
	mu    sync.Mutex // guards the fields below
	of    weak.Pointer[exchange.Table]
	names map[TopicID]string
}

// TopicByID returns the topic with an ID; nil if there is none.
func (v *VHost) TopicByID(id TopicID) *Topic {
	x := &v.topics
	x.mu.Lock()
	defer x.mu.Unlock()
	t := v.Table()
	if _, known := x.names[id]; !known && x.of.Value() != t {
		x.of, x.names = weak.Make(t), map[TopicID]string{}
		for _, topic := range v.topicsIn(t) {
			x.names[topic.ID] = topic.Name
		}
	}
	if topic := v.topicIn(t, x.names[id]); topic != nil && topic.ID == id {
		return topic
	}
	return nil
}

// ClusterID returns the text that identifies the broker for life; "" before it is set.
func (b *Broker) ClusterID() string {
	value, _ := b.GlobalParameter(ClusterIDName)
	id, _ := value.(string)
	return id
}

// A TopicSpec describes a new topic.
type TopicSpec struct {
	Name       string // it must have passed CheckTopicName
	Partitions int    // from 1 to MaxPartitions
	Replicas   int    // 0: the default of streams
	Config     topicconfig.Config
	DryRun     bool // the topic is only checked
}

// CreateTopic creates the super stream for a topic. The errors are those of CreateSuperStream.
func (a Access) CreateTopic(t TopicSpec) error {
	s := SuperStreamSpec{
		Name: t.Name, Routing: exchange.RoutingKafka, Partitions: partitionSpecs(t.Name, 0, t.Partitions),
		Args: amqp.Table{
			{Name: topicconfig.CreatedArgument, Value: true},
			{Name: topicconfig.Argument, Value: append(amqp.Table{}, t.Config...)},
		},
	}
	if t.Replicas > 0 {
		s.Args = s.Args.With("x-initial-cluster-size", int64(t.Replicas))
	}
	o, err := a.prepareSuperStream(s)
	if err != nil {
		return err
	}
	// A queue of that name would never get the records, although its users might expect that.
	if q, taken := a.VHost.Table().Resolve(t.Name); taken && !(q.Stream && isPartition(a.VHost.Table(), q.Name)) {
		return ExistsError{auth.Queue, t.Name}
	}
	if !t.DryRun {
		_, err = propose(a.VHost.broker, o, a.actor())
	}
	return err
}

// partitionSpecs returns the new partitions of a topic with the numbers in [from, to).
func partitionSpecs(topic string, from, to int) (list []PartitionSpec) {
	for i := from; i < to; i++ {
		list = append(list, PartitionSpec{Stream: PartitionName(topic, i), Key: strconv.Itoa(i)})
	}
	return list
}

// DeleteTopic deletes a topic with all its streams. The error is for the client.
func (a Access) DeleteTopic(t *Topic) error {
	if t.super {
		return a.DeleteSuperStream(t.Name)
	}
	_, _, err := a.DeleteQueue(t.Name, false, false)
	return err
}

// MayConfigureTopic returns an error unless the user may configure all streams of t.
func (a Access) MayConfigureTopic(t *Topic) (err error) {
	for _, q := range t.Partitions {
		if q != nil && err == nil {
			err = a.MayConfigure(auth.Queue, q.Name())
		}
	}
	return err
}

// ConfigureTopic replaces the settings of t by the result of edit, which may be called several times. The error is that
// of edit, or an error for the client.
func (a Access) ConfigureTopic(t *Topic, edit func(topicconfig.Config) (topicconfig.Config, error)) error {
	b := a.VHost.broker
	if err := cmp.Or(a.MayConfigureTopic(t), b.gate.Require(versions.Kafka)); err != nil {
		return err
	}
	var err error
	for range reboundAttempts {
		var edits []change
		edits, err = a.VHost.topicEdits(t, edit)
		if err == nil {
			_, err = b.proposeAll(a.actor(), edits...)
		}
		if !errors.Is(err, errAlteredMeanwhile) {
			break
		}
	}
	return err
}

// topicEdits returns the changes for ConfigureTopic.
func (v *VHost) topicEdits(t *Topic, edit func(topicconfig.Config) (topicconfig.Config, error)) ([]change, error) {
	var edits []*alterQueue // they come first, so that they fail if the settings change during edit
	for i, q := range t.Partitions {
		if q != nil && slices.Index(t.Partitions, q) == i {
			edits = append(edits, &alterQueue{queueEdit{v: v, queue: q, from: q.spec()}})
		}
	}
	c, err := edit(t.Config())
	if err != nil {
		return nil, err
	}
	list, growth := make([]change, len(edits)), 0
	for i, o := range edits {
		o.to = o.from
		o.to.Args = o.from.Args.With(topicconfig.Argument, append(amqp.Table{}, c...))
		list[i], growth = o, growth+o.to.Args.Footprint()-o.from.Args.Footprint()
	}
	if growth > 0 {
		err = v.roomFor(growth, "topic's settings")
	}
	return list, err
}

// AddPartitions gives t more partitions, up to a count of at most MaxPartitions. The new streams get the arguments of
// the first partition. With dryRun nothing changes. The errors are those of CreateSuperStream.
func (a Access) AddPartitions(t *Topic, count int, dryRun bool) error {
	if !t.super {
		return amqp.Errorf(amqp.PreconditionFailed, "'%s' is no super stream, so it has one partition", t.Name)
	}
	first := len(t.Partitions)
	s := SuperStreamSpec{Name: t.Name, Partitions: partitionSpecs(t.Name, first, count), Args: t.First().Config().Args}
	o := &addPartitions{newSuperStream{a.VHost, s}, uint64(first)}
	err := cmp.Or(s.checkNames(), a.mayManageSuperStream(s.Name, s.streams()))
	if err == nil {
		err = cmp.Or(o.checkStreamsFree(), o.checkStreams())
	}
	if err == nil && !dryRun {
		_, err = propose(a.VHost.broker, o, a.actor())
	}
	return err
}

// addPartitions is the change that adds partitions to a super stream, if the partition first is still the next.
type addPartitions struct {
	newSuperStream
	first uint64
}

func (o *addPartitions) code(c *codec) {
	o.newSuperStream.code(c)
	c.Number(&o.first)
}

func (o *addPartitions) do(b *Broker, env changeEnv) error {
	if t := o.v.Topic(o.spec.Name); t == nil || !t.super || uint64(len(t.Partitions)) != o.first {
		return amqp.Errorf(amqp.PreconditionFailed, "the partitions of '%s' have changed meanwhile", o.spec.Name)
	}
	if err := o.checkStreamsFree(); err != nil {
		return err
	}
	return (&importer{b: b, env: env}).apply(func(m *importer) error {
		return o.stagePartitions(m.stage(o.v), int64(o.first))
	})
}

// requireRouting returns the client's error if the cluster does not allow the super-stream-routing yet.
func (b *Broker) requireRouting(routing any) error {
	if routing == exchange.RoutingKafka {
		return b.gate.Require(versions.Kafka)
	}
	return nil
}

// requireExchangeFeatures is requireFeatures for a new exchange.
func (b *Broker) requireExchangeFeatures(s *exchange.Spec) error {
	if !s.IsSuperStream() {
		return nil
	}
	routing, _ := s.Args.Lookup(exchange.SuperRoutingArg)
	return b.requireRouting(routing)
}
