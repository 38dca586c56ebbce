package rocketmq

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/container"
)

// Clients see one broker in one cluster, whichever node they reach. Broadcasting consumers store the broker's name with
// their offsets. The names are those of a RocketMQ with its default settings.
const (
	brokerName  = "broker-a"
	clusterName = "DefaultCluster"
)

// The topics with a meaning of their own.
const (
	defaultTopic     = "TBW102" // a producer takes its route for a topic that has none
	defaultQueues    = 8
	retryPrefix      = "%RETRY%"
	deadLetterPrefix = "%DLQ%"
	replySuffix      = "_REPLY_TOPIC"
)

// The most bytes of a name. A record has one signed byte for the length of its topic.
const (
	topicNameMax = 127
	groupNameMax = topicNameMax - len(retryPrefix)
)

func isName(name string, most int) bool {
	illegal := func(r rune) bool {
		alphanumeric := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9'
		return !alphanumeric && !strings.ContainsRune("_-%|", r)
	}
	return name != "" && len(name) <= most && !strings.ContainsFunc(name, illegal)
}

func errName(of string, most int) error {
	return refusef(invalidParameter, "a %s's name must have 1 to %d of the characters a-z A-Z 0-9 _ - %% |", of, most)
}

// isRetryTopic reports whether a topic is that for a group's retries. Clients use it before it exists.
func isRetryTopic(name string) bool { return strings.HasPrefix(name, retryPrefix) }

// belongsToGroup reports whether a topic is that for a group's retries or dead letters.
func belongsToGroup(name string) bool {
	return isRetryTopic(name) || strings.HasPrefix(name, deadLetterPrefix)
}

// group returns a copy of the name of a consumer group, if the user may use the group.
func (c *conn) group(name string) (string, error) {
	if !isName(name, groupNameMax) {
		return "", errName("group", groupNameMax)
	}
	return strings.Clone(name), c.mayUse(name)
}

func (c *conn) mayUse(group string) error {
	if c.Access().MayRead(auth.Queue, group) == nil {
		return nil
	}
	return refusef(noPermission,
		"user '%s' may not use the group '%s' in vhost '%s': that takes the permission to read this name",
		c.User(), group, c.VHost())
}

// A topicCache has the topics that a connection has used since the vhost's definitions have last changed.
type topicCache struct {
	table     *exchange.Table
	byName    map[string]*topic.Topic
	compacted map[*broker.Queue]bool
}

func (cache *topicCache) isCompacted(q *broker.Queue) bool {
	is, known := cache.compacted[q]
	if !known {
		is = q.Settings().Compaction.On
		container.Put(&cache.compacted, q, is)
	}
	return is
}

// findTopic returns the topic with a name, which may be borrowed; nil if there is none.
func (c *conn) findTopic(name string) *topic.Topic {
	const kept = 1024
	v, cache := c.Access().VHost, &c.topics
	if table := v.Table(); cache.table != table || len(cache.byName) >= kept {
		*cache = topicCache{table: table}
	}
	t := cache.byName[name]
	if t == nil && len(name) <= topicNameMax {
		t = topic.Find(v, name)
		if t != nil {
			container.Put(&cache.byName, t.Name, t)
		}
	}
	return t
}

// errMissing returns the error for a topic that findTopic has not found.
func (c *conn) errMissing(name string) error {
	switch {
	case !isName(name, topicNameMax):
		return errName("topic", topicNameMax)
	case !topic.MayLearnOfAbsence(c.Access(), name):
		return c.errHidden(name)
	}
	return refusef(noTopic, "no topic '%s' in vhost '%s'", name, c.VHost())
}

func (c *conn) errHidden(name string) error {
	return refusef(noPermission, "user '%s' has no permission for the streams of topic '%s' in vhost '%s'",
		c.User(), name, c.VHost())
}

// partition returns the stream for a queue of t.
func (c *conn) partition(t *topic.Topic, index int64) (*broker.Queue, error) {
	switch q := t.Partition(int32(index)); {
	case q != nil && index == int64(int32(index)):
		return q, nil
	case !t.VisibleTo(c.Access()):
		return nil, c.errHidden(t.Name)
	}
	return nil, refusef(invalidParameter, "topic '%s' has no queue %d", t.Name, index)
}

// readable returns the stream for a queue that the user may read. The result is nil for the queue of a group's retries
// while there have been none.
func (c *conn) readable(name string, index int64) (*broker.Queue, error) {
	t := c.findTopic(name)
	if t == nil && index == 0 && isRetryTopic(name) && isName(name, topicNameMax) {
		return nil, c.Access().MayRead(auth.Queue, topic.PartitionName(name, 0))
	}
	if t == nil {
		return nil, c.errMissing(name)
	}
	q, err := c.partition(t, index)
	if err != nil {
		return nil, err
	}
	return q, c.Access().MayRead(auth.Queue, q.Name())
}

// queueOf is readable for the queue that a request names.
func (c *conn) queueOf(r *command) (*broker.Queue, error) {
	index := r.number("queueId", required)
	if r.err != nil {
		return nil, r.err
	}
	return c.readable(r.text("topic"), index)
}

// topicForSend returns a topic, and creates it with some queues if necessary.
func (c *conn) topicForSend(name string, queues int64) (*topic.Topic, error) {
	switch t := c.findTopic(name); {
	case t != nil:
		return t, nil
	case belongsToGroup(name):
		queues = 1
	case !c.srv.AutoCreate:
		return nil, c.errMissing(name)
	}
	return c.create(name, int(min(max(queues, 1), defaultQueues)))
}

// create creates a topic. It waits for all nodes.
func (c *conn) create(name string, queues int) (*topic.Topic, error) {
	switch {
	case !isName(name, topicNameMax):
		return nil, errName("topic", topicNameMax)
	case name == defaultTopic:
		return nil, refusef(invalidParameter, "the name %s is reserved", name)
	}
	c.flush()
	err := topic.Create(c.Access(), topic.Spec{Name: strings.Clone(name), Partitions: queues})
	if t := c.findTopic(name); t != nil { // another client may have been faster
		return t, nil
	}
	if err == nil {
		err = c.errMissing(name)
	}
	return nil, err
}

// createTopic creates a topic, or gives it more queues.
func (c *conn) createTopic(r *command) error {
	name, queues := r.text("topic"), max(r.number("readQueueNums", required), r.number("writeQueueNums", required))
	if r.err != nil {
		return r.err
	}
	if queues < 1 || queues > broker.MaxPartitions {
		return refusef(invalidParameter, "a topic must have 1 to %d queues", broker.MaxPartitions)
	}
	t, err := c.findTopic(name), error(nil)
	if t == nil {
		t, err = c.create(name, int(queues))
	}
	if err == nil {
		err = t.MayConfigure(c.Access())
	}
	switch {
	case err != nil:
	case int(queues) < len(t.Partitions):
		err = refusef(invalidParameter, "topic '%s' has %d queues, and cannot lose any", name, len(t.Partitions))
	case int(queues) > len(t.Partitions):
		err = t.AddPartitions(c.Access(), int(queues), false)
	}
	c.finish(r.call, err)
	return nil
}

// route answers as a name server.
//
// The route of defaultTopic tells no secret, and needs no login. A producer that is refused all other routes then sends
// all the same, and shows its application the reason for that refusal.
func (c *conn) route(r *command) error {
	const readAndWrite, mayCreate = 6, 1
	name, queues, permissions := r.text("topic"), 1, readAndWrite
	if name == defaultTopic {
		queues, permissions = defaultQueues, readAndWrite|mayCreate
	} else if t := c.findTopic(name); t != nil && t.VisibleTo(c.Access()) {
		queues = len(t.Partitions)
	} else if isRetryTopic(name) || strings.HasSuffix(name, clusterName+replySuffix) {
		// A client asks for a missing route only every 30 seconds. So these are always there.
	} else if t != nil {
		return c.errHidden(name)
	} else {
		return c.errMissing(name)
	}
	at := c.srv.directory.Nodes(c.Conn)[0]
	// The Go client takes brokerAddrs apart by hand, and fails at spaces.
	c.answer(r.call, success, fmt.Appendf(nil,
		`{"brokerDatas":[{"brokerAddrs":{"0":%q},"brokerName":%q,"cluster":%q}],"filterServerTable":{},`+
			`"queueDatas":[{"brokerName":%[2]q,"perm":%[4]d,"readQueueNums":%d,"writeQueueNums":%[5]d}]}`,
		net.JoinHostPort(at.Host, strconv.Itoa(at.Port)), brokerName, clusterName, permissions, queues))
	return nil
}

// A storeHost is an IPv4 address and a port of four bytes each. The C++ client sends its failed messages back there.
type storeHost [8]byte

// storeHost returns the address of this node for the client, as far as it can be had without a name.
func (c *conn) storeHost() (h storeHost) {
	at := c.srv.directory.Self(c.Conn)
	ip, err := netip.ParseAddr(at.Host)
	if local, ok := c.Local.(*net.TCPAddr); ok && (err != nil || !ip.Is4()) {
		ip, at.Port = local.AddrPort().Addr().Unmap(), local.Port
	}
	if ip.Is4() {
		*(*[4]byte)(h[:]) = ip.As4()
	}
	be.PutUint32(h[4:], uint32(at.Port))
	return h
}

func (h storeHost) String() string {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte(h[:])), be.Uint16(h[6:])).String()
}
