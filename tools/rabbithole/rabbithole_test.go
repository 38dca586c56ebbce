// Package rabbithole tests the management API with rabbit-hole, the Go client that RabbitMQ's cluster operator and its
// Terraform provider use. It contains only tests, which run against the warren program.
package rabbithole

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"reflect"
	"strings"
	"testing"

	rabbithole "github.com/michaelklishin/rabbit-hole/v2"

	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// A use is a call of a rabbit-hole method that must succeed, and a text that its printed result must contain.
type use struct {
	method string
	args   []any
	want   string
}

// TestRabbitHole calls each method of rabbit-hole, the Go client of RabbitMQ's management API.
func TestRabbitHole(t *testing.T) {
	b := testbroker.Start(t)
	c := newClient(t, b)
	c.SetTransport(http.DefaultTransport)
	const v = "v/1"
	if res, err := c.PutVhost(v, rabbithole.VhostSettings{}); err != nil || res.StatusCode != 201 {
		t.Fatalf("PutVhost: %v, %v", res, err)
	}
	traffic(t, dial(t, b, v))

	port := netip.MustParseAddrPort(b.Addr).Port()
	overview, err := c.Overview()
	must(t, err)
	name := overview.Node
	connections, err := c.ListConnections()
	if err != nil || len(connections) != 1 {
		t.Fatalf("%v, %v", connections, err)
	}
	conn := connections[0].Name
	binding := rabbithole.BindingInfo{Source: "e1", Vhost: v, Destination: "q1",
		DestinationType: "queue", RoutingKey: "a b/#~", Arguments: map[string]any{"n": 1}}
	upstream := rabbithole.FederationDefinition{Uri: rabbithole.URISet{"amqp://localhost"}, Expires: 1000}
	shovel := rabbithole.ShovelDefinition{SourceURI: rabbithole.URISet{"amqp://"}, SourceQueue: "q",
		DestinationURI: rabbithole.URISet{"amqp://"}, DestinationQueue: "q1"}
	page := url.Values{"page": {"1"}, "page_size": {"1"}, "sort": {"name"}}

	uses := []use{
		{"Overview", nil, "RabbitMQ"},
		{"Whoami", nil, "Name:guest Tags:[administrator]"},
		{"SetClusterName", []any{rabbithole.ClusterName{Name: "burrow"}}, ""},
		{"GetClusterName", nil, "burrow"},
		{"ListNodes", nil, "Name:" + name},
		{"GetNode", []any{name}, "IsRunning:true"},
		{"EnabledProtocols", nil, "amqp"},
		{"ProtocolPorts", nil, fmt.Sprint("amqp:", port)},
		{"ListFeatureFlags", nil, "quorum_queue"},
		{"EnableFeatureFlag", []any{"quorum_queue"}, ""},

		{"HealthCheckAlarms", nil, "Status:ok"},
		{"HealthCheckLocalAlarms", nil, "Status:ok"},
		{"HealthCheckCertificateExpiration", []any{uint(1), rabbithole.DAYS}, "Status:ok"},
		{"HealthCheckPortListener", []any{uint(port)}, "Status:ok"},
		{"HealthCheckProtocolListener", []any{rabbithole.AMQP091}, "Status:ok"},
		{"HealthCheckVirtualHosts", nil, "Status:ok"},
		{"HealthCheckNodeIsMirrorSyncCritical", nil, "Status:ok"},
		{"HealthCheckNodeIsQuorumCritical", nil, "Status:ok"},

		{"ListConnections", nil, conn},
		{"GetConnection", []any{conn}, "Protocol:AMQP 0-9-1"},
		{"ListVhostConnections", []any{v}, conn},
		{"ListChannels", nil, conn + " (1)"},
		{"GetChannel", []any{conn + " (1)"}, "UnacknowledgedMessageCount:1"},
		{"ListConsumers", nil, "ConsumerTag:tag"},
		{"ListConsumersIn", []any{v}, "ConsumerTag:tag"},

		{"PutVhost", []any{"v2", rabbithole.VhostSettings{
			Description: "second", Tags: rabbithole.VhostTags{"a"}, Tracing: true,
		}}, ""},
		{"ListVhosts", nil, "Name:v2"},
		{"GetVhost", []any{"v2"}, "Description:second Tags:[a]"},
		{"PutVhostLimits", []any{"v2", rabbithole.VhostLimitsValues{"max-queues": 5}}, ""},
		{"GetVhostLimits", []any{"v2"}, "map[max-queues:5]"},
		{"GetAllVhostLimits", nil, "map[max-queues:5]"},
		{"DeleteVhostLimits", []any{"v2", rabbithole.VhostLimits{"max-queues"}}, ""},

		{"PutUser", []any{"u1", rabbithole.UserSettings{Password: "p", Tags: rabbithole.UserTags{"monitoring"}}}, ""},
		{"PutUserWithoutPassword", []any{"u2", rabbithole.UserSettings{Tags: rabbithole.UserTags{"management"}}}, ""},
		{"ListUsers", nil, "Name:u2"},
		{"GetUser", []any{"u1"}, "Tags:[monitoring]"},
		{"PutUserLimits", []any{"u1", rabbithole.UserLimitsValues{"max-channels": 5}}, ""},
		{"GetUserLimits", []any{"u1"}, "map[max-channels:5]"},
		{"GetAllUserLimits", nil, "User:u1"},
		{"DeleteUserLimits", []any{"u1", rabbithole.UserLimits{"max-channels"}}, ""},
		{"UpdatePermissionsIn", []any{v, "u1", rabbithole.Permissions{Configure: "c", Write: "w", Read: "r"}}, ""},
		{"ListPermissions", nil, "User:u1"},
		{"ListPermissionsOf", []any{"u1"}, "Configure:c Write:w Read:r"},
		{"GetPermissionsIn", []any{v, "u1"}, "Configure:c Write:w Read:r"},
		{"ClearPermissionsIn", []any{v, "u1"}, ""},
		{"UpdateTopicPermissionsIn", []any{v, "u1", rabbithole.TopicPermissions{
			Exchange: "x", Write: "w", Read: "r",
		}}, ""},
		{"ListTopicPermissions", nil, "Exchange:x"},
		{"ListTopicPermissionsOf", []any{"u1"}, "Exchange:x"},
		{"GetTopicPermissionsIn", []any{v, "u1"}, "Exchange:x"},
		{"DeleteTopicPermissionsIn", []any{v, "u1", "x"}, ""},
		{"UpdateTopicPermissionsIn", []any{v, "u1", rabbithole.TopicPermissions{
			Exchange: "y", Write: "w", Read: "r",
		}}, ""},
		{"ClearTopicPermissionsIn", []any{v, "u1"}, ""},

		{"DeclareExchange", []any{v, "e1", rabbithole.ExchangeSettings{Type: "topic", Durable: true}}, ""},
		{"ListExchanges", nil, "Name:e1"},
		{"ListExchangesIn", []any{v}, "Name:e1"},
		{"GetExchange", []any{v, "e1"}, "Type:topic Durable:true"},
		{"DeclareQueue", []any{v, "q1", rabbithole.QueueSettings{
			Type: "classic", Durable: true, Arguments: map[string]any{"x-max-length": 5},
		}}, ""},
		{"ListQueues", nil, "Name:q1"},
		{"ListQueuesIn", []any{v}, "Name:q1"},
		{"ListQueuesWithParameters", []any{url.Values{"sort": {"name"}}}, "Name:q1"},
		{"ListQueuesWithParametersIn", []any{v, url.Values{"columns": {"name"}}}, "Name:q1"},
		{"PagedListQueuesWithParameters", []any{page}, "FilteredCount:3 ItemCount:1"},
		{"PagedListQueuesWithParametersIn", []any{v, page}, "FilteredCount:3 ItemCount:1"},
		{"GetQueue", []any{v, "q"}, "MessagesUnacknowledged:1"},
		{"GetQueueWithParameters", []any{v, "q", url.Values{"lengths_age": {"60"}, "lengths_incr": {"30"}}},
			`"samples":[{`},
		{"SyncQueue", []any{v, "q1"}, ""},
		{"CancelSyncQueue", []any{v, "q1"}, ""},
		{"PurgeQueue", []any{v, "q1"}, ""},

		{"DeclareBinding", []any{v, binding}, ""},
		{"ListBindings", nil, "Source:e1"},
		{"ListBindingsIn", []any{v}, "Source:e1"},
		{"ListQueueBindings", []any{v, "q1"}, "RoutingKey:a b/#~"},
		{"ListQueueBindingsBetween", []any{v, "e1", "q1"}, "Arguments:map[n:1]"},
		{"ListExchangeBindings", []any{v, "e1", rabbithole.BindingSource}, "Destination:q1"},
		{"ListExchangeBindingsWithSource", []any{v, "e1"}, "Destination:q1"},
		{"ListExchangeBindingsWithDestination", []any{v, "e1"}, "[]"},
		{"ListExchangeBindingsBetween", []any{v, "e1", "amq.topic"}, "[]"},

		{"PutPolicy", []any{v, "p1", rabbithole.Policy{
			Pattern: "^q", ApplyTo: "queues", Priority: 3,
			Definition: rabbithole.PolicyDefinition{"max-length": 50},
		}}, ""},
		{"ListPolicies", nil, "Name:p1"},
		{"ListPoliciesIn", []any{v}, "Name:p1"},
		{"GetPolicy", []any{v, "p1"}, "Definition:map[max-length:50]"},
		{"DeletePolicy", []any{v, "p1"}, ""},
		{"PutOperatorPolicy", []any{v, "o1", rabbithole.OperatorPolicy{
			Pattern: "^q", ApplyTo: "queues", Definition: rabbithole.PolicyDefinition{"max-length": 40},
		}}, ""},
		{"ListOperatorPolicies", nil, "Name:o1"},
		{"ListOperatorPoliciesIn", []any{v}, "Name:o1"},
		{"GetOperatorPolicy", []any{v, "o1"}, "Definition:map[max-length:40]"},
		{"DeleteOperatorPolicy", []any{v, "o1"}, ""},

		{"PutRuntimeParameter", []any{"federation-upstream", v, "r1", upstream}, ""},
		{"ListRuntimeParameters", nil, "Name:r1"},
		{"ListRuntimeParametersFor", []any{"federation-upstream"}, "Name:r1"},
		{"ListRuntimeParametersIn", []any{"federation-upstream", v}, "Name:r1"},
		{"GetRuntimeParameter", []any{"federation-upstream", v, "r1"}, "amqp://localhost"},
		{"DeleteRuntimeParameter", []any{"federation-upstream", v, "r1"}, ""},
		{"PutGlobalParameter", []any{"g1", map[string]any{"a": 1}}, ""},
		{"ListGlobalParameters", nil, "Name:g1"},
		{"GetGlobalParameter", []any{"g1"}, "Value:map[a:1]"},
		{"DeleteGlobalParameter", []any{"g1"}, ""},
		{"PutFederationUpstream", []any{v, "f1", upstream}, ""},
		{"ListFederationUpstreams", nil, "Name:f1"},
		{"ListFederationUpstreamsIn", []any{v}, "Name:f1"},
		{"GetFederationUpstream", []any{v, "f1"}, "Expires:1000"},
		{"ListFederationLinks", nil, ""},
		{"ListFederationLinksIn", []any{v}, ""},
		{"DeleteFederationUpstream", []any{v, "f1"}, ""},
		{"DeclareShovel", []any{v, "s1", shovel}, ""},
		{"ListShovels", nil, "Name:s1"},
		{"ListShovelsIn", []any{v}, "Name:s1"},
		{"GetShovel", []any{v, "s1"}, "SourceQueue:q"},
		{"ListShovelStatus", []any{v}, ""},
		{"DeleteShovel", []any{v, "s1"}, ""},
		{"PutRuntimeParameter", []any{"federation-upstream", v, "r2", upstream}, ""},
		{"DeleteAllRuntimeParameters", nil, ""},
		{"ListRuntimeParameters", nil, "[]"},

		{"ListVhostDefinitions", []any{v}, `"name":"q1"`},
		{"ListDefinitions", nil, `"name":"u1"`},
		{"UploadDefinitions", []any{&rabbithole.ExportedDefinitions{
			Vhosts: &[]rabbithole.VhostInfo{{Name: "v3"}},
		}}, ""},
		{"GetVhost", []any{"v3"}, "Name:v3"},

		{"DeleteQueue", []any{v, "q1"}, ""},
		{"DeleteExchange", []any{v, "e1"}, ""},
		{"DeleteUser", []any{"u1"}, ""},
		{"CloseConnection", []any{conn}, ""},
		{"DeleteVhost", []any{"v2"}, ""},
	}
	called := map[string]bool{"SetTimeout": true, "SetTransport": true, "DeleteBinding": true}
	for _, u := range uses {
		called[u.method] = true
		result, err := u.call(c)
		if err != nil {
			t.Errorf("%s(%v): %v", u.method, u.args, err)
		} else if text := printed(result); !strings.Contains(text, u.want) {
			t.Errorf("%s(%v) returned %s, want something with %q", u.method, u.args, text, u.want)
		}
		// a binding is deleted by the properties key in the list
		if u.method == "ListQueueBindingsBetween" && err == nil {
			b := result.([]rabbithole.BindingInfo)[0]
			if res, err := c.DeleteBinding(v, b); err != nil || res.StatusCode != 204 {
				t.Errorf("DeleteBinding(%v): %v, %v", b, res, err)
			}
			if _, err := c.DeclareBinding(v, binding); err != nil {
				t.Error(err)
			}
		}
	}
	for i, all := 0, reflect.TypeOf(c); i < all.NumMethod(); i++ {
		if m := all.Method(i).Name; !called[m] {
			t.Errorf("%s is not used", m)
		}
	}
}

// printed returns v as Go prints it, and as JSON, which includes values behind pointers.
func printed(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%+v\n%s", v, b)
}

// call calls the method by its name. An answer of 400 or more is an error.
func (u *use) call(c *rabbithole.Client) (any, error) {
	m := reflect.ValueOf(c).MethodByName(u.method)
	if !m.IsValid() {
		return nil, fmt.Errorf("there is no such method")
	}
	in := make([]reflect.Value, len(u.args))
	for i, a := range u.args {
		in[i] = reflect.ValueOf(a)
	}
	out := m.Call(in)
	if err, _ := out[len(out)-1].Interface().(error); err != nil || len(out) == 1 {
		return "[]", err
	}
	if res, ok := out[0].Interface().(*http.Response); ok && res.StatusCode >= 400 {
		return nil, fmt.Errorf("%s", res.Status)
	}
	if out[0].Kind() == reflect.Pointer {
		return out[0].Elem().Interface(), nil
	}
	return out[0].Interface(), nil
}
