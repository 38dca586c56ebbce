// Package reply implements direct reply-to, an extension of RabbitMQ. A reply goes straight to the channel that waits
// for it, on any node, and passes no queue.
package reply

import (
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/mirror"
)

// Queue is the name that clients consume from to receive direct replies. Clients also use this name as reply-to.
const Queue = "amq.rabbitmq.reply-to"

// Prefix begins the names from Open.
const Prefix = Queue + "."

// A Replier is a channel that consumes from Queue.
type Replier interface {
	// Reply delivers m without blocking. It takes its own reference if it needs m longer.
	Reply(m *amqp.Message)
}

// Peers are the channels on other nodes of the cluster that wait for direct replies.
type Peers interface {
	// PassReply sends m to the channel identified by its routing key, without blocking. It takes its own reference if
	// it needs m longer. It returns false if the node cannot be reached, or if its buffer is full. It does not check
	// whether the channel still exists.
	PassReply(to mirror.NodeID, m *amqp.Message) bool
	// HasReplier asks a node whether a channel waits for replies under name. After an error it returns false.
	HasReplier(at mirror.NodeID, name string) bool
}

// A Registry has the channels that wait for direct replies. Set its exported fields before the first use.
type Registry struct {
	Peers Peers // nil: no other nodes
	Self  func() mirror.NodeID

	byToken sync.Map
}

// Open registers r, and returns its name: a routing key of the default exchange. In a cluster the name ends with
// this node's number.
func (all *Registry) Open(r Replier) (name string) {
	name = amqp.GeneratedName(Prefix)
	if all.Peers != nil {
		name += "." + strconv.FormatUint(uint64(all.Self()), 10)
	}
	all.byToken.Store(name, r)
	return name
}

// Close removes a name returned by Open.
func (all *Registry) Close(name string) { all.byToken.Delete(name) }

// Replier returns the channel that waits for replies under name. ok is false if there is none any more.
func (all *Registry) Replier(name string) (Replier, bool) {
	v, ok := all.byToken.Load(name)
	if !ok {
		return nil, false
	}
	return v.(Replier), true
}

// Reply sends m to the channel that waits for replies under name, and reports whether that channel exists. For channels
// on other nodes see Peers.
func (all *Registry) Reply(name string, m *amqp.Message) bool {
	if r, ok := all.Replier(name); ok {
		r.Reply(m)
		return true
	}
	node := all.replierNode(name)
	if node == 0 {
		return false
	}
	if name != string(m.RoutingKey()) { // the other node goes by the routing key, and name is from CC or BCC
		addressed, err := m.Rewrite(amqp.AppendAddress(nil, "", name), m.Header)
		if err != nil {
			return false
		}
		defer addressed.Release(1)
		m = addressed
	}
	return all.Peers.PassReply(node, m)
}

// SendToAll passes m on to the clients that wait for replies under key or one of the keys of CC and BCC, once to each,
// and reports whether there is one.
func (all *Registry) SendToAll(m *amqp.Message, key string, more []string) bool {
	taken := strings.HasPrefix(key, Prefix) && all.Reply(key, m)
	if len(more) == 0 {
		return taken
	}
	for _, k := range slices.Compact(slices.Sorted(slices.Values(more))) {
		taken = k != key && all.SendToAll(m, k, nil) || taken
	}
	return taken
}

// HasReplier reports whether a channel waits for replies under name, on any node.
func (all *Registry) HasReplier(name string) bool {
	if _, ok := all.Replier(name); ok {
		return true
	}
	node := all.replierNode(name)
	return node != 0 && all.Peers.HasReplier(node, name)
}

// replierNode returns the node on which name was created, 0 if that is this node or is unknown.
func (all *Registry) replierNode(name string) mirror.NodeID {
	if all.Peers == nil {
		return 0
	}
	n, err := strconv.ParseUint(name[strings.LastIndexByte(name, '.')+1:], 10, 32)
	if err != nil || mirror.NodeID(n) == all.Self() {
		return 0
	}
	return mirror.NodeID(n)
}
