package mgmt

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

func (r *request) superStreams() error {
	var all []placed
	for _, v := range r.vhostsInView() {
		for x := range v.Table().Exchanges() {
			if x.IsSuperStream() {
				all = append(all, placed{x, v})
			}
		}
	}
	slices.SortFunc(all, func(a, b placed) int {
		return cmp.Or(cmp.Compare(a.vhost.Name, b.vhost.Name), cmp.Compare(a.Name, b.Name))
	})
	return list(r, view.Source[placed]{Items: all, Name: func(x placed) string { return x.Name }, Put: putSuperStream})
}

func putSuperStream(e *view.Encoder, x placed) {
	e.String("name", x.Name)
	e.String("vhost", x.vhost.Name)
	if x.Hashes() {
		e.String("routing", exchange.RoutingHash)
	} else {
		e.String("routing", exchange.RoutingKey)
	}
	if !e.Array("partitions") {
		return
	}
	for _, p := range x.vhost.Table().Partitions(x.Exchange) {
		e.Object("")
		e.String("name", p.Destination)
		e.String("binding_key", p.Key)
		e.End()
	}
	e.End()
}

// superStream returns the super stream in the path. Other exchanges are not found.
func (r *request) superStream() (placed, error) {
	x, ok := r.vhost.Table().Exchange(r.arg("name"))
	if !ok || !x.IsSuperStream() {
		return placed{}, errNotFound
	}
	return placed{x, r.vhost}, nil
}

func (r *request) oneSuperStream() error {
	x, err := r.superStream()
	if err != nil {
		return err
	}
	return r.object(func(e *view.Encoder) { putSuperStream(e, x) })
}

func (r *request) deleteSuperStream() error {
	x, err := r.superStream()
	if err == nil {
		err = r.access().DeleteSuperStream(x.Name)
	}
	if err != nil {
		return err
	}
	return r.done()
}

// createSuperStream takes the request of RabbitMQ 4, and has its texts and its status 204.
func (r *request) createSuperStream() error {
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	s := broker.SuperStreamSpec{
		Name: broker.StripName(r.arg("name")), Routing: b.string("routing", ""), Args: b.streamArguments(),
	}
	for _, key := range b.bindingKeys() {
		s.Partitions = append(s.Partitions, broker.PartitionSpec{Stream: s.Name + "-" + key, Key: key})
	}
	if b.err != nil {
		return b.err
	}
	if err := r.access().CreateSuperStream(s); errors.As(err, new(broker.ExistsError)) {
		return badRequest("{reference_already_exists,%q}", err)
	} else if err != nil {
		return err
	}
	return r.done()
}

// bindingKeys returns the keys of a super stream's partitions: those in binding-keys, or the numbers below partitions.
func (b *body) bindingKeys() (keys []string) {
	switch numbered, named := b.members["partitions"] != nil, b.members["binding-keys"] != nil; {
	case numbered && named:
		b.fail("Specify partitions or binding keys, not both")
	case numbered:
		n := b.int("partitions", 0)
		if n < 1 {
			b.fail("The partition number must be greater than 0")
		} else if n > broker.MaxPartitions {
			b.fail("The partition number must not exceed %d", broker.MaxPartitions)
		}
		for i := int64(0); i < n && b.err == nil; i++ {
			keys = append(keys, strconv.FormatInt(i, 10))
		}
	case named:
		for key := range strings.SplitSeq(b.string("binding-keys", ""), ",") {
			key = strings.TrimSpace(key)
			if key != "" {
				keys = append(keys, key)
			}
		}
		if len(keys) == 0 {
			b.fail("The number of binding keys must be greater than 0")
		} else if len(keys) > broker.MaxPartitions {
			b.fail("The number of binding keys must not exceed %d", broker.MaxPartitions)
			return nil
		}
	default:
		b.fail("Must specify partitions or binding keys")
	}
	return keys
}

// streamArguments returns the member arguments as those of a queue. As in the stream protocol their names need not
// begin with x-, and numbers may be strings.
func (b *body) streamArguments() amqp.Table {
	args := b.table("arguments")
	for i, f := range args {
		args[i].Name = b.short("name of an argument", "x-"+strings.TrimPrefix(f.Name, "x-"))
		digits, _ := f.Value.(string)
		if n, err := strconv.ParseInt(digits, 10, 64); err == nil {
			args[i].Value = n
		}
	}
	return args
}
