package exchange

import (
	"cmp"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"unsafe"

	"github.com/warrenmq/warren/amqp"
)

// The arguments that turn a direct exchange and its bindings into a super stream.
const (
	SuperStreamArg    = "x-super-stream"           // of the exchange: true
	PartitionOrderArg = "x-stream-partition-order" // of a binding: the number of its partition, from 0
	SuperRoutingArg   = "x-super-stream-routing"   // of the exchange, Warren's own: one of the ways below
)

// The ways in which a super stream chooses the partition for a message.
const (
	RoutingKey  = "key"  // by binding key, like any direct exchange
	RoutingHash = "hash" // by the hash of the routing key, like the stream clients for Java and Go
	// RoutingKafka is by the hash of amqp.KeyOf, like Kafka's Java client. It needs versions.Kafka.
	RoutingKafka = "kafka"
)

// IsSuperStream reports whether s declares the exchange of a super stream.
func (s *Spec) IsSuperStream() bool {
	v, _ := s.Args.Lookup(SuperStreamArg)
	super, _ := v.(bool)
	return super && s.Type == "direct"
}

// SuperRouting returns the way in which a super stream chooses partitions. The argument takes precedence over a policy.
func (x *Exchange) SuperRouting() string {
	if m, ok := x.matcher.(superMatcher); ok {
		return m.routingOf(x)
	}
	return RoutingKey // other exchanges ignore the policy
}

func checkSuperArgs(t *Table, s *Spec) error {
	if !s.IsSuperStream() {
		return nil
	}
	routing, err := t.stringArg(s, SuperRoutingArg)
	if err == nil && routing != "" && routing != RoutingKey && routing != RoutingHash && routing != RoutingKafka {
		return amqp.Errorf(amqp.PreconditionFailed, "invalid arg '%s' for %s: '%s' is none of %s, %s and %s",
			SuperRoutingArg, resource(s.Name, t.vhost), routing, RoutingKey, RoutingHash, RoutingKafka)
	}
	return err
}

// A Partition is a binding to a stream.
type Partition struct {
	*Binding
	Stream *Queue
	Order  int64 // value of PartitionOrderArg; -1 if there is none

	id string // Binding.identity
}

func newPartition(b *Binding, id string, stream *Queue) Partition {
	v, _ := b.Args.Lookup(PartitionOrderArg)
	order, ok := amqp.Int(v)
	if digits, isText := v.(string); isText { // as entered in a web form
		n, err := strconv.ParseInt(digits, 10, 64)
		order, ok = n, err == nil
	}
	if !ok || order < 0 {
		order = -1
	}
	return Partition{b, stream, order, id}
}

// comparePartitions sorts by Order; partitions without an Order come last. The result is the same on all nodes.
func comparePartitions(a, b Partition) int {
	return cmp.Or(cmp.Compare(uint64(a.Order), uint64(b.Order)), strings.Compare(a.Key, b.Key),
		strings.Compare(a.id, b.id))
}

// Partitions returns the bindings from x to streams, sorted by their Order; bindings without an Order come last. x
// belongs to t, and may be of any type. The caller must not change the result.
func (t *Table) Partitions(x *Exchange) (list []Partition) {
	if m, ok := x.matcher.(superMatcher); ok {
		return m.partitions
	}
	for _, e := range x.from.list() {
		if q, ok := t.Queue(e.value.Destination); ok && q.Stream && !e.value.ToExchange {
			list = append(list, newPartition(e.value, e.key, q))
		}
	}
	slices.SortFunc(list, comparePartitions)
	return list
}

// SuperStreamOf returns the name of a super stream to which a queue is bound; "" if there is none.
func (t *Table) SuperStreamOf(queue string) string {
	for b := range t.BindingsToQueue(queue) {
		if x, ok := t.Exchange(b.Source); ok && x.IsSuperStream() {
			return x.Name
		}
	}
	return ""
}

// A superMatcher is the directMatcher of a super stream. With a hash the matcher ignores the keys of the bindings
// to streams. Even a routing key that equals such a binding key must reach the partition that a hashing stream client
// would choose. Other destinations are always found by their keys.
type superMatcher struct {
	streams, others directMatcher
	partitions      []Partition // sorted; each change copies it
	routing         string      // value of SuperRoutingArg
}

func newDirectMatcher(s *Spec) matcher {
	if !s.IsSuperStream() {
		return directMatcher{}
	}
	return superMatcher{routing: s.Args.Text(SuperRoutingArg)}
}

func (s superMatcher) with(list bindOps, n int64) matcher {
	streams, others := split(list, func(l *keyed[*bindOp]) bool { return l.item.to.isStream() })
	if len(others) > 0 {
		s.others = s.others.with(others, n).(directMatcher)
	}
	if len(streams) == 0 {
		return s
	}
	s.streams = s.streams.with(streams, n).(directMatcher)
	s.partitions = slices.Clone(s.partitions)
	for _, l := range streams {
		p := newPartition(l.item.Binding, l.item.id, l.item.to.queue)
		if at, found := slices.BinarySearchFunc(s.partitions, p, comparePartitions); n > 0 {
			s.partitions = slices.Insert(s.partitions, at, p)
		} else if found {
			s.partitions = slices.Delete(s.partitions, at, at+1)
		}
	}
	return s
}

func (s *superMatcher) routingOf(x *Exchange) string {
	return cmp.Or(s.routing, x.policy.SuperRouting, RoutingKey)
}

func (s *superMatcher) hashes(x *Exchange) bool { return s.routingOf(x) != RoutingKey }

func (s superMatcher) match(r *Router, x *Exchange, m *Msg) bool {
	matched := s.others.match(r, x, m)
	if !s.hashes(x) || len(s.partitions) == 0 {
		return s.streams.match(r, x, m) || matched
	}
	n := uint64(len(s.partitions))
	if s.routingOf(x) == RoutingKafka {
		r.KeyOnly = false
		r.addQueue(s.partitions[recordHash(x, m)%n].Stream)
		return true
	}
	for i := range m.keys() {
		r.addQueue(s.partitions[uint64(partitionHash(m.key(i)))%n].Stream)
	}
	return true
}

// recordHash returns the number that chooses the partition of a topic: the hash of the message's key. Without a key
// any partition will do, but a message and its repetition must get the same one.
func recordHash(x *Exchange, m *Msg) uint64 {
	key := amqp.KeyOf(x.Name, unsafe.Slice(unsafe.StringData(m.Key), len(m.Key)), m.Headers)
	if key == nil && m.Unrepeated {
		return rand.Uint64()
	}
	var scratch [amqp.TextMax]byte
	for _, id := range [...]string{amqp.DeduplicationHeader, amqp.ProducerHeader} {
		if key == nil && len(m.Headers.Text(id, scratch[:0])) > 0 {
			key = m.Headers.Text(id, scratch[:0])
		}
	}
	if key == nil && m.Message != nil {
		key = m.Message.WholeBody()
	}
	return uint64(kafkaHash(amqp.StringView(key)))
}

// kafkaHash is MurmurHash2 without its highest bit, with the seed of Kafka's Java client.
func kafkaHash(key string) uint32 {
	const m = 0x5bd1e995
	h := 0x9747b28c ^ uint32(len(key))
	for ; len(key) >= 4; key = key[4:] {
		k := (uint32(key[0]) | uint32(key[1])<<8 | uint32(key[2])<<16 | uint32(key[3])<<24) * m
		h = h*m ^ (k^k>>24)*m
	}
	for i := range len(key) {
		h ^= uint32(key[i]) << (8 * i)
	}
	if len(key) > 0 {
		h *= m
	}
	h = (h ^ h>>13) * m
	return (h ^ h>>15) &^ (1 << 31)
}

// partitionHash is MurmurHash3 in its variant x86_32, with the seed of RabbitMQ's stream clients.
func partitionHash(key string) uint32 {
	scramble := func(k uint32) uint32 { return bits.RotateLeft32(k*0xcc9e2d51, 15) * 0x1b873593 }
	h, size := uint32(104729), uint32(len(key))
	for ; len(key) >= 4; key = key[4:] {
		h ^= scramble(uint32(key[0]) | uint32(key[1])<<8 | uint32(key[2])<<16 | uint32(key[3])<<24)
		h = bits.RotateLeft32(h, 13)*5 + 0xe6546b64
	}
	var tail uint32
	for i := range len(key) {
		tail |= uint32(key[i]) << (8 * i)
	}
	h ^= scramble(tail) ^ size
	h = (h ^ h>>16) * 0x85ebca6b
	h = (h ^ h>>13) * 0xc2b2ae35
	return h ^ h>>16
}

// A SuperStreamSpec describes a new super stream: a direct exchange, and the streams that are bound to it.
type SuperStreamSpec struct {
	Name       string
	Partitions []PartitionSpec // in their order
	Routing    string          // value of SuperRoutingArg; "" leaves the choice to policies
	Args       amqp.Table      // of each stream; the type is implied, and the leaders are balanced by default
}

// A PartitionSpec is the name of a partition's stream, and its binding key.
type PartitionSpec struct{ Stream, Key string }

// Streams returns the names of the partitions' streams.
func (s *SuperStreamSpec) Streams() (names []string) {
	for _, p := range s.Partitions {
		names = append(names, p.Stream)
	}
	return names
}

// PartitionIndex returns the number of a stream in a super stream: the order in its binding, or else the number after
// the last hyphen in its name. The result is -1 if there is neither, or if the stream is not a partition of super.
func (t *Table) PartitionIndex(super, stream string) int {
	x, ok := t.Exchange(super)
	if !ok {
		return -1
	}
	for _, p := range t.Partitions(x) {
		if p.Destination != stream {
			continue
		}
		if p.Order >= 0 {
			return int(p.Order)
		}
		if at := strings.LastIndexByte(stream, '-'); at >= 0 {
			if n, err := strconv.ParseUint(stream[at+1:], 10, 31); err == nil {
				return int(n)
			}
		}
	}
	return -1
}

// Invalid returns the client's error for a super stream that cannot be created.
func (s *SuperStreamSpec) Invalid(format string, args ...any) error {
	return amqp.Errorf(amqp.PreconditionFailed, "cannot create super stream '%s': %s", s.Name,
		fmt.Sprintf(format, args...))
}

// CheckNames returns an error for the client unless the names are valid, and there are at most so many partitions.
func (s *SuperStreamSpec) CheckNames(partitionsMax int) error {
	const most = 255 // bytes of a name or a key in AMQP 0-9-1
	valid := func(name string) bool {
		return name != "" && len(name) <= most && !amqp.IsReservedName(name) && name == amqp.StripName(name)
	}
	if !valid(s.Name) {
		return s.Invalid("the name is not allowed")
	}
	if len(s.Partitions) > partitionsMax {
		return s.Invalid("it has more than %d partitions", partitionsMax)
	}
	seen := make(map[string]bool, len(s.Partitions))
	for _, p := range s.Partitions {
		switch {
		case !valid(p.Stream):
			return s.Invalid("the stream name '%s' is not allowed", p.Stream)
		case seen[p.Stream]:
			return s.Invalid("two partitions are named '%s'", p.Stream)
		case len(p.Key) > most:
			return s.Invalid("the binding key of '%s' is longer than %d bytes", p.Stream, most)
		}
		seen[p.Stream] = true
	}
	return nil
}
