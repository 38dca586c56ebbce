package transfer

import (
	"cmp"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/term"
)

// Export returns all definitions, sorted by name. It includes transient objects, except exclusive queues.
func Export(b *broker.Broker) *definitions.Document {
	version := versions.RabbitMQ
	doc := &definitions.Document{
		RabbitVersion: version, RabbitMQVersion: version, ProductName: "RabbitMQ", ProductVersion: version,
		Users: []definitions.User{}, VHosts: []definitions.VHost{}, Permissions: []definitions.Permission{},
		TopicPermissions: []definitions.TopicPermission{}, GlobalParameters: []definitions.GlobalParameter{},
	}
	for _, u := range b.Users().Users() {
		doc.Users = append(doc.Users, definitions.User{
			Name: u.Name, PasswordHash: u.PasswordHash, HashingAlgorithm: u.Hashing.String(), Tags: u.Tags,
			Limits: object(u.Limits),
		})
	}
	for _, p := range b.Users().Permissions() {
		doc.Permissions = append(doc.Permissions, definitions.Permission{
			User: p.User, VHost: p.Vhost, Configure: p.Configure, Write: p.Write, Read: p.Read,
		})
	}
	for _, p := range b.Users().TopicPermissions() {
		doc.TopicPermissions = append(doc.TopicPermissions, definitions.TopicPermission{
			User: p.User, VHost: p.Vhost, Exchange: p.Exchange, Write: p.Write, Read: p.Read,
		})
	}
	for _, k := range b.Users().AccessKeys() {
		doc.AccessKeys = append(doc.AccessKeys, definitions.AccessKey{
			ID: k.ID, User: k.User, VHost: k.VHost, EncryptedSecret: k.Ciphertexts,
		})
	}
	for _, p := range b.GlobalParameters() {
		if !internal(p.Name) {
			global := definitions.GlobalParameter{Name: p.Name, Value: definitions.Value{Any: p.Value}}
			doc.GlobalParameters = append(doc.GlobalParameters, global)
		}
	}
	for _, v := range b.VHosts() {
		doc.VHosts = append(doc.VHosts, entry(v))
		export(v, doc, v.Name)
	}
	return doc.Complete()
}

// internal reports whether a global parameter is internal to a cluster, such as internal_cluster_id.
func internal(name string) bool { return strings.HasPrefix(name, "internal") }

// ExportVHost returns the contents of v as a document that can be imported into another vhost.
func ExportVHost(v *broker.VHost) *definitions.Document {
	doc := &definitions.Document{RabbitVersion: versions.RabbitMQ}
	export(v, doc, "")
	return doc.Complete()
}

func object(limits map[string]int64) definitions.Object {
	o := make(definitions.Object, len(limits))
	for name, n := range limits {
		o[name] = n
	}
	return o
}

// entry returns the entry for v. As in RabbitMQ, the entry contains the metadata twice.
func entry(v *broker.VHost) definitions.VHost {
	r := v.Metadata()
	tags := append(definitions.Words{}, r.Tags...)
	out := definitions.VHost{
		Name: v.Name, Description: &r.Description, Tags: tags, DefaultQueueType: r.DefaultQueueType,
		Metadata: &definitions.VHostMeta{Description: &r.Description, Tags: tags, DefaultQueueType: r.DefaultQueueType},
	}
	if r.Tracing {
		out.Metadata.Tracing = &r.Tracing
	}
	if r.Protected {
		out.Metadata.Protected = &r.Protected
	}
	return out
}

// export adds the contents of v to doc, for a vhost called name.
func export(v *broker.VHost, doc *definitions.Document, name string) {
	t := v.Table()
	exportParameters(v, doc, name)
	exportQueuesAndExchanges(v, doc, name, t)
	exportBindings(doc, name, t)
}

func exportParameters(v *broker.VHost, doc *definitions.Document, name string) {
	if limits := v.Limits(); limits != nil {
		value := any(map[string]any(object(limits)))
		if len(limits) == 0 {
			value = []any{} // as in RabbitMQ
		}
		doc.Parameters = append(doc.Parameters, definitions.Parameter{
			VHost: name, Component: parameter.Limits, Name: parameter.LimitsName, Value: definitions.Value{Any: value},
		})
	}
	for _, p := range v.Policies(true).All() {
		doc.Parameters = append(doc.Parameters, definitions.Parameter{
			VHost: name, Component: parameter.OperatorPolicy, Name: p.Name,
			Value: definitions.Value{Any: p.Parameter()},
		})
	}
	for _, p := range v.Parameters("") {
		doc.Parameters = append(doc.Parameters, definitions.Parameter{VHost: name, Component: p.Component, Name: p.Name,
			Value: definitions.Value{Any: p.Value}, Author: p.Author})
	}
	for _, p := range v.Policies(false).All() {
		doc.Policies = append(doc.Policies, definitions.Policy{
			VHost: name, Name: p.Name, Pattern: p.Pattern, ApplyTo: p.ApplyTo, Definition: p.Definition,
			Priority: definitions.Value{Any: p.Priority},
		})
	}
}

func exportQueuesAndExchanges(v *broker.VHost, doc *definitions.Document, name string, t *exchange.Table) {
	hasDefault := v.DefaultQueueType() != ""
	queuesByName := func(a, b *exchange.Queue) int { return cmp.Compare(a.Name, b.Name) }
	for _, q := range slices.SortedFunc(t.Queues(), queuesByName) {
		if !broker.QueueOf(q).Config().Exclusive {
			cfg := broker.QueueOf(q).Config()
			out := definitions.Queue{
				Name: q.Name, VHost: name, Durable: cfg.Durable, AutoDelete: cfg.AutoDelete,
				Arguments: term.Object(cfg.Args),
			}
			if q.Names != nil {
				out.FormerNames, out.Aliases = q.Names.Former, q.Names.Aliases
				out.NameGenerations = q.Names.Generations
			}
			for _, earlier := range broker.QueueOf(q).Past().Arguments {
				out.EarlierArguments = append(out.EarlierArguments, term.Object(earlier))
			}
			if _, has := cfg.Args.Lookup("x-queue-type"); !has && hasDefault {
				// The queue is older than the default type, which an import would use otherwise.
				out.Type = cfg.Type.String()
			}
			doc.Queues = append(doc.Queues, out)
		}
	}
	exchangesByName := func(a, b *exchange.Exchange) int { return cmp.Compare(a.Name, b.Name) }
	for _, x := range slices.SortedFunc(t.Exchanges(), exchangesByName) {
		if x.Name != "" && !amqp.IsReservedName(x.Name) {
			doc.Exchanges = append(doc.Exchanges, definitions.Exchange{
				Name: x.Name, VHost: name, Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete,
				Internal: x.Internal, Arguments: term.Object(x.Args),
			})
		}
	}
}

func exportBindings(doc *definitions.Document, name string, t *exchange.Table) {
	var bindings []definitions.Binding
	for b := range t.Bindings() {
		kind := "exchange"
		if !b.ToExchange {
			kind = "queue"
			if q, ok := t.Queue(b.Destination); !ok || broker.QueueOf(q).Config().Exclusive {
				continue
			}
		}
		bindings = append(bindings, definitions.Binding{
			Source: b.Source, VHost: name, Destination: b.Destination, DestinationType: kind, RoutingKey: b.Key,
			Arguments: term.Object(b.Args),
		})
	}
	slices.SortFunc(bindings, func(a, b definitions.Binding) int {
		order := cmp.Or(
			cmp.Compare(a.Source, b.Source),
			cmp.Compare(a.DestinationType, b.DestinationType),
			cmp.Compare(a.Destination, b.Destination),
			cmp.Compare(a.RoutingKey, b.RoutingKey),
		)
		if order != 0 {
			return order
		}
		return cmp.Compare(term.JSON(map[string]any(a.Arguments)), term.JSON(map[string]any(b.Arguments)))
	})
	doc.Bindings = append(doc.Bindings, bindings...)
}
