package migrate

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/warrenmq/warren/internal/definitions/topicconfig"
)

// A migration from Kafka is a Kafka client of both brokers. It only reads the source, and keeps no state: a partition
// here ends at the offset at which its copy goes on.

// A kafkaMigration is one run.
type kafkaMigration struct {
	*Migration
	old, new *kgo.Client

	partitions map[string][]*partition // by topic; nil for a topic that cannot be copied
	groups     map[string]*kafkaGroup
	said       map[string]string // the last line about each subject
	failed     map[string]bool   // the subjects whose last line is a failure
}

const (
	followEvery   = time.Second
	lastRoundTime = time.Minute // for the round after Ctrl-C
)

// FromKafka copies the topics and the offsets of the groups from the cluster at a kafka or kafkas URI. With dryRun it
// only says what it would do. Queues chooses topics, and VHost is the destination.
func (m *Migration) FromKafka(ctx context.Context, at *url.URL, secure *tls.Config, dryRun bool) (err error) {
	k := &kafkaMigration{
		Migration: m, partitions: map[string][]*partition{}, groups: map[string]*kafkaGroup{},
		said: map[string]string{}, failed: map[string]bool{},
	}
	k.old, err = kafkaClient(at, secure)
	if err != nil {
		return err
	}
	defer k.old.Close()
	defer m.New.logout()
	here, err := m.New.loginForKafka(ctx, m.VHost)
	if err == nil {
		k.new, err = kafkaClient(here, secure)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", m.New.Name, err)
	}
	defer k.new.Close()
	if err := k.checkClusters(ctx); err != nil {
		return err
	}
	k.sayRest(ctx)
	if dryRun {
		return k.dryRun(ctx)
	}
	err = k.round(ctx)
	if m.Follow {
		err = k.follow(ctx, err)
	}
	return err
}

// follow makes rounds until ctx ends, and then a last one. err is the result of the first round.
func (k *kafkaMigration) follow(ctx context.Context, err error) error {
	for ctx.Err() == nil {
		if err != nil && err != ErrIncomplete {
			k.note("the last round", "failed, and is repeated: %v", err)
		} else {
			k.note("the last round", "done; new records follow until Ctrl-C")
		}
		select {
		case <-ctx.Done():
		case <-time.After(followEvery):
			err = k.copyAll(ctx)
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastRoundTime)
	defer cancel()
	return k.round(ctx)
}

// round copies all that the source has now, and compares the counts.
func (k *kafkaMigration) round(ctx context.Context) error {
	if err := k.copyAll(ctx); err != nil {
		return err
	}
	for _, topic := range slices.Sorted(maps.Keys(k.partitions)) {
		if err := k.compare(ctx, topic); err != nil {
			return err
		}
	}
	if slices.Contains(slices.Collect(maps.Values(k.failed)), true) {
		return ErrIncomplete
	}
	return nil
}

// copyAll reads the groups' offsets before the records, so that the copy has the records up to these offsets.
func (k *kafkaMigration) copyAll(ctx context.Context) error {
	err := k.defineTopics(ctx, false)
	if err == nil {
		err = k.readGroups(ctx)
	}
	if err == nil {
		err = k.copyRecords(ctx)
	}
	if err == nil {
		err = k.writeGroups(ctx)
	}
	return err
}

func (k *kafkaMigration) dryRun(ctx context.Context) error {
	if err := errors.Join(k.defineTopics(ctx, true), k.readEnds(ctx), k.readGroups(ctx)); err != nil {
		return err
	}
	for _, topic := range slices.Sorted(maps.Keys(k.partitions)) {
		var offsets int64
		for _, p := range k.partitions[topic] {
			offsets += p.end - p.first
		}
		if list := k.partitions[topic]; list != nil {
			k.Say("topic '%s': %d partitions, with up to %d records", topic, len(list), offsets)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(k.groups)) {
		k.Say("group '%s': offsets in %d partitions", name, len(k.groups[name].offsets))
	}
	return nil
}

// note says something about a subject, unless that is what was said last.
func (k *kafkaMigration) note(subject, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if k.said[subject] != text {
		k.Say("%s: %s", subject, text)
	}
	k.said[subject], k.failed[subject] = text, false
}

// fail is note for something that makes the migration incomplete.
func (k *kafkaMigration) fail(subject, format string, args ...any) {
	k.note(subject, format, args...)
	k.failed[subject] = true
}

// kafkaClient returns a client for a URI, whose query may name a SASL mechanism. The default with a user is PLAIN.
func kafkaClient(at *url.URL, secure *tls.Config) (*kgo.Client, error) {
	versions := kversion.Stable() // later versions name topics by their ids
	for key, version := range map[kmsg.Key]int16{
		kmsg.Produce: 11, kmsg.Fetch: 12, kmsg.OffsetCommit: 8, kmsg.OffsetFetch: 7,
	} {
		versions.SetMaxKeyVersion(key.Int16(), version)
	}
	options := []kgo.Opt{kgo.SeedBrokers(at.Host), kgo.ClientID("mqctl-migrate"), kgo.MaxVersions(versions)}
	if at.Scheme == "kafkas" {
		options = append(options, kgo.DialTLSConfig(cmp.Or(secure, new(tls.Config))))
	}
	password, _ := at.User.Password()
	as := scram.Auth{User: at.User.Username(), Pass: password}
	switch mechanism := strings.ToUpper(at.Query().Get("mechanism")); {
	case at.User == nil:
	case mechanism == "" || mechanism == "PLAIN":
		options = append(options, kgo.SASL(plain.Auth{User: as.User, Pass: as.Pass}.AsMechanism()))
	case mechanism == "SCRAM-SHA-256":
		options = append(options, kgo.SASL(as.AsSha256Mechanism()))
	case mechanism == "SCRAM-SHA-512":
		options = append(options, kgo.SASL(as.AsSha512Mechanism()))
	default:
		return nil, fmt.Errorf("the mechanism %s is not PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512", mechanism)
	}
	return kgo.NewClient(options...)
}

// kafkaError returns the error for a code of a response, with its message; nil for 0.
func kafkaError(code int16, message *string) error {
	if err := kerr.ErrorForCode(code); err == nil || message == nil || *message == "" {
		return err
	}
	return errors.New(*message)
}

func (k *kafkaMigration) checkClusters(ctx context.Context) error {
	none := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}
	old, err := new(none).RequestWith(ctx, k.old)
	if err != nil {
		return fmt.Errorf("the old broker: %w", err)
	}
	here, err := new(none).RequestWith(ctx, k.new)
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", k.New.Name, err)
	case old.ClusterID != nil && *old.ClusterID == *here.ClusterID:
		return errors.New("the URI names this broker itself: give the address of the old one")
	}
	return nil
}

// sayRest names what the source has besides topics and groups, as far as its user may see that.
func (k *kafkaMigration) sayRest(ctx context.Context) {
	filter := kmsg.DescribeACLsRequest{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}
	if acls, err := filter.RequestWith(ctx, k.old); err == nil && len(acls.Resources) > 0 {
		k.Say("ACLs for %d resources: not carried over; use mqctl user add --role", len(acls.Resources))
	}
	users, err := new(kmsg.DescribeUserSCRAMCredentialsRequest).RequestWith(ctx, k.old)
	if err == nil && len(users.Results) > 0 {
		k.Say("users of SCRAM (%d): not carried over; use mqctl add_user", len(users.Results))
	}
	quotas, err := new(kmsg.DescribeClientQuotasRequest).RequestWith(ctx, k.old)
	if err == nil && len(quotas.Entries) > 0 {
		k.Say("%d client quotas: not carried over; use mqctl set_user_limits", len(quotas.Entries))
	}
}

// defineTopics creates the topics and partitions that this broker lacks, and enters all of them into k.partitions.
func (k *kafkaMigration) defineTopics(ctx context.Context, dryRun bool) error {
	old, err := new(kmsg.MetadataRequest).RequestWith(ctx, k.old)
	if err != nil {
		return err
	}
	here, err := new(kmsg.MetadataRequest).RequestWith(ctx, k.new)
	if err != nil {
		return err
	}
	counts, present := map[string]int{}, map[string]bool{}
	for _, t := range here.Topics {
		counts[*t.Topic] = len(t.Partitions)
	}
	for _, t := range old.Topics {
		name := *t.Topic
		if t.IsInternal || k.Queues != nil && !k.Queues.MatchString(name) {
			continue
		}
		present[name] = true
		err := kerr.ErrorForCode(t.ErrorCode)
		if err == nil && counts[name] != len(t.Partitions) {
			err = k.defineTopic(ctx, name, len(t.Partitions), counts[name], dryRun)
		}
		if err != nil {
			k.partitions[name] = nil
			k.fail(topicName(name), "not carried over: %v", err)
			continue
		}
		for i := len(k.partitions[name]); i < len(t.Partitions); i++ {
			k.partitions[name] = append(k.partitions[name], &partition{topic: name, index: int32(i), next: -1})
		}
		for _, p := range t.Partitions {
			k.partitions[name][p.Partition].leader = p.Leader
		}
	}
	maps.DeleteFunc(k.partitions, func(name string, _ []*partition) bool { return !present[name] })
	return nil
}

func topicName(name string) string { return "topic '" + name + "'" }

// defineTopic gives a topic that has some partitions here the wanted number of them.
func (k *kafkaMigration) defineTopic(ctx context.Context, name string, wanted, has int, dryRun bool) error {
	if has > wanted {
		return fmt.Errorf("it has %d partitions here, so its keys would go to other partitions", has)
	}
	if has > 0 {
		req := kmsg.NewPtrCreatePartitionsRequest()
		req.ValidateOnly, req.Topics = dryRun, []kmsg.CreatePartitionsRequestTopic{{Topic: name, Count: int32(wanted)}}
		resp, err := req.RequestWith(ctx, k.new)
		if err != nil {
			return err
		}
		return kafkaError(resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage)
	}
	settings, err := k.settingsOf(ctx, name)
	if err != nil {
		return err
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.ValidateOnly, req.Topics = dryRun, []kmsg.CreateTopicsRequestTopic{
		{Topic: name, NumPartitions: int32(wanted), ReplicationFactor: -1, Configs: settings},
	}
	resp, err := req.RequestWith(ctx, k.new)
	if err != nil {
		return err
	}
	return kafkaError(resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage)
}

// settingsOf returns the settings of a topic that differ from Warren's defaults, also those that it has from its
// broker.
func (k *kafkaMigration) settingsOf(
	ctx context.Context, topic string,
) (list []kmsg.CreateTopicsRequestTopicConfig, _ error) {
	resp, err := (&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic},
	}}).RequestWith(ctx, k.old)
	if err != nil {
		return nil, err
	}
	for _, s := range resp.Resources[0].Configs {
		if s.Value == nil || topicconfig.Find(s.Name) != nil && *s.Value == new(topicconfig.Config).Text(s.Name) {
			continue
		}
		err := topicconfig.Check(s.Name, *s.Value)
		if s.Name == topicconfig.MinInSync { // a copy on fewer nodes would take no record
			err = errors.New("a majority confirms here")
		}
		if err == nil {
			list = append(list, kmsg.CreateTopicsRequestTopicConfig{Name: s.Name, Value: s.Value})
		} else if s.Source != kmsg.ConfigSourceDefaultConfig {
			k.note(topicName(topic)+", "+s.Name, "not carried over: %v", err)
		}
	}
	return list, kafkaError(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
}
