package kafka

import (
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/definitions/topicconfig"
	"github.com/warrenmq/warren/queue"
)

// A topicRef names a topic in a request: by its ID in the newer versions, and otherwise by its name.
type topicRef struct {
	name string
	id   topic.ID
}

func (r topicRef) byID() bool { return r.id != topic.ID{} }

// A cachedTopic is a topic.Topic with the settings that each Produce needs.
type cachedTopic struct {
	*topic.Topic
	rules   recordRules
	rulesOf *queue.Config // from which rules were made; nil before the first Produce
}

// recordRules are the settings of a topic that concern new records.
type recordRules struct {
	batchMax      int64 // bytes
	before, after int64 // how far a record's time may be from the present, in milliseconds
	appendTime    bool
	needsKey      bool
}

func (t *cachedTopic) recordRules() *recordRules {
	first := t.First()
	if cfg := first.Config(); cfg != t.rulesOf {
		c := t.Config()
		t.rulesOf, t.rules = cfg, recordRules{
			batchMax: c.Number(topicconfig.MaxMessageBytes),
			before:   c.Number(topicconfig.TimeBeforeMax), after: c.Number(topicconfig.TimeAfterMax),
			appendTime: c.Text(topicconfig.TimeType) == "LogAppendTime", needsKey: first.Settings().Compaction.On,
		}
	}
	return &t.rules
}

// A topicCache has the topics that a connection has used since the vhost's definitions have last changed.
type topicCache struct {
	table  *exchange.Table
	topics map[topicRef]*cachedTopic
}

// nameMax is a size in bytes that no valid name of a topic exceeds.
const nameMax = 255

// topicsKept is the most topics in a topicCache.
const topicsKept = 1024

// topic returns the topic for r, whose name may be borrowed. The error is a refusal. No permission is checked, unless
// the topic is missing.
func (c *conn) topic(r topicRef) (*cachedTopic, error) {
	if len(r.name) > nameMax { // the search would hash the name again for each partition of a request
		return nil, refuse(invalidTopic, "%v", topic.CheckName(r.name))
	}
	if t := c.findTopic(r); t != nil {
		return t, nil
	}
	// The definitions must be known before the search that counts.
	if c.CutOff() {
		return nil, refuse(leaderNotAvailable, "this node cannot reach a majority of its cluster")
	}
	switch t := c.findTopic(r); {
	case t != nil:
		return t, nil
	case r.byID():
		return nil, refuse(unknownTopicID, "no topic has this id")
	case topic.CheckName(r.name) != nil:
		return nil, refuse(invalidTopic, "%v", topic.CheckName(r.name))
	case !topic.MayLearnOfAbsence(c.Access(), r.name):
		return nil, c.errHidden(r.name)
	}
	return nil, refuse(unknownTopic, "no topic '%s' in vhost '%s'", r.name, c.VHost())
}

func (c *conn) findTopic(r topicRef) *cachedTopic {
	v, cache := c.Access().VHost, &c.topics
	if table := v.Table(); cache.table != table || len(cache.topics) >= topicsKept {
		*cache = topicCache{table: table}
	}
	if t := cache.topics[r]; t != nil {
		return t
	}
	var found *topic.Topic
	if r.byID() {
		found, r.name = topic.FindByID(v, r.id), ""
	} else {
		found = topic.Find(v, r.name)
	}
	if found == nil {
		return nil
	}
	if !r.byID() {
		r.name = found.Name
	}
	container.Put(&cache.topics, r, &cachedTopic{Topic: found})
	return cache.topics[r]
}

// visibleTopic is topic for a request that describes the topic.
func (c *conn) visibleTopic(r topicRef) (*cachedTopic, error) {
	t, err := c.topic(r)
	if err == nil && !t.VisibleTo(c.Access()) {
		return nil, c.errHidden(r.name)
	}
	return t, err
}

func (c *conn) errHidden(name string) error {
	return refuse(topicNotAuthorized, "user '%s' has no permission for the streams of topic '%s' in vhost '%s'",
		c.User(), name, c.VHost())
}

// A permission is one of the methods of broker.Access that check a permission.
type permission func(broker.Access, auth.Kind, string) error

// partition returns the stream of a partition, if the user has the permission for it.
func (c *conn) partition(r topicRef, index int32, may permission) (*cachedTopic, *broker.Queue, error) {
	t, err := c.topic(r)
	if err != nil {
		return nil, nil, err
	}
	q := t.Partition(index)
	switch {
	case q != nil:
		err = may(c.Access(), auth.Queue, q.Name())
	case !t.VisibleTo(c.Access()):
		err = c.errHidden(r.name)
	default:
		err = refuse(unknownTopic, "topic '%s' has no partition %d", t.Name, index)
	}
	if err != nil {
		return nil, nil, err
	}
	return t, q, nil
}
