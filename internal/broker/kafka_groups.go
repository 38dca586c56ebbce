package broker

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/coordinator"
)

// This file describes Kafka's groups for operators: the management API and the metrics.

// A KafkaGroup is one of Kafka's groups, with its positions in streams.
type KafkaGroup struct {
	coordinator.Group // without Offsets
	VHost             *VHost
	// Positions has the streams in which the group has an offset or an assignment, sorted by topic and partition.
	Positions []KafkaPosition
}

// A KafkaPartition is a stream that groups read.
type KafkaPartition struct {
	Stream   *Queue
	Topic    string // "" if Kafka's clients cannot name the stream any more
	Index    int
	End      uint64 // offset that the next record will get
	EndKnown bool   // false: the stream's leader has not answered
}

// A KafkaPosition is a group's place in a partition.
type KafkaPosition struct {
	*KafkaPartition
	Committed int64               // the offset to read next; negative if the group has committed none
	Member    *coordinator.Member // to which the partition is assigned; nil if there is none
}

// Lag returns the number of offsets from the committed offset to the end. ok is false if either is unknown.
func (p KafkaPosition) Lag() (lag uint64, ok bool) {
	if p.Committed < 0 || !p.EndKnown {
		return 0, false
	}
	return p.End - min(p.End, uint64(p.Committed)), true // a client may commit any offset
}

// Lag returns the sum of the lags in the partitions with an offset. ok is false if the end of one of them is unknown.
func (g *KafkaGroup) Lag() (sum uint64, ok bool) {
	for _, p := range g.Positions {
		lag, known := p.Lag()
		if !known && p.Committed >= 0 {
			return 0, false
		}
		sum += lag
	}
	return sum, true
}

// The longest waits of a report. Together they stay below Prometheus' default timeout of 10 s.
const (
	surveyTimeout = 3 * time.Second // for all coordinators
	endsTimeout   = time.Second     // for the leaders of all streams
)

// LedKafkaGroups returns the groups of those vhosts whose coordinators this node leads, sorted by name and vhost.
// complete is false if one of these coordinators has not answered in time, or has got another leader meanwhile.
func LedKafkaGroups(ctx context.Context, vhosts []*VHost) (list []*KafkaGroup, complete bool) {
	surveying, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	var partitions []*KafkaPartition
	complete = true
	for _, v := range vhosts {
		q := v.Coordinator()
		if q == nil || !q.Leads() {
			continue
		}
		groups, ok := coordinator.ClientOf(q.Queue).Survey(surveying)
		if !ok {
			complete = false
			continue
		}
		f := newPartitionFinder(v)
		for i := range groups {
			list = append(list, f.describe(&groups[i]))
		}
		partitions = append(partitions, f.used...)
	}
	findEnds(ctx, partitions)
	slices.SortFunc(list, func(a, b *KafkaGroup) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.VHost.Name, b.VHost.Name))
	})
	return list, complete
}

func findEnds(ctx context.Context, partitions []*KafkaPartition) {
	ctx, cancel := context.WithTimeout(ctx, endsTimeout)
	defer cancel()
	streams := make([]*queue.Queue, len(partitions))
	for i, p := range partitions {
		streams[i] = p.Stream.Queue
	}
	queue.Extents(ctx, streams, func(i int, e queue.Extent) {
		partitions[i].End, partitions[i].EndKnown = e.Next, true
	})
}

// Errors about Kafka's groups.
var (
	ErrNoKafkaGroup    = errors.New("there is no such group")
	ErrKafkaGroupInUse = errors.New("the group has members: stop its consumers first")
	ErrNoCoordinator   = amqp.Errorf(amqp.ResourceError, "no node serves the vhost's Kafka groups now")
)

// KafkaGroup returns one group, on any node.
func (v *VHost) KafkaGroup(ctx context.Context, name string) (*KafkaGroup, error) {
	groups, err := askCoordinator(v.Coordinate, &coordinator.Request{
		Operation: coordinator.Describe, Group: name, Caller: coordinator.Caller{Trusted: true},
		WithMembers: true, WithOffsets: true,
	})
	if err != nil {
		return nil, err
	}
	f := newPartitionFinder(v)
	g := f.describe(&groups[0])
	findEnds(ctx, f.used)
	return g, nil
}

// DeleteKafkaGroup deletes a group without members, and its offsets. The permissions are those of Coordinate.
func (a Access) DeleteKafkaGroup(name string) error {
	_, err := askCoordinator(a.Coordinate, &coordinator.Request{Operation: coordinator.DeleteGroup, Group: name})
	return err
}

// askCoordinator makes a request with one of the methods Coordinate, and returns an error instead of a code.
func askCoordinator(
	coordinate func(*coordinator.Request) coordinator.Response, r *coordinator.Request,
) ([]coordinator.Group, error) {
	if !utf8.ValidString(r.Group) { // JSON would turn the name into that of another group, with other permissions
		return nil, ErrNoKafkaGroup
	}
	switch response := coordinate(r); response.Code {
	case coordinator.OK:
		return response.Groups, nil
	case coordinator.NotFound:
		return nil, ErrNoKafkaGroup
	case coordinator.NotEmpty:
		return nil, ErrKafkaGroupInUse
	case coordinator.NotAuthorized:
		return nil, amqp.Errorf(amqp.AccessRefused, "access to Kafka group '%s' refused for user '%s'",
			r.Group, r.Caller.User)
	}
	return nil, ErrNoCoordinator
}

// A partitionFinder finds the partitions of a vhost's groups, in one version of the definitions. It looks only at the
// topics that groups read.
type partitionFinder struct {
	vhost    *VHost
	table    *exchange.Table
	topics   map[string]*Topic
	byNumber map[uint64]*KafkaPartition
	listed   map[*KafkaPartition]bool // the elements of used
	used     []*KafkaPartition        // by a position
}

func newPartitionFinder(v *VHost) *partitionFinder {
	return &partitionFinder{vhost: v, table: v.Table(), topics: map[string]*Topic{},
		byNumber: map[uint64]*KafkaPartition{}, listed: map[*KafkaPartition]bool{}}
}

// topic returns the topic called name, and enters its partitions into byNumber. The result is nil if there is none.
func (f *partitionFinder) topic(name string) *Topic {
	t := f.topics[name]
	if t != nil {
		return t
	}
	t = f.vhost.topicIn(f.table, name)
	if t == nil {
		return nil
	}
	f.topics[name] = t
	for i, q := range t.Partitions {
		if q != nil && f.byNumber[q.number] == nil { // a stream in two super streams counts for the first
			f.byNumber[q.number] = &KafkaPartition{Stream: q, Topic: name, Index: i}
		}
	}
	return t
}

// partitionOf returns the partition with an offset; nil if its stream is deleted.
func (f *partitionFinder) partitionOf(o *coordinator.Offset) *KafkaPartition {
	if p := f.byNumber[o.Number]; p != nil {
		return p
	}
	q := queueByNumber(f.table, o.Stream, o.Number)
	if q == nil {
		return nil
	}
	for b := range f.table.BindingsToQueue(q.Name) {
		f.topic(b.Source)
	}
	f.topic(q.Name)
	if f.byNumber[o.Number] == nil {
		f.byNumber[o.Number] = &KafkaPartition{Stream: QueueOf(q)}
	}
	return f.byNumber[o.Number]
}

// describe returns g with its positions. The ends are still unknown.
func (f *partitionFinder) describe(g *coordinator.Group) *KafkaGroup {
	d := &KafkaGroup{Group: *g, VHost: f.vhost}
	d.Offsets = nil
	owners := f.owners(g)
	for i := range g.Offsets {
		if p := f.partitionOf(&g.Offsets[i]); p != nil {
			d.Positions = append(d.Positions, KafkaPosition{p, g.Offsets[i].Next, owners[p]})
			delete(owners, p)
		}
	}
	for p, m := range owners {
		d.Positions = append(d.Positions, KafkaPosition{p, -1, m})
	}
	for _, p := range d.Positions {
		if !f.listed[p.KafkaPartition] {
			f.listed[p.KafkaPartition], f.used = true, append(f.used, p.KafkaPartition)
		}
	}
	slices.SortFunc(d.Positions, func(a, b KafkaPosition) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Index, b.Index),
			cmp.Compare(a.Stream.number, b.Stream.number))
	})
	return d
}

// owners returns the member for each assigned partition. As in Kafka, only a stable group of consumers has owners.
func (f *partitionFinder) owners(g *coordinator.Group) map[*KafkaPartition]*coordinator.Member {
	if g.State != coordinator.Stable || g.ProtocolType != "consumer" {
		return nil
	}
	owners := map[*KafkaPartition]*coordinator.Member{}
	for i := range g.Members {
		eachAssigned(g.Members[i].Assignment, f.topic, func(q *Queue) { owners[f.byNumber[q.number]] = &g.Members[i] })
	}
	return owners
}

// eachAssigned calls found for each existing partition in an assignment of Kafka's consumer protocol. All its versions
// begin alike: the version, and an array of topics, each with a name and an array of partitions. A client has made the
// bytes, so they may end anywhere.
func eachAssigned(assignment []byte, topic func(name string) *Topic, found func(*Queue)) {
	const versionBytes, lengthBytes, numberBytes = 2, 2, 4
	be := binary.BigEndian
	if len(assignment) < versionBytes+numberBytes {
		return
	}
	topics, b := int32(be.Uint32(assignment[versionBytes:])), assignment[versionBytes+numberBytes:]
	for ; topics > 0 && len(b) >= lengthBytes; topics-- {
		nameEnd := lengthBytes + int(be.Uint16(b))
		if len(b) < nameEnd+numberBytes {
			return
		}
		t, count := topic(string(b[lengthBytes:nameEnd])), int32(be.Uint32(b[nameEnd:]))
		for b = b[nameEnd+numberBytes:]; count > 0 && len(b) >= numberBytes; count, b = count-1, b[numberBytes:] {
			if index := int32(be.Uint32(b)); t != nil && t.Partition(index) != nil {
				found(t.Partition(index))
			}
		}
	}
}
