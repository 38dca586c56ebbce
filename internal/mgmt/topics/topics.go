// Package topics has the calls of the management API about topics as a whole: list, describe, create, change and
// delete. All of them are Warren's own. internal/mgmt serves its Routes, and package messages has the calls about a
// topic's messages. Each node contributes the figures of the partitions that it leads.
package topics

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/definitions/topicconfig"
	"github.com/warrenmq/warren/internal/mgmt/queues"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/statistics"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/observability/stats"
)

// Routes returns the calls of this package.
func Routes() []rest.Route {
	return []rest.Route{
		rest.Get("topics", rest.Management, list),
		rest.Get("topics/{vhost}", rest.VHostReader, list),
		rest.Get("topics/{vhost}/{name}", rest.VHostReader, rest.With(Find, get)),
		rest.Get("topics/{vhost}/{name}/partitions", rest.VHostReader, rest.With(Find, listPartitions)),
		rest.Put("topics/{vhost}/{name}", rest.VHostUser, create),
		rest.Patch("topics/{vhost}/{name}", rest.VHostUser, rest.With(Find, alter)),
		rest.Delete("topics/{vhost}/{name}", rest.VHostUser, rest.With(Find, remove)),
	}
}

// Find returns the topic in the path's parameter name, or rest.ErrNotFound.
func Find(r *rest.Request) (*topic.Topic, error) {
	if t := topic.Find(r.VHost, r.Param("name")); t != nil {
		return t, nil
	}
	return nil, rest.ErrNotFound
}

// summed are the columns to which each node contributes.
var summed = []string{"messages", "bytes", "partitions_online", "message_stats"}

func list(r *rest.Request) error {
	var all []*topic.Topic
	for _, v := range r.ReadableVHosts() {
		all = append(all, topic.All(v)...)
	}
	sums := r.PeerSums(summed...)
	return rest.WriteList(r, view.Source[*topic.Topic]{
		Items: all,
		Name:  func(t *topic.Topic) string { return t.Name },
		Put:   func(e *view.Encoder, t *topic.Topic) { write(r, e, t, sums) },
	})
}

func get(r *rest.Request, t *topic.Topic) error {
	sums := r.PeerSums(summed...)
	return r.WriteObject(func(e *view.Encoder) {
		write(r, e, t, sums)
		writeConfig(e, t.Config())
		if e.Array("streams") {
			for _, q := range t.Partitions {
				if q == nil {
					e.Null("")
				} else {
					e.String("", q.Name())
				}
			}
			e.End()
		}
	})
}

func write(r *rest.Request, e *view.Encoder, t *topic.Topic, sums rest.Sums) {
	first := t.First()
	set := first.Settings()
	e.String("name", t.Name)
	e.String("vhost", first.VHost().Name)
	e.Int("partitions", int64(len(t.Partitions)))
	e.Bool("super_stream", t.IsSuperStream())
	e.Bool("compacted", set.Compaction.On)
	if set.MaxAge > 0 {
		e.Int("retention_ms", set.MaxAge.Milliseconds())
	}
	if set.MaxBytes >= 0 {
		e.Int("retention_bytes", set.MaxBytes)
	}
	if e.Single() && e.Found() { // the rest would slow down the sorting of many topics
		return
	}
	e.Int("replicas", int64(len(new(r.Copies(first)).Members())))
	rest.WriteSummed(e, sums.Of(first.VHost().Name, t.Name), func(e *view.Encoder) { writeLed(r, e, t) })
}

// writeLed writes the sums of the partitions that this node leads.
func writeLed(r *rest.Request, e *view.Encoder, t *topic.Topic) {
	var led []stats.Snapshot
	var messages, bytes int64
	for _, q := range t.Partitions {
		if q != nil && q.Leads() {
			st := q.StatsSnapshot()
			led, messages, bytes = append(led, q.Statistics(&st)), messages+int64(st.Ready), bytes+st.Stream.Bytes
		}
	}
	e.Int("partitions_online", int64(len(led)))
	e.Int("messages", messages)
	e.Int("bytes", bytes)
	if len(led) > 0 && e.Object("message_stats") {
		statistics.WriteSum(e, led, r.Stats.Messages, statistics.Throughput)
		e.End()
	}
}

// writeConfig writes the settings that have an effect, and those that the topic has been given.
func writeConfig(e *view.Encoder, c topicconfig.Config) {
	shown := slices.DeleteFunc(slices.Clone(topicconfig.All), func(s topicconfig.Setting) bool {
		_, own := c.Lookup(s.Name)
		return !own && !slices.Contains(topicconfig.Effective, s.Name)
	})
	for _, s := range view.Objects(e, "config", shown) {
		value, own := c.Lookup(s.Name)
		e.String("name", s.Name)
		e.String("value", value)
		e.Bool("default", !own)
	}
}

func listPartitions(r *rest.Request, t *topic.Topic) error {
	return queues.WriteList(r, slices.DeleteFunc(slices.Clone(t.Partitions), func(q *broker.Queue) bool {
		return q == nil
	}))
}

// configMember parses the member config, in which null removes a setting. It returns the function that applies it.
func configMember(b *rest.Body) func(topicconfig.Config) (topicconfig.Config, error) {
	changes, ok := b.Members["config"].(map[string]any)
	if !ok && b.Members["config"] != nil {
		b.Fail("config is not an object")
	}
	changes = term.Sizes(changes)
	for name, value := range changes {
		if value == nil && topicconfig.Find(name) != nil {
			continue
		}
		if err := topicconfig.Check(name, fmt.Sprint(value)); err != nil {
			b.Fail("%v", err)
		}
	}
	return func(c topicconfig.Config) (topicconfig.Config, error) {
		for _, name := range slices.Sorted(maps.Keys(changes)) {
			c = c.Without(name)
			if value := changes[name]; value != nil {
				c = c.With(name, fmt.Sprint(value))
			}
		}
		return c, nil
	}
}

func partitionsMember(b *rest.Body, least int) int {
	n := b.Int("partitions", int64(least))
	if n < int64(least) || n > broker.MaxPartitions {
		b.Fail("the topic can have %d to %d partitions", least, broker.MaxPartitions)
	}
	return int(n)
}

func create(r *rest.Request) error {
	b := r.ReadJSON()
	b.Only("partitions", "replicas", "config")
	spec := topic.Spec{Name: r.Param("name"), Partitions: partitionsMember(b, 1), Replicas: int(b.Int("replicas", 0))}
	edit, nodes := configMember(b), len(r.OtherNodes())+1
	if err := topic.CheckName(spec.Name); err != nil {
		b.Fail("%v", err)
	}
	if spec.Replicas < 0 || spec.Replicas > nodes {
		b.Fail("the topic can have 1 to %d replicas", nodes)
	}
	if err := cmp.Or(b.Err, r.Broker().Gate().Require(versions.Kafka)); err != nil {
		return err
	}
	spec.Config, _ = edit(nil)
	err := topic.Create(r.Access(), spec)
	if errors.As(err, new(broker.ExistsError)) {
		if topic.Find(r.VHost, spec.Name) != nil {
			err = fmt.Errorf("there is already a topic named %s", spec.Name)
		}
		return rest.Conflict(err)
	} else if err != nil {
		return err
	}
	return r.Stored(true)
}

// alter changes the settings that the body names, and adds partitions.
func alter(r *rest.Request, t *topic.Topic) error {
	b := r.ReadJSON()
	b.Only("partitions", "config")
	count, edit := partitionsMember(b, len(t.Partitions)), configMember(b)
	if err := cmp.Or(b.Err, r.Broker().Gate().Require(versions.Kafka), t.MayConfigure(r.Access())); err != nil {
		return err
	}
	if count > len(t.Partitions) {
		err := t.AddPartitions(r.Access(), count, false)
		if errors.As(err, new(broker.ExistsError)) {
			return rest.Conflict(err)
		} else if err != nil {
			return err
		}
	}
	t, err := Find(r) // with the new partitions
	if err == nil && b.Members["config"] != nil {
		err = t.Configure(r.Access(), edit)
	}
	return r.NoContentUnless(err)
}

func remove(r *rest.Request, t *topic.Topic) error { return r.NoContentUnless(t.Delete(r.Access())) }
