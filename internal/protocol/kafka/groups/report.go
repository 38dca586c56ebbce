package groups

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/queue/table"
)

// This file describes groups for operators: the management API and the metrics.

// A Report is a group with its positions in streams.
type Report struct {
	Group // without Offsets
	VHost *broker.VHost
	// Positions has the streams in which the group has an offset or an assignment, sorted by topic and partition.
	Positions []Position
}

// A Position is a topic.Position with the member to which the partition is assigned.
type Position struct {
	topic.Position
	Member *Member // nil if there is none
}

// Lag returns the sum of the lags in the partitions with an offset. ok is false if the end of one of them is unknown,
// and for a share group: its subscriptions have its lag.
func (g *Report) Lag() (sum uint64, ok bool) {
	for _, p := range g.Positions {
		lag, known := p.Lag()
		if !known && p.Committed >= 0 {
			return 0, false
		}
		sum += lag
	}
	return sum, !g.IsShare()
}

// Topics returns the topics that g reads, sorted.
func (g *Report) Topics() (topics []string) {
	for _, p := range g.Positions {
		if p.Topic != "" {
			topics = append(topics, p.Topic)
		}
	}
	for i := 0; i < len(g.Members) && g.IsShare(); i++ {
		topics = append(topics, g.Members[i].Consumer.Topics...)
	}
	return slices.Compact(slices.Sorted(slices.Values(topics)))
}

// surveyTimeout is the longest wait for all coordinators. With topic.FindEnds it stays below Prometheus' default of 10
// s.
const surveyTimeout = 3 * time.Second

// Led returns the groups of those vhosts whose coordinators this node leads, sorted by name and vhost. complete is
// false if one of these coordinators has not answered in time, or has got another leader meanwhile.
func Led(ctx context.Context, vhosts []*broker.VHost) (list []*Report, complete bool) {
	complete = eachLed(ctx, vhosts, func(ctx context.Context, v *broker.VHost, c Client) bool {
		all, ok := c.Survey(ctx)
		f := topic.NewFinder(v)
		for i := 0; i < len(all) && ok; i++ {
			list = append(list, report(v, f, &all[i]))
		}
		return ok
	})
	findEnds(ctx, list...)
	slices.SortFunc(list, func(a, b *Report) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.VHost.Name, b.VHost.Name))
	})
	return list, complete
}

// eachLed calls survey for the coordinators that this node leads, and reports whether all calls have succeeded.
func eachLed(
	ctx context.Context, vhosts []*broker.VHost, survey func(context.Context, *broker.VHost, Client) bool,
) bool {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	complete := true
	for _, v := range vhosts {
		if q := Coordinator(v); q != nil && q.Leads() {
			complete = survey(ctx, v, ClientOf(q.Queue)) && complete
		}
	}
	return complete
}

// An OpenTransaction is a transaction with its vhost.
type OpenTransaction struct {
	Transaction
	VHost *broker.VHost
}

// Open is like Led, for the open transactions. The oldest come first.
func Open(ctx context.Context, vhosts []*broker.VHost) (list []*OpenTransaction, complete bool) {
	complete = eachLed(ctx, vhosts, func(ctx context.Context, v *broker.VHost, c Client) bool {
		all, ok := table.IfLeading(ctx, c.engine.host, c.engine.openTransactions)
		for _, t := range all {
			list = append(list, &OpenTransaction{t, v})
		}
		return ok
	})
	slices.SortFunc(list, func(a, b *OpenTransaction) int {
		return cmp.Or(cmp.Compare(a.Began, b.Began), strings.Compare(a.ID, b.ID))
	})
	return list, complete
}

// Abort aborts the open transaction of a transactional id, and fences its producer. The permissions are those of
// Transact.
func Abort(a broker.Access, id string) (err error) {
	done, _ := a.Admit(admission.AbortTransaction, id) // the coordinator checks the permission
	r := &Request{Operation: AbortTransaction, Transaction: &TransactionRequest{ID: id}}
	switch t, code := Transact(a, r, func() bool { return utf8.ValidString(id) }); {
	case code == TransactionNotAuthorized:
		err = amqp.Errorf(amqp.AccessRefused, "access to transactional id '%s' refused for user '%s'", id,
			a.User.UserName)
	case code == InvalidTransactionState:
		err = ErrNoTransaction
	case code != OK && t.needsMarkers():
		err = ErrDecided
	case code != OK:
		err = ErrNoCoordinator
	}
	return done(err)
}

func findEnds(ctx context.Context, list ...*Report) {
	used := map[*topic.Partition]bool{}
	for _, g := range list {
		for _, p := range g.Positions {
			used[p.Partition] = true
		}
	}
	topic.FindEnds(ctx, slices.Collect(maps.Keys(used)))
}

// Errors about groups and transactions.
var (
	ErrNoGroup       = errors.New("there is no such group")
	ErrInUse         = errors.New("the group has members: stop its consumers first")
	ErrNoTransaction = errors.New("the id has no open transaction")
	ErrDecided       = errors.New("the transaction is decided, and ends when all its partitions can be written")
	ErrNoCoordinator = amqp.Errorf(amqp.ResourceError, "no node serves the vhost's Kafka groups now")
)

// Find returns one group, on any node.
func Find(ctx context.Context, v *broker.VHost, name string) (*Report, error) {
	if !utf8.ValidString(name) { // JSON would turn the name into that of another group, with other permissions
		return nil, ErrNoGroup
	}
	r := &Request{Operation: Describe, Group: name, Caller: Caller{Trusted: true}, WithMembers: true, WithOffsets: true}
	response := coordinate(v, r)
	if err := errorOf(response.Code, r); err != nil {
		return nil, err
	}
	g := report(v, topic.NewFinder(v), &response.Groups[0])
	findEnds(ctx, g)
	return g, nil
}

// Delete deletes a group without members, and its offsets. The permissions are those of Coordinate.
func Delete(a broker.Access, name string) error {
	if !utf8.ValidString(name) { // see Find
		return ErrNoGroup
	}
	r := &Request{Operation: DeleteGroup, Group: name}
	return errorOf(Coordinate(a, r).Code, r)
}

// Reset commits offsets for a group without members, or with dryRun only checks the permissions, which are those of
// Coordinate. The caller must have checked that the user may read the streams.
func Reset(a broker.Access, name string, offsets []Offset, dryRun bool) error {
	r := &Request{Operation: Commit, Group: name, Generation: -1, Offsets: offsets}
	if dryRun {
		r = &Request{Operation: Describe, Group: name}
	}
	switch code := Coordinate(a, r).Code; code {
	case UnknownMember, IllegalGeneration, Rebalancing:
		return ErrInUse
	case CommitTooLarge:
		return amqp.LimitErrorf(amqp.PreconditionFailed, "there is no room for further offsets of the group")
	default:
		return errorOf(code, r)
	}
}

func errorOf(code Code, r *Request) error {
	switch code {
	case OK:
		return nil
	case NotFound:
		return ErrNoGroup
	case NotEmpty:
		return ErrInUse
	case NotAuthorized:
		return amqp.Errorf(amqp.AccessRefused, "access to Kafka group '%s' refused for user '%s'", r.Group,
			r.Caller.User)
	}
	return ErrNoCoordinator
}

// report returns g with its positions. The ends are still unknown.
func report(v *broker.VHost, f *topic.Finder, g *Group) *Report {
	d := &Report{Group: *g, VHost: v}
	d.Offsets = nil
	owners := ownersOf(f, g)
	for _, o := range g.Offsets {
		if p := f.OfStream(o.Stream, o.Number); p != nil {
			d.Positions = append(d.Positions, Position{topic.Position{Partition: p, Committed: o.Next}, owners[p]})
			delete(owners, p)
		}
	}
	for p, m := range owners {
		d.Positions = append(d.Positions, Position{topic.Position{Partition: p, Committed: -1}, m})
	}
	slices.SortFunc(d.Positions, func(a, b Position) int { return a.Compare(b.Position) })
	return d
}

// ownersOf returns the member for each assigned partition. As in Kafka, a classic group has owners only while it is
// stable, and only if its members are consumers.
func ownersOf(f *topic.Finder, g *Group) map[*topic.Partition]*Member {
	if g.State != Stable && !g.BrokerAssigns || g.ProtocolType != consumerType {
		return nil
	}
	owners := map[*topic.Partition]*Member{}
	for i := range g.Members {
		for name, list := range g.Members[i].Partitions() {
			for _, index := range list {
				if p := f.InTopic(name, index); p != nil {
					owners[p] = &g.Members[i]
				}
			}
		}
	}
	return owners
}

// Partitions returns the partitions of an open transaction that still exist.
func (t *Transaction) Partitions(f *topic.Finder) (list []*topic.Partition) {
	for i := 0; i < len(t.Streams) && t.IsOpen(); i++ {
		if p := f.OfStream(t.Streams[i].Stream, t.Streams[i].Number); p != nil {
			list = append(list, p)
		}
	}
	return list
}

// Find returns those of the partitions that exist, sorted by topic and number.
func (ps Partitions) Find(f *topic.Finder) (list []*topic.Partition) {
	for _, name := range slices.Sorted(maps.Keys(ps)) {
		for _, index := range ps[name] {
			if p := f.InTopic(name, index); p != nil {
				list = append(list, p)
			}
		}
	}
	return list
}
