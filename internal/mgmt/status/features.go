package status

import (
	"slices"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// A feature is a feature flag of RabbitMQ that Warren reports as enabled. Some clients check for these flags.
type feature struct{ name, what string }

var features = []feature{
	{"classic_mirrored_queue_version", "mirrored queues have a version"},
	{"classic_queue_type_delivery_support", "classic queues deliver like other types"},
	{"detailed_queues_endpoint", "GET /api/queues/detailed"},
	{"direct_exchange_routing_v2", "direct exchanges find queues by an index"},
	{"drop_unroutable_metric", "dropped messages are counted"},
	{"empty_basic_get_metric", "basic.get on empty queues is counted"},
	{"feature_flags_v2", "feature flags depend on each other"},
	{"implicit_default_bindings", "bindings of the default exchange are not stored"},
	{"listener_records_in_ets", "listeners are not stored"},
	{"maintenance_mode_status", "a node can be drained"},
	{"quorum_queue", "queues of type quorum"},
	{"stream_filtering", "consumers of streams can filter messages"},
	{"stream_queue", "queues of type stream"},
	{"tracking_records_in_ets", "connections are not stored"},
	{"user_limits", "users have limits"},
	{"virtual_host_metadata", "vhosts have a description and tags"},
}

func listFeatureFlags(r *rest.Request) error {
	return rest.WriteList(r, view.Source[feature]{Items: features, Put: func(e *view.Encoder, f feature) {
		e.String("name", f.name)
		e.String("desc", f.what)
		e.String("doc_url", "")
		e.String("state", "enabled")
		e.String("stability", "stable")
		e.String("provided_by", "rabbit")
	}})
}

// enableFeature accepts the request without doing anything, because all features are enabled. "all" means every
// feature.
func enableFeature(r *rest.Request) error {
	name := r.Param("name")
	if name != "all" && !slices.ContainsFunc(features, func(f feature) bool { return f.name == name }) {
		return rest.BadRequest("there is no feature flag '%s'", name)
	}
	return r.NoContent()
}

// A deprecated is a feature that RabbitMQ 3.13 permits, but RabbitMQ 4 has removed or will remove. Warren keeps all
// such features. Migration tools check this list.
type deprecated struct {
	name, page string
	provider   string
	used       func(*rest.Request) bool // reports whether the feature is in use; nil: not detected, as in RabbitMQ
}

var deprecations = []deprecated{
	{"management_metrics_collection", "disable-metrics-delivery-via-the-management-api--ui",
		"rabbitmq_management_agent", nil},
	{"classic_queue_mirroring", "removal-of-classic-queue-mirroring", "rabbit", hasMirrorPolicies},
	{"global_qos", "removal-of-global-qos", "rabbit", nil},
	{"ram_node_type", "removal-of-ram-nodes", "rabbit", hasRAMNodes},
	{"transient_nonexcl_queues", "removal-of-transient-non-exclusive-queues", "rabbit", nil},
}

func listDeprecated(r *rest.Request) error { return writeDeprecated(r, deprecations) }

func listDeprecatedInUse(r *rest.Request) error {
	unused := func(d deprecated) bool { return d.used == nil || !d.used(r) }
	return writeDeprecated(r, slices.DeleteFunc(slices.Clone(deprecations), unused))
}

func writeDeprecated(r *rest.Request, all []deprecated) error {
	return rest.WriteList(r, view.Source[deprecated]{Items: all, Put: func(e *view.Encoder, d deprecated) {
		e.String("name", d.name)
		e.String("desc", "")
		e.String("deprecation_phase", "permitted_by_default")
		e.String("doc_url", "https://blog.rabbitmq.com/posts/2021/08/4.0-deprecation-announcements/#"+d.page)
		e.String("provided_by", d.provider)
	}})
}

// hasMirrorPolicies reports whether any policy configures mirrors, even a policy that matches no queue.
func hasMirrorPolicies(r *rest.Request) bool {
	for _, v := range r.Broker().VHosts() {
		for _, p := range slices.Concat(v.Policies(false).All(), v.Policies(true).All()) {
			if p.Definition["ha-mode"] != nil {
				return true
			}
		}
	}
	return false
}

func hasRAMNodes(r *rest.Request) bool {
	c := r.Cluster()
	return c != nil && slices.ContainsFunc(c.Nodes(), func(n rest.ClusterNode) bool { return n.Type == "ram" })
}

// listNothing returns an empty list, for objects that Warren does not have.
func listNothing(r *rest.Request) error {
	return rest.WriteList(r, view.Source[string]{Put: func(*view.Encoder, string) {}})
}

// getVersion returns the version, as in RabbitMQ 4. RabbitMQ 3.13 has no such path.
func (api *API) getVersion(r *rest.Request) error { return r.WriteString(api.Version) }

// listEffectiveSettings lists all settings with their values and sources.
func (api *API) listEffectiveSettings(r *rest.Request) error {
	values := api.Settings().Values()
	return rest.WriteList(r, view.Source[config.Value]{Items: values, Put: func(e *view.Encoder, v config.Value) {
		e.String("key", v.Key)
		e.String("value", v.Value)
		e.String("where", v.Where)
	}})
}
