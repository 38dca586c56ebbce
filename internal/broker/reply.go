package broker

import (
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/mirror"
)

// ReplyQueue is the name that clients consume from to receive direct replies. Clients also use this name as reply-to.
const ReplyQueue = "amq.rabbitmq.reply-to"

const replyPrefix = ReplyQueue + "."

// A Replier is a channel that consumes from ReplyQueue.
type Replier interface {
	// Reply delivers m without blocking. It takes its own reference if it needs m longer.
	Reply(m *amqp.Message)
}

// Repliers are the channels on other nodes of the cluster that wait for direct replies.
type Repliers interface {
	// PassReply sends m to the channel identified by its routing key, without blocking. It takes its own reference if
	// it needs m longer. It returns false if the node cannot be reached, or if its buffer is full. It does not check
	// whether the channel still exists.
	PassReply(to mirror.NodeID, m *amqp.Message) bool
	// HasReplier asks a node whether a channel waits for replies under name. After an error it returns false.
	HasReplier(at mirror.NodeID, name string) bool
}

// replies are the channels that wait for direct replies, by token.
type replies struct{ byToken sync.Map }

// OpenReply registers r, and returns its name: a routing key of the default exchange. In a cluster the name ends with
// this node's number.
func (b *Broker) OpenReply(r Replier) (name string) {
	name = GeneratedName(replyPrefix)
	if b.opt.Repliers != nil {
		name += "." + strconv.FormatUint(uint64(b.opt.Cluster.Self()), 10)
	}
	b.replies.byToken.Store(name, r)
	return name
}

// CloseReply removes a name returned by OpenReply.
func (b *Broker) CloseReply(name string) { b.replies.byToken.Delete(name) }

// Replier returns the channel that waits for replies under name. ok is false if there is none any more.
func (b *Broker) Replier(name string) (Replier, bool) {
	v, ok := b.replies.byToken.Load(name)
	if !ok {
		return nil, false
	}
	return v.(Replier), true
}

// Reply sends m to the channel that waits for replies under name, and reports whether that channel exists. For channels
// on other nodes see Repliers.
func (b *Broker) Reply(name string, m *amqp.Message) bool {
	if r, ok := b.Replier(name); ok {
		r.Reply(m)
		return true
	}
	node := b.replierNode(name)
	if node == 0 {
		return false
	}
	if name != string(m.RoutingKey()) { // the other node goes by the routing key, and name is from CC or BCC
		addressed, err := derived(m, amqp.AppendAddress(nil, "", name), m.Header)
		if err != nil {
			return false
		}
		defer addressed.Release(1)
		m = addressed
	}
	return b.opt.Repliers.PassReply(node, m)
}

// replyTo passes m on to the clients that wait for replies under key or one of the keys of CC and BCC, once to each,
// and reports whether there is one.
func (b *Broker) replyTo(m *amqp.Message, key string, more []string) bool {
	taken := strings.HasPrefix(key, replyPrefix) && b.Reply(key, m)
	if len(more) == 0 {
		return taken
	}
	for _, k := range slices.Compact(slices.Sorted(slices.Values(more))) {
		taken = k != key && b.replyTo(m, k, nil) || taken
	}
	return taken
}

// resolveReply gives the message of p, which goes to the default exchange, the address that its routing key stands for
// if that key is the path of a reply address. So a client of AMQP 0-9-1 answers any requester in its usual way. The
// path comes before a queue of that name, or a user could take the replies for a topic by declaring such a queue.
func (s *Sender) resolveReply(p *Publishing, key []byte) error {
	address, t := amqp.ResolveReply(key), s.vhost.Table()
	name, to := amqp.SplitAddress(address)
	_, exists := t.Exchange(view(name))
	if len(name) == 0 {
		_, exists = t.Queue(view(to))
	}
	if address == nil || !exists {
		return nil
	}
	if err := s.access.MayWrite(auth.Exchange, ""); err != nil {
		return err
	}
	return s.replace(p, address, p.Message.Header)
}

// derived returns a copy of m with another address or content header, and one reference for the caller.
func derived(m *amqp.Message, address, header []byte) (*amqp.Message, error) {
	c, err := m.Derive(address, header)
	if err == nil {
		c.SetAnnotations(m.Annotations())
	}
	return c, err
}

// HasReplier reports whether a channel waits for replies under name, on any node.
func (b *Broker) HasReplier(name string) bool {
	if _, ok := b.Replier(name); ok {
		return true
	}
	node := b.replierNode(name)
	return node != 0 && b.opt.Repliers.HasReplier(node, name)
}

// replierNode returns the node on which name was created, 0 if that is this node or is unknown.
func (b *Broker) replierNode(name string) mirror.NodeID {
	if b.opt.Repliers == nil {
		return 0
	}
	n, err := strconv.ParseUint(name[strings.LastIndexByte(name, '.')+1:], 10, 32)
	if err != nil || mirror.NodeID(n) == b.opt.Cluster.Self() {
		return 0
	}
	return mirror.NodeID(n)
}
