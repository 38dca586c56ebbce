package kafka

import (
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/definitions/topicconfig"
)

// A setting is a setting of a topic or a node, as DescribeConfigs shows it.
type setting = kmsg.DescribeConfigsResponseResourceConfig

// A resource is the subject of a request about settings.
type resource struct {
	kind kmsg.ConfigResourceType
	name string
}

func (c *conn) describeConfigs(req *kmsg.DescribeConfigsRequest, resp *kmsg.DescribeConfigsResponse) {
	subject := func(r kmsg.DescribeConfigsRequestResource) resource { return resource{r.ResourceType, r.ResourceName} }
	for _, r := range unique(req.Resources, subject) {
		result := kmsg.DescribeConfigsResponseResource{ResourceType: r.ResourceType, ResourceName: r.ResourceName}
		all, err := c.settingsOf(subject(r))
		result.ErrorCode, result.ErrorMessage = outcomeOf(err)
		for _, s := range all {
			if req.IncludeSynonyms {
				s.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{
					{Name: s.Name, Value: s.Value, Source: s.Source},
				}
			}
			if len(r.ConfigNames) == 0 || slices.Contains(r.ConfigNames, s.Name) {
				result.Configs = append(result.Configs, s)
			}
		}
		resp.Resources = append(resp.Resources, result)
	}
}

func (c *conn) settingsOf(r resource) ([]setting, error) {
	switch r.kind {
	case kmsg.ConfigResourceTypeTopic:
		t, err := c.visibleTopic(topicRef{name: r.name})
		if err != nil {
			return nil, err
		}
		return describeSettings(t.Config(), t.First()), nil
	case kmsg.ConfigResourceTypeGroupConfig:
		own, err := c.groupSettings(r.name)
		return describeGroupSettings(own), err
	case kmsg.ConfigResourceTypeBroker:
		// Leading zeros would let one request ask for the same settings thousands of times.
		if id, err := strconv.ParseUint(r.name, 10, 8); err == nil && strconv.FormatUint(id, 10) == r.name {
			return c.srv.nodeSettings(), nil
		}
	}
	return nil, nil
}

// describeSettings returns all settings of a topic. q is one of its streams, or nil. If an argument or a policy of q
// takes precedence, its value is shown as that of the broker.
func describeSettings(c topicconfig.Config, q *broker.Queue) (list []setting) {
	overrides := overridesOf(c, q)
	for _, s := range topicconfig.All {
		value, own := c.Lookup(s.Name)
		one := setting{Name: s.Name, Value: &value, ConfigType: kmsg.ConfigType(s.Type)}
		one.Source = kmsg.ConfigSourceDefaultConfig
		if effective, ok := overrides[s.Name]; ok && effective != value {
			one.Value, one.Source = &effective, kmsg.ConfigSourceDynamicDefaultBrokerConfig
		} else if own {
			one.Source = kmsg.ConfigSourceDynamicTopicConfig
		}
		list = append(list, one)
	}
	return list
}

// overridesOf returns the effective values of the settings that arguments and policies can change. q may be nil.
func overridesOf(c topicconfig.Config, q *broker.Queue) map[string]string {
	values := map[string]string{}
	if q == nil {
		return values
	}
	set := q.Settings()
	if set.MaxAge > 0 && c.Number(topicconfig.RetentionTime) != 0 {
		values[topicconfig.RetentionTime] = strconv.FormatInt(set.MaxAge.Milliseconds(), 10)
	}
	if set.MaxBytes >= 0 {
		values[topicconfig.RetentionBytes] = strconv.FormatInt(set.MaxBytes, 10)
	}
	deletes := set.MaxAge > 0 || set.MaxBytes >= 0
	switch compacts := set.Compaction.On; {
	case compacts && deletes && !(c.Cleans("compact") && c.Cleans("delete")):
		values[topicconfig.CleanupPolicy] = "compact,delete"
	case compacts && !c.Cleans("compact"):
		values[topicconfig.CleanupPolicy] = "compact"
	}
	return values
}

// nodeSettings returns the few settings of a Kafka broker that tools look for.
func (s *Server) nodeSettings() (list []setting) {
	add := func(name, value string, t topicconfig.Type) {
		list = append(list, setting{
			Name: name, Value: &value, ReadOnly: true,
			Source: kmsg.ConfigSourceStaticBrokerConfig, ConfigType: kmsg.ConfigType(t),
		})
	}
	var defaults topicconfig.Config
	add("auto.create.topics.enable", strconv.FormatBool(s.opt.AutoCreate), topicconfig.Boolean)
	add("delete.topic.enable", "true", topicconfig.Boolean)
	add("log.cleanup.policy", defaults.Text(topicconfig.CleanupPolicy), topicconfig.List)
	add("log.retention.ms", defaults.Text(topicconfig.RetentionTime), topicconfig.Long)
	add("message.max.bytes", defaults.Text(topicconfig.MaxMessageBytes), topicconfig.Int)
	add("num.partitions", strconv.Itoa(s.opt.Partitions), topicconfig.Int)
	return list
}

// set returns c with a value for a setting, if that is valid.
func set(c topicconfig.Config, name string, value *string) (topicconfig.Config, error) {
	if value == nil {
		return nil, refuse(invalidConfig, "the value of %.100s is null", name)
	}
	if err := topicconfig.Check(name, *value); err != nil {
		return nil, refuse(invalidConfig, "%v", err)
	}
	return c.With(name, *value), nil
}

// A configEdit returns the changed settings of a topic.
type configEdit = func(topicconfig.Config) (topicconfig.Config, error)

// configure changes the settings of a topic, or with dryRun only checks the change.
func (c *conn) configure(r resource, dryRun bool, edit configEdit) error {
	if r.kind != kmsg.ConfigResourceTypeTopic {
		return refuse(invalidRequest, "only the settings of topics can be changed, and those of groups incrementally; "+
			"see warren.conf for others")
	}
	t, err := c.visibleTopic(topicRef{name: r.name})
	switch {
	case err != nil:
		return err
	case !dryRun:
		return t.Configure(c.Access(), edit)
	}
	if err := t.MayConfigure(c.Access()); err != nil {
		return err
	}
	_, err = edit(t.Config())
	return err
}

func (c *conn) alterConfigs(req *kmsg.IncrementalAlterConfigsRequest, resp *kmsg.IncrementalAlterConfigsResponse) {
	for _, r := range req.Resources {
		edit := func(config topicconfig.Config) (_ topicconfig.Config, err error) {
			for i := 0; i < len(r.Configs) && err == nil; i++ {
				config, err = alter(config, &r.Configs[i])
			}
			return config, err
		}
		result := kmsg.IncrementalAlterConfigsResponseResource{
			ResourceType: r.ResourceType, ResourceName: r.ResourceName,
		}
		var err error
		if r.ResourceType == kmsg.ConfigResourceTypeGroupConfig {
			err = c.configureGroup(r.ResourceName, req.ValidateOnly, r.Configs)
		} else {
			err = c.configure(resource{r.ResourceType, r.ResourceName}, req.ValidateOnly, edit)
		}
		result.ErrorCode, result.ErrorMessage = outcomeOf(err)
		resp.Resources = append(resp.Resources, result)
	}
}

// alter returns c after one operation of IncrementalAlterConfigs.
func alter(c topicconfig.Config, o *kmsg.IncrementalAlterConfigsRequestResourceConfig) (topicconfig.Config, error) {
	s := topicconfig.Find(o.Name)
	switch {
	case o.Op == kmsg.IncrementalAlterConfigOpSet || s == nil:
		return set(c, o.Name, o.Value)
	case o.Op == kmsg.IncrementalAlterConfigOpDelete:
		return c.Without(o.Name), nil
	case s.Type != topicconfig.List:
		return nil, refuse(invalidConfig, "%s is not a list", o.Name)
	}
	given := term.Elements(textOf(o.Value))
	list := term.Elements(c.Text(o.Name))
	switch o.Op {
	case kmsg.IncrementalAlterConfigOpAppend:
		list = unique(append(list, given...), itself)
	case kmsg.IncrementalAlterConfigOpSubtract:
		list = slices.DeleteFunc(list, func(element string) bool { return slices.Contains(given, element) })
	default:
		return nil, refuse(invalidRequest, "unknown operation %d", o.Op)
	}
	return set(c, o.Name, new(strings.Join(list, ",")))
}

// replaceConfigs handles the older AlterConfigs, after which the settings that it does not name have their defaults.
func (c *conn) replaceConfigs(req *kmsg.AlterConfigsRequest, resp *kmsg.AlterConfigsResponse) {
	for _, r := range req.Resources {
		edit := func(topicconfig.Config) (config topicconfig.Config, err error) {
			for i := 0; i < len(r.Configs) && err == nil; i++ {
				config, err = set(config, r.Configs[i].Name, r.Configs[i].Value)
			}
			return config, err
		}
		result := kmsg.AlterConfigsResponseResource{ResourceType: r.ResourceType, ResourceName: r.ResourceName}
		err := c.configure(resource{r.ResourceType, r.ResourceName}, req.ValidateOnly, edit)
		result.ErrorCode, result.ErrorMessage = outcomeOf(err)
		resp.Resources = append(resp.Resources, result)
	}
}
