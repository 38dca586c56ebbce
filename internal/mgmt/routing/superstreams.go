package routing

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

func listSuperStreams(r *rest.Request) error {
	var all []vhostExchange
	for _, v := range r.ReadableVHosts() {
		for x := range v.Table().Exchanges() {
			if x.IsSuperStream() {
				all = append(all, vhostExchange{x, v})
			}
		}
	}
	slices.SortFunc(all, func(a, b vhostExchange) int {
		return cmp.Or(cmp.Compare(a.vhost.Name, b.vhost.Name), cmp.Compare(a.Name, b.Name))
	})
	return rest.WriteList(r, view.Source[vhostExchange]{
		Items: all,
		Name:  func(x vhostExchange) string { return x.Name },
		Put:   writeSuperStream,
	})
}

func writeSuperStream(e *view.Encoder, x vhostExchange) {
	e.String("name", x.Name)
	e.String("vhost", x.vhost.Name)
	e.String("routing", x.SuperRouting())
	for _, p := range view.Objects(e, "partitions", x.vhost.Table().Partitions(x.Exchange)) {
		e.String("name", p.Destination)
		e.String("binding_key", p.Key)
	}
}

// findSuperStream returns the super stream in the path. Other exchanges are not found.
func findSuperStream(r *rest.Request) (vhostExchange, error) {
	x, ok := r.VHost.Table().Exchange(r.Param("name"))
	if !ok || !x.IsSuperStream() {
		return vhostExchange{}, rest.ErrNotFound
	}
	return vhostExchange{x, r.VHost}, nil
}

func getSuperStream(r *rest.Request, x vhostExchange) error {
	return r.WriteObject(func(e *view.Encoder) { writeSuperStream(e, x) })
}

func deleteSuperStream(r *rest.Request, x vhostExchange) error {
	return r.NoContentUnless(r.Access().DeleteSuperStream(x.Name))
}

// createSuperStream takes the request of RabbitMQ 4, and responds with RabbitMQ's texts and status 204.
func createSuperStream(r *rest.Request) error {
	b := r.ReadJSON()
	s := exchange.SuperStreamSpec{
		Name: amqp.StripName(r.Param("name")), Routing: b.String("routing", ""), Args: streamArguments(b),
	}
	for _, key := range bindingKeys(b) {
		s.Partitions = append(s.Partitions, exchange.PartitionSpec{Stream: s.Name + "-" + key, Key: key})
	}
	if b.Err != nil {
		return b.Err
	}
	if err := r.Access().CreateSuperStream(s); errors.As(err, new(broker.ExistsError)) {
		return rest.BadRequest("{reference_already_exists,%q}", err)
	} else if err != nil {
		return err
	}
	return r.NoContent()
}

// bindingKeys returns the keys of a super stream's partitions: the keys in binding-keys, or the numbers below
// partitions.
func bindingKeys(b *rest.Body) (keys []string) {
	switch numbered, named := b.Members["partitions"] != nil, b.Members["binding-keys"] != nil; {
	case numbered && named:
		b.Fail("Specify partitions or binding keys, not both")
	case numbered:
		n := b.Int("partitions", 0)
		if n < 1 {
			b.Fail("The partition number must be greater than 0")
		} else if n > broker.MaxPartitions {
			b.Fail("The partition number must not exceed %d", broker.MaxPartitions)
		}
		for i := int64(0); i < n && b.Err == nil; i++ {
			keys = append(keys, strconv.FormatInt(i, 10))
		}
	case named:
		for key := range strings.SplitSeq(b.String("binding-keys", ""), ",") {
			key = strings.TrimSpace(key)
			if key != "" {
				keys = append(keys, key)
			}
		}
		if len(keys) == 0 {
			b.Fail("The number of binding keys must be greater than 0")
		} else if len(keys) > broker.MaxPartitions {
			b.Fail("The number of binding keys must not exceed %d", broker.MaxPartitions)
			return nil
		}
	default:
		b.Fail("Must specify partitions or binding keys")
	}
	return keys
}

// streamArguments returns the member arguments as the arguments of a queue. As in the stream protocol the names need
// not begin with x-, and numbers may be strings.
func streamArguments(b *rest.Body) amqp.Table {
	args := b.Table("arguments")
	for i, f := range args {
		args[i].Name = b.ShortString("name of an argument", "x-"+strings.TrimPrefix(f.Name, "x-"))
		digits, _ := f.Value.(string)
		if n, err := strconv.ParseInt(digits, 10, 64); err == nil {
			args[i].Value = n
		}
	}
	return args
}
