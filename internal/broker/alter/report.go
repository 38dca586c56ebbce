package alter

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
)

// A Report describes the effect of a Request, as of the moment before the change.
type Report struct {
	Before, After Declaration

	// MessagesDropped counts the messages that the new limits drop, or dead-letter. With a limit on bytes the count is
	// an estimate. DropReason says which messages and why, as the object of "drop"; "" if there are none.
	MessagesDropped int
	DropReason      string

	Consumers   []BrokenConsumer   // that the change cancels, or that would fail later
	Permissions []PermissionChange // of the broker's own users, by name; of other users only for administrators
	Notes       []string           // other consequences, each in whole sentences
}

// A Declaration is a queue's definition, with the policies that match it.
type Declaration struct {
	Name, Type string
	Arguments  amqp.Table
	Aliases    []string

	Policy, OperatorPolicy string         // their names; "" for none
	PolicyDefinition       map[string]any // of both together; the caller must not change it
	Replicated             bool           // a cluster keeps the queue on several nodes
}

// A PermissionChange lists what a user may do differently with a queue: configure, write and read.
type PermissionChange struct {
	User         string
	Gained, Lost []string
}

// A ConsumerUse is what an alteration needs to know of a consumer. It may be sent to another node as JSON.
type ConsumerUse struct {
	Tag, Connection, User string
	Exclusive             bool
	NotOnStream           string // why the consumer could not read from a stream; "" if it could
	Refused               bool   // its user may not read a queue with the new name
}

// A BrokenConsumer is a consumer that could not go on.
type BrokenConsumer struct {
	ConsumerUse
	Reason string // a clause
}

// LocalConsumers returns the consumers of q on this node, for Request.Consumers. name is Request.Name. The call
// may wait for the back ends of the consumers' users.
func LocalConsumers(q *broker.Queue, name string) (list []ConsumerUse) {
	var review auth.Review
	question := auth.Question{Kind: auth.Queue, Op: auth.Read, Vhost: q.VHost().Name, Name: name}
	for _, client := range q.VHost().Broker().Clients.Unsorted() {
		if client.VHost() != q.VHost().Name {
			continue
		}
		for _, c := range connection.ConsumersOf(client) {
			if c.Queue == q.Name() {
				list = append(list, ConsumerUse{
					Tag: c.Tag, Connection: client.Name(), User: client.User(), Exclusive: c.Exclusive,
					NotOnStream: notOnStream(client, &c),
					Refused:     name != "" && review.Refusal(client.Connection().Login, question) != nil,
				})
			}
		}
	}
	return list
}

// notOnStream returns why a consumer of a queue would not work on a stream; "" if it would work.
func notOnStream(client connection.Client, c *connection.ConsumerInfo) string {
	product, _ := client.Connection().Properties.Lookup("product")
	switch name := queue.Stream.RefusedArgument(c.Arguments); {
	case !c.AckRequired && !c.Credited:
		return "a stream needs acknowledgements"
	case c.Prefetch == 0 && !c.Credited:
		return "a stream needs a prefetch count"
	case name != "":
		return "a stream has no " + name
	case c.Exclusive:
		return "a stream has no exclusive consumer"
	case product == amqp.LinkProduct:
		return "a shovel or federation link skips to the end of a stream when it reconnects"
	}
	return ""
}

// report returns the Report for e. The error is for the client.
func report(a broker.Access, e *broker.Edit, consumers []ConsumerUse) (*Report, error) {
	q, cfg, next := e.Queue, e.Queue.Config(), &e.Next
	r := &Report{Before: declaration(a.VHost, cfg, q.Past().Aliases), After: declaration(a.VHost, next, e.Aliases)}
	now, then := q.Resolved().Settings(), args.Resolve(next, r.After.PolicyDefinition).Settings()
	var all queue.Stats
	for part := range q.Parts {
		st, err := leaderStats(part)
		if err != nil {
			return nil, err
		}
		r.countDropped(part, &st, &now, &then, next.Type)
		all.Ready, all.Unacked = all.Ready+st.Ready, all.Unacked+st.Unacked
		all.Persistent, all.Kept = all.Persistent+st.Persistent, all.Kept+st.Kept
		all.ReadyBytes, all.UnackedBytes = all.ReadyBytes+st.ReadyBytes, all.UnackedBytes+st.UnackedBytes
		all.Producers += st.Producers
		all.DeadLetters.Waiting += st.DeadLetters.Waiting
	}
	if next.Type == queue.Stream && !q.IsStream() {
		if err := checkCopy(q, &all); err != nil {
			return nil, err
		}
	}
	r.findBroken(cfg, next, consumers)
	r.noteMessages(&all, &now, &then, next)
	for _, name := range args.Unknown(next.Args) {
		if _, had := cfg.Args.Lookup(name); !had {
			r.note("Warren stores the argument %s, but does not know it. It has no effect.", name)
		}
	}
	if cfg.Name != next.Name {
		r.comparePermissions(a)
		r.noteRename(q)
	}
	return r, nil
}

// checkCopy returns an error for the client if the messages in st cannot be copied from q to a stream.
func checkCopy(q *broker.Queue, st *queue.Stats) error {
	if n := st.DeadLetters.Waiting; n > 0 {
		return amqp.Errorf(amqp.PreconditionFailed,
			"cannot convert %s to a stream: %d of its dead letters wait for their queues", q.Config(), n)
	}
	if st.Ready+st.Unacked == 0 {
		return nil
	}
	if err := q.VHost().Broker().CheckDiskForCopy(bytesInStream(st)); err != nil {
		return amqp.Errorf(amqp.ResourceError, "cannot convert %s to a stream: %v", q.Config(), err)
	}
	return nil
}

// leaderStats returns the statistics of the leader of q. The error is for the client.
func leaderStats(q *broker.Queue) (queue.Stats, error) {
	st, ok, err := q.LeaderStats()
	switch {
	case !ok:
		return st, broker.ErrAlteredMeanwhile
	case err != nil:
		return st, amqp.Errorf(amqp.ResourceError, "%s is down, so the effect on its messages is unknown", q.Config())
	}
	return st, nil
}

func declaration(v *broker.VHost, cfg *queue.Config, aliases []string) Declaration {
	by, replicated := v.PoliciesFor(cfg)
	d := Declaration{
		Name: cfg.Name, Type: cfg.Type.String(), Arguments: cfg.Args, Aliases: aliases,
		PolicyDefinition: by.Definition, Replicated: replicated,
	}
	if by.User != nil {
		d.Policy = by.User.Name
	}
	if by.Operator != nil {
		d.OperatorPolicy = by.Operator.Name
	}
	return d
}

// countDropped adds the messages of a queue or a partition that the settings then would drop.
func (r *Report) countDropped(q *broker.Queue, st *queue.Stats, now, then *queue.Settings, to queue.Type) {
	most, reason := 0, ""
	drops := func(n int64, why string) {
		if n := int(min(n, int64(st.Ready))); n > most {
			most, reason = n, why
		}
	}
	toStream := to == queue.Stream && !q.IsStream()
	trims := then.Overflow == queue.DropHead || to == queue.Stream
	trimmed := now.Overflow == queue.DropHead && !toStream // what the present limits drop is not due to the change
	if limit := then.MaxLength; trims && limit >= 0 && to != queue.Stream && (!trimmed || limit != now.MaxLength) {
		drops(int64(st.Ready)-limit, fmt.Sprintf("the oldest, for the length limit %d", limit))
	}
	bytes := st.ReadyBytes
	if toStream {
		bytes = bytesInStream(st)
	}
	if limit := then.MaxBytes; trims && limit >= 0 && bytes > limit && (!trimmed || limit != now.MaxBytes) {
		share := float64(bytes-limit) / float64(bytes)
		drops(int64(share*float64(st.Ready)-1e-6)+1, fmt.Sprintf("about the oldest, for the limit of %d bytes", limit))
	}
	if q.IsStream() && then.MaxAge > 0 && (now.MaxAge == 0 || then.MaxAge < now.MaxAge) {
		drops(olderThan(q, st.Stream.First, then.MaxAge), fmt.Sprintf("those older than %v", then.MaxAge))
	}
	if stream := q.Stream(); stream != nil && then.TTL >= 0 && (now.TTL < 0 || then.TTL < now.TTL) {
		drops(olderThan(stream, st.Subscription.Stored, then.TTL), fmt.Sprintf("those older than %v", then.TTL))
	}
	if then.Selector != nil && then.Selector.String() != now.Selector.String() {
		drops(int64(st.Ready), "at most, those that the new selector leaves out")
	}
	if then.Compaction.On && !now.Compaction.On {
		drops(int64(st.Ready), "at most, those whose keys have newer messages")
	}
	if then.Expires > 0 && to != queue.Stream && st.Consumers == 0 && (now.Expires == 0 || then.Expires < now.Expires) {
		drops(int64(st.Ready), fmt.Sprintf("all, if the queue stays unused for %v", then.Expires))
	}
	if most == 0 {
		return
	}
	r.MessagesDropped += most
	r.DropReason = fmt.Sprintf("%d messages: %s", r.MessagesDropped, reason)
	if r.MessagesDropped == 1 {
		r.DropReason = "1 message: " + reason
	}
	if then.DeadLetter && to != queue.Stream {
		r.DropReason += fmt.Sprintf(" (the dead-letter exchange is '%s')", then.DLX)
	}
}

// bytesInStream estimates the size of a queue's messages in a stream. A stream counts whole messages, and a queue
// counts only bodies.
func bytesInStream(st *queue.Stats) int64 {
	const overhead = 64 // of a message with few properties
	return st.ReadyBytes + st.UnackedBytes + int64(st.Ready+st.Unacked)*overhead
}

// olderThan returns the number of a stream's messages from an offset on that are older than age. If the stream cannot
// be read, all messages count.
func olderThan(stream *broker.Queue, from uint64, age time.Duration) int64 {
	first, err := stream.AsStream().Offset(queue.AtTime(clock.Now().Add(-age)))
	if err != nil {
		return math.MaxInt64
	}
	return int64(first - min(first, from))
}

// findBroken lists the consumers that could not go on.
func (r *Report) findBroken(cfg, next *queue.Config, consumers []ConsumerUse) {
	toStream := next.Type == queue.Stream && cfg.Type != queue.Stream
	for _, c := range consumers {
		var reason string
		switch {
		case c.Refused && next.Name != cfg.Name:
			reason = fmt.Sprintf("user '%s' may not read '%s'", c.User, next.Name)
		case toStream && c.NotOnStream != "":
			reason = c.NotOnStream
		case toStream && len(consumers) > 1:
			reason = "consumers of a stream do not share its messages, so each would get all of them"
		case c.Exclusive && next.SingleActive && !cfg.SingleActive:
			reason = "x-single-active-consumer allows no exclusive consumer, from the next failover or reconnect on"
		default:
			continue
		}
		r.Consumers = append(r.Consumers, BrokenConsumer{c, reason})
	}
	slices.SortFunc(r.Consumers, func(a, b BrokenConsumer) int {
		return cmp.Or(cmp.Compare(a.Connection, b.Connection), cmp.Compare(a.Tag, b.Tag))
	})
}

func (r *Report) note(format string, values ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, values...))
}

// noteMessages notes what becomes of the queue's messages, where a user might expect something else.
func (r *Report) noteMessages(st *queue.Stats, now, then *queue.Settings, next *queue.Config) {
	messages := st.Ready + st.Unacked
	if r.Before.Replicated && !r.After.Replicated {
		r.note("The queue loses its replicas. Its messages will be on one node only.")
	}
	if st.Kept > 0 && (then.KeepAcked < now.KeepAcked || next.Type == queue.Stream) {
		r.note("Up to %d acknowledged messages will no longer be there for a rewind.", st.Kept)
	}
	if next.Type == queue.Stream && r.Before.Type != r.After.Type {
		r.note("The messages are copied, which needs as much disk space again. Deliveries pause meanwhile.")
		r.note("A later consumer begins at the end of the stream, unless it gives x-stream-offset.")
		r.note("A stream has no basic.get, and never delivers a rejected message again. No command converts it back.")
		if now.DeadLetter || now.TTL >= 0 || now.MaxLength >= 0 || now.Dedup != (queue.Deduplication{}) {
			r.note("A stream has no time to live, length in messages, dead letters or deduplication by header.")
		}
		if st.Producers > 0 {
			r.note("The stream does not know the sequence numbers of the queue's %d producers. "+
				"It stores a message that a producer sends again.", st.Producers)
		}
		if now.TTL >= 0 || now.MaxLength >= 0 || now.MaxBytes >= 0 {
			r.note("The queue's limits pause during the copy. After a failure they apply to what has piled up.")
		}
		return
	}
	if messages > 0 && now.TTL != then.TTL && next.Subscribed == nil {
		r.note("The time to live changes for new messages only. The %d present messages keep their times.", messages)
	}
	if then.Overflow == queue.DropHead && then.MaxLength != now.MaxLength && then.MaxLength >= 0 &&
		st.Unacked > 0 && int64(messages) > then.MaxLength {
		r.note("If the %d unacknowledged messages are requeued, the length limit drops more messages.", st.Unacked)
	}
	if messages > 0 && now.Dedup != then.Dedup && then.Dedup != (queue.Deduplication{}) {
		r.note("The new deduplication knows only the ids of new messages.")
	}
	if n := messages - st.Persistent; n > 0 && r.After.Replicated && !r.Before.Replicated && next.Subscribed == nil {
		r.note("%d present messages are transient. They stay on the leader only, and do not survive its restart.", n)
	}
	if next.Partitions > 0 && messages > 0 && now.Group != then.Group {
		r.note("Present messages stay in their partitions, so later messages of their keys may overtake them.")
	}
}

// comparePermissions lists the users whose permissions match the new name differently.
func (r *Report) comparePermissions(a broker.Access) {
	seesAll, hidden := a.User.StillHasTag("administrator"), 0
	for _, p := range a.VHost.Broker().Users().Permissions() {
		if p.Vhost != a.VHost.Name {
			continue
		}
		change := PermissionChange{User: p.User}
		for _, op := range []auth.Operation{auth.Configure, auth.Write, auth.Read} {
			switch before, after := p.Allows(op, r.Before.Name), p.Allows(op, r.After.Name); {
			case after && !before:
				change.Gained = append(change.Gained, op.String())
			case before && !after:
				change.Lost = append(change.Lost, op.String())
			}
		}
		switch {
		case change.Gained == nil && change.Lost == nil:
		case seesAll || p.User == a.User.UserName:
			r.Permissions = append(r.Permissions, change)
		default:
			hidden++
		}
	}
	if hidden > 0 {
		r.note("The permissions of %d other users match the new name differently. An administrator sees which.", hidden)
	}
}

// noteRename notes what else depends on the name of q.
func (r *Report) noteRename(q *broker.Queue) {
	name := r.Before.Name
	if r.Before.PolicyDefinition["federation-upstream"] != nil ||
		r.Before.PolicyDefinition["federation-upstream-set"] != nil {
		r.note("Federation will look for '%s' at its upstreams, unless they name a queue.", r.After.Name)
	}
	if slices.Contains(r.After.Aliases, name) {
		return
	}
	r.note("Messages for '%s' at the default exchange will be unroutable. "+
		"A declaration of '%s' will create another queue.", name, name)
	var sources []string
	for entry := range q.VHost().Table().Queues() {
		if x, key, ok := broker.QueueOf(entry).Resolved().DeadLetterTarget(); ok && x == "" && key == name {
			sources = append(sources, entry.Name)
		}
	}
	if len(sources) > 0 {
		r.note("The dead letters of %d queues, such as '%s', go to '%s'. They will be dropped, or wait.",
			len(sources), slices.Min(sources), name)
	}
	for _, p := range q.VHost().Parameters("shovel") {
		if value, _ := p.Value.(map[string]any); value["src-queue"] == name || value["dest-queue"] == name {
			r.note("The shovel '%s' names a queue '%s'.", p.Name, name)
		}
	}
}
