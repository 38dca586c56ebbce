package kafka

import (
	"cmp"
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/topic"
)

// This file creates and deletes topics and partitions. Any node does that, so each node names itself as the controller.

// newTopicsMax is the most topics in a CreateTopics. The response has all settings of each topic, also in a dry run.
const newTopicsMax = 1024

func (c *conn) createTopics(req *kmsg.CreateTopicsRequest, resp *kmsg.CreateTopicsResponse) {
	var excess error
	if len(req.Topics) > newTopicsMax {
		excess = refuse(policyViolation, "one request can create at most %d topics", newTopicsMax)
	}
	for _, t := range unique(req.Topics, func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic }) {
		result := kmsg.NewCreateTopicsResponseTopic()
		spec, err := c.topicSpec(&t)
		err = cmp.Or(excess, err)
		if err == nil {
			spec.DryRun = req.ValidateOnly
			err = c.createTopic(spec)
		}
		result.Topic = t.Topic
		result.ErrorCode, result.ErrorMessage = outcomeOf(err)
		if err == nil {
			c.describeCreation(spec, &result)
		}
		resp.Topics = append(resp.Topics, result)
	}
}

// topicSpec checks the description of a new topic. Of an assignment only the counts matter: Warren places the replicas.
func (c *conn) topicSpec(t *kmsg.CreateTopicsRequestTopic) (s topic.Spec, err error) {
	const byDefault = -1
	s = topic.Spec{Name: t.Topic, Partitions: int(t.NumPartitions), Replicas: int(t.ReplicationFactor)}
	if list := t.ReplicaAssignment; len(list) > 0 {
		s.Partitions, s.Replicas = len(list), len(list[0].Replicas)
	}
	if s.Partitions == byDefault {
		s.Partitions = c.srv.opt.Partitions
	}
	switch err := topic.CheckName(s.Name); {
	case err != nil:
		return s, refuse(invalidTopic, "%v", err)
	case s.Partitions < 1 || s.Partitions > broker.MaxPartitions:
		return s, refuse(invalidPartitions, "the number of partitions must be from 1 to %d", broker.MaxPartitions)
	case s.Replicas < 1 && s.Replicas != byDefault:
		return s, refuse(invalidReplication, "the replication factor must be at least 1, or -1 for all nodes")
	}
	s.Replicas = max(s.Replicas, 0)
	for _, setting := range t.Configs {
		s.Config, err = set(s.Config, setting.Name, setting.Value)
		if err != nil {
			return s, err
		}
	}
	return s, nil
}

func (c *conn) createTopic(s topic.Spec) error {
	if amqp.IsReservedName(s.Name) {
		return refuse(invalidTopic, "the prefix amq. is reserved")
	}
	if strings.ContainsAny(s.Name, "%|") { // Kafka has no such topics
		return refuse(invalidTopic, "a client of Kafka cannot create a topic with %% or | in its name")
	}
	err := topic.Create(c.Access(), s)
	if _, taken := errors.AsType[broker.ExistsError](err); taken && topic.Find(c.Access().VHost, s.Name) != nil {
		return refuse(topicExists, "Topic '%s' already exists.", s.Name) // some programs look for Kafka's words
	}
	return err
}

// describeCreation fills in the result for a topic that is created, or could be.
func (c *conn) describeCreation(s topic.Spec, result *kmsg.CreateTopicsResponseTopic) {
	result.NumPartitions, result.ReplicationFactor = int32(s.Partitions), int16(max(s.Replicas, 1))
	settings := describeSettings(s.Config, nil)
	if t := topic.Find(c.Access().VHost, s.Name); t != nil {
		p, _ := c.srv.opt.Directory.Placement(t.First())
		result.TopicID, result.ReplicationFactor = t.ID, int16(max(len(p.Replicas), 1))
		settings = describeSettings(t.Config(), t.First())
	}
	for _, one := range settings {
		result.Configs = append(result.Configs,
			kmsg.CreateTopicsResponseTopicConfig{Name: one.Name, Value: one.Value, Source: int8(one.Source)})
	}
}

func (c *conn) deleteTopics(req *kmsg.DeleteTopicsRequest, resp *kmsg.DeleteTopicsResponse) {
	for _, name := range req.TopicNames {
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}
	refOf := func(t kmsg.DeleteTopicsRequestTopic) topicRef { return topicRef{textOf(t.Topic), t.TopicID} }
	for _, asked := range unique(req.Topics, refOf) {
		result := kmsg.DeleteTopicsResponseTopic{Topic: asked.Topic, TopicID: asked.TopicID}
		t, err := c.visibleTopic(refOf(asked))
		if err == nil {
			result.Topic, result.TopicID = &t.Name, t.ID
			err = t.Delete(c.Access())
		}
		result.ErrorCode, result.ErrorMessage = outcomeOf(err)
		resp.Topics = append(resp.Topics, result)
	}
}

func (c *conn) createPartitions(req *kmsg.CreatePartitionsRequest, resp *kmsg.CreatePartitionsResponse) {
	for _, asked := range unique(req.Topics, func(t kmsg.CreatePartitionsRequestTopic) string { return t.Topic }) {
		t, err := c.visibleTopic(topicRef{name: asked.Topic})
		switch count := int(asked.Count); {
		case err != nil:
		case count <= len(t.Partitions) || count > broker.MaxPartitions:
			err = refuse(invalidPartitions, "the topic has %d partitions, and can only get more, up to %d",
				len(t.Partitions), broker.MaxPartitions)
		default:
			err = t.AddPartitions(c.Access(), count, req.ValidateOnly)
		}
		result := kmsg.CreatePartitionsResponseTopic{Topic: asked.Topic}
		result.ErrorCode, result.ErrorMessage = outcomeOf(err)
		resp.Topics = append(resp.Topics, result)
	}
}
