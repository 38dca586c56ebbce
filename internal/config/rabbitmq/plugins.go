package rabbitmq

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/config/erlang"
)

// BuiltinPlugins are the plugins whose functions are part of Warren.
var BuiltinPlugins = []string{
	"rabbitmq_amqp1_0", "rabbitmq_consistent_hash_exchange", "rabbitmq_delayed_message_exchange",
	"rabbitmq_event_exchange", "rabbitmq_federation", "rabbitmq_federation_management", "rabbitmq_jms_topic_exchange",
	"rabbitmq_management", "rabbitmq_message_deduplication", "rabbitmq_prometheus", "rabbitmq_random_exchange",
	"rabbitmq_recent_history_exchange", "rabbitmq_sharding", "rabbitmq_shovel", "rabbitmq_shovel_management",
	"rabbitmq_stream", "rabbitmq_stream_management",
}

// noopPlugins are plugins that may be enabled but change nothing. They are dependencies of other plugins, or only add
// settings, which have their own documentation.
var noopPlugins = []string{
	"rabbitmq_auth_backend_cache", "rabbitmq_auth_backend_http", "rabbitmq_auth_backend_ldap",
	"rabbitmq_auth_backend_oauth2", "rabbitmq_auth_mechanism_ssl", "rabbitmq_aws", "rabbitmq_management_agent",
	"rabbitmq_peer_discovery_aws", "rabbitmq_peer_discovery_common", "rabbitmq_peer_discovery_consul",
	"rabbitmq_peer_discovery_etcd", "rabbitmq_peer_discovery_k8s",
	"rabbitmq_top", "rabbitmq_tracing", "rabbitmq_web_dispatch",
}

// unsupportedPlugins are plugins for protocols that Warren does not support.
var unsupportedPlugins = map[string]string{
	"rabbitmq_mqtt":      "MQTT on port 1883",
	"rabbitmq_stomp":     "STOMP on port 61613",
	"rabbitmq_web_mqtt":  "MQTT on port 15675",
	"rabbitmq_web_stomp": "STOMP on port 15674",
}

// AllPlugins returns the plugins that may be enabled.
func AllPlugins() []string {
	return slices.Sorted(slices.Values(slices.Concat(BuiltinPlugins, noopPlugins)))
}

// CheckPlugins returns an error if one of the plugins is for a protocol that Warren does not support. unknown lists the
// plugins that are not known at all.
func CheckPlugins(names []string) (unknown []string, err error) {
	var missing []string
	for _, name := range names {
		if what := unsupportedPlugins[name]; what != "" {
			missing = append(missing, name+" is for "+what)
		} else if !slices.Contains(BuiltinPlugins, name) && !slices.Contains(noopPlugins, name) {
			unknown = append(unknown, name)
		}
	}
	if missing != nil {
		err = errors.New(strings.Join(missing, ", ") + ": Warren does not have that")
	}
	return unknown, err
}

// EnabledPlugins reads the file of enabled plugins, an Erlang list of names. An empty or missing file means none.
func (i *Installation) EnabledPlugins() (names []string, err error) {
	b, err := os.ReadFile(i.Plugins)
	if errors.Is(err, fs.ErrNotExist) || err == nil && strings.TrimSpace(string(b)) == "" {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	list, err := erlang.ParseFile(string(b))
	for _, name := range list.Items {
		names = append(names, name.Text)
	}
	return names, err
}

// EnablePlugins writes the file of enabled plugins, unless its contents are already right: the file may be read-only.
func (i *Installation) EnablePlugins(names []string) error {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if now, err := i.EnabledPlugins(); err == nil && slices.Equal(slices.Sorted(slices.Values(now)), names) {
		return nil
	}
	return os.WriteFile(i.Plugins, []byte("["+strings.Join(names, ",")+"].\n"), 0o644)
}
