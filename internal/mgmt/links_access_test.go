package mgmt_test

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// withPolicymaker starts a node with the policymaker ann, who may use only the names that begin with ann.
func withPolicymaker(t *testing.T, change func(*config.Config)) *host {
	h := start(t, change)
	h.must(201, "PUT", "/api/users/ann", `{"password": "ann", "tags": "policymaker"}`)
	h.must(201, "PUT", "/api/permissions/%2F/ann", `{"configure": "^ann", "write": "^(ann|amq)", "read": "^ann"}`)
	return h
}

func shovelTo(from, queue, to string) string {
	return fmt.Sprintf(`{"value": {"src-uri": %q, "src-queue": %q, "dest-uri": %q, "reconnect-delay": 0.1}}`,
		from, queue, to)
}

// shows waits until the answer to a GET contains text.
func (h *host) shows(t *testing.T, path, text string) {
	t.Helper()
	wait.UntilNil(t, "the expected response", func() error {
		if got := h.do("GET", path, "").body; !strings.Contains(got, text) {
			return fmt.Errorf("%s lacks %q: %s", path, text, got)
		}
		return nil
	})
}

func TestParametersOfPolicymaker(t *testing.T) { bubble.Run(t, testParametersOfPolicymaker) }

func testParametersOfPolicymaker(t *testing.T) {
	h := withPolicymaker(t, nil)
	const shovel, upstream = "parameters/shovel/%2F/s", "parameters/federation-upstream/%2F/u"
	for _, tt := range []struct{ path, body, refusal string }{
		{shovel, shovelTo("amqp://", "ann", "http://guest:guest@localhost:15672/api"), "is local to the node"},
		{shovel, shovelTo("amqp://[::1]", "ann", "amqp://"), "is local to the node"},
		{shovel, shovelTo("amqp://guest@", "ann", "amqp://"), "without a password"},
		{upstream, `{"value": {"uri": ["amqp://far", "amqp://169.254.169.254"]}}`, "is local to the node"},
		{upstream, `{"value": {"uri": "amqps://far?certfile=/node.pem"}}`, "is not in warren.links.certificate_dir"},
		{upstream, `{"value": {"uri": "amqp://far", "trust-user-id": true}}`, "needs the tag"},
		{"parameters/federation-upstream-set/%2F/s", `{"value": [{"upstream": "u", "trust-user-id": true}]}`,
			"needs the tag"},
		{"parameters/vhost-limits/%2F/limits", `{"value": {"max-queues": -1}}`, "Not administrator"},
		{"global-parameters/cluster_name", `{"value": "mine"}`, "Not administrator"},
		{"global-parameters/migration-offsets", `{"value": {}}`, "Not administrator"},
	} {
		if a := h.as("ann", "PUT", "/api/"+tt.path, tt.body); !strings.Contains(a.body, tt.refusal) {
			t.Errorf("%s %s: %d %s", tt.path, tt.body, a.status, a.body)
		}
		if tt.refusal == "Not administrator" && h.as("ann", "DELETE", "/api/"+tt.path, "").status != 401 {
			t.Errorf("the policymaker may delete %s", tt.path)
		}
	}
	forged := `{"value": {"uri": "amqp://far", "defined-by": {"user": "guest"}}}`
	if a := h.as("ann", "PUT", "/api/"+upstream, forged); a.status != 400 {
		t.Errorf("a forged author: %d %s", a.status, a.body)
	}
}

// A policymaker's link has its author's permissions, also after its definition has been exported and imported.
func TestLinkActsAsItsAuthor(t *testing.T) { bubble.Run(t, testLinkActsAsItsAuthor) }

func testLinkActsAsItsAuthor(t *testing.T) {
	posted := make(chan string, 1)
	hook := bubble.NewServer(t, func(_ http.ResponseWriter, r *http.Request) { posted <- r.URL.Path })
	hook.Start()
	h := withPolicymaker(t, func(c *config.Config) {
		c.Links.Addresses = []netip.AddrPort{netip.MustParseAddrPort(hook.Listener.Addr().String())}
	})
	define := func(from, queue string) {
		t.Helper()
		if a := h.as("ann", "PUT", "/api/parameters/shovel/%2F/s", shovelTo(from, queue, hook.URL)); a.status >= 300 {
			t.Fatalf("%d %s", a.status, a.body)
		}
	}
	h.must(201, "PUT", "/api/queues/%2F/salaries", `{"durable": true}`)
	define("amqp://", "salaries")
	const refusal = "read access to queue 'salaries' in vhost '/' refused for user 'ann'"
	h.shows(t, "/api/shovels", refusal)

	restored := start(t, nil)
	restored.must(204, "POST", "/api/definitions", h.do("GET", "/api/definitions", "").body)
	restored.shows(t, "/api/shovels", refusal)

	define("amqp://guest:guest@", "salaries") // guest may log in from the node's machine only
	h.shows(t, "/api/shovels", "its login was refused")

	define("amqp://", "ann.q")
	h.shows(t, "/api/shovels", `"state":"running"`)
	if err := dial(t, h.amqp).Publish("", "ann.q", false, false, amqp.Publishing{}); err != nil {
		t.Fatal(err)
	}
	<-posted
	h.shows(t, "/api/shovels", `"forwarded":1`)
	h.must(204, "PUT", "/api/permissions/%2F/ann", `{"configure": "", "write": "", "read": ""}`)
	h.shows(t, "/api/shovels", "read access to queue 'ann.q'")
}

// An import does not check addresses, and the API does not resolve names. So these links are stopped at the dial.
func TestLocalAddressAtTheDial(t *testing.T) { bubble.Run(t, testLocalAddressAtTheDial) }

func testLocalAddressAtTheDial(t *testing.T) {
	h := withPolicymaker(t, nil)
	const byAnn = `"vhost": "/", "defined_by": {"user": "ann", "authn": "internal", "authz": "internal"}`
	h.must(204, "POST", "/api/definitions", fmt.Sprintf(`{
		"queues": [{"vhost": "/", "name": "ann.q"}], "exchanges": [{"vhost": "/", "name": "x", "type": "fanout"}],
		"policies": [{"vhost": "/", "name": "p", "pattern": "^x$", "definition": {"federation-upstream": "u"}}],
		"parameters": [
			{%[1]s, "component": "federation-upstream", "name": "u", "value": {"uri": %[2]q}},
			{%[1]s, "component": "shovel", "name": "s",
				"value": {"src-uri": "amqp://", "src-queue": "ann.q", "dest-uri": %[3]q}}]}`,
		byAnn, h.amqp, strings.Replace(h.url, "127.0.0.1", "guest:guest@localhost", 1)+"/api/warren/drain"))
	if err := dial(t, h.amqp).Publish("", "ann.q", false, false, amqp.Publishing{Body: []byte("{}")}); err != nil {
		t.Fatal(err)
	}
	h.shows(t, "/api/shovels", "is local to the node")
	h.shows(t, "/api/federation-links", "is local to the node")
}

func TestPasswordsOfLinks(t *testing.T) { bubble.Run(t, testPasswordsOfLinks) }

func testPasswordsOfLinks(t *testing.T) {
	h := withPolicymaker(t, nil)
	ch := dial(t, h.amqp)
	h.must(201, "PUT", "/api/queues/%2F/events", `{"durable": true}`)
	h.must(201, "POST", "/api/bindings/%2F/e/amq.rabbitmq.event/q/events", `{"routing_key": "parameter.set"}`)
	events, err := ch.Consume("events", "", true, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	const path, secret = "/api/parameters/shovel/%2F/s", "s3cret"
	h.must(201, "PUT", path, shovelTo("amqp://far:s3cret@", "q", "https://hook.invalid/s3cret"))
	masked := h.as("ann", "GET", path, "").body
	for where, text := range map[string]string{
		"the parameter": masked,
		"the list":      h.as("ann", "GET", "/api/parameters", "").body,
		"the shovel":    h.as("ann", "GET", "/api/shovels/vhost/%2F/s", "").body,
		"the event":     fmt.Sprint((<-events).Headers),
		"the preview": h.do("POST", "/api/definitions/%2F?dry_run=diff", `{"parameters": [{"component": "shovel",
			"name": "s", "value": {"src-uri": "amqp://", "src-queue": "q", "dest-uri": "amqp://"}}]}`).body,
	} {
		if strings.Contains(text, secret) || !strings.Contains(text, "********") {
			t.Errorf("%s: %s", where, text)
		}
	}
	for _, tt := range []struct {
		old, new string
		status   int
	}{
		{"hook.invalid", "thief.invalid", 400},
		{`"q"`, `"another"`, 400},
		{`"src-queue"`, `"dest-publish-properties": {"user_id": "root"}, "src-queue"`, 400},
		{`"src-queue"`, `"src-queue-args": {"x-max-length": 0}, "src-queue"`, 400},
		{"0.1", "7", 204},
	} {
		if a := h.as("ann", "PUT", path, strings.Replace(masked, tt.old, tt.new, 1)); a.status != tt.status {
			t.Errorf("with %s: %d %s", tt.new, a.status, a.body)
		}
	}
	if got := h.do("GET", path, "").body; strings.Count(got, secret) != 2 || !strings.Contains(got, `"user":"ann"`) {
		t.Errorf("after the change the administrator sees %s", got)
	}
}

// A set cannot use the login of an upstream for another queue, whichever of both is defined first.
func TestSetOfPolicymaker(t *testing.T) { bubble.Run(t, testSetOfPolicymaker) }

func testSetOfPolicymaker(t *testing.T) {
	h := withPolicymaker(t, nil)
	const upstreams, set = "/api/parameters/federation-upstream/%2F/", "/api/parameters/federation-upstream-set/%2F/s"
	const refusal = "only an administrator's set may change"
	h.must(201, "PUT", upstreams+"root", `{"value": {"uri": "amqp://"}}`)
	h.must(201, "PUT", upstreams+"masked", `{"value": {"uri": "amqp://u:p@far.invalid", "queue": "public"}}`)
	h.as("ann", "PUT", upstreams+"masked", h.as("ann", "GET", upstreams+"masked", "").body) // ann becomes the author
	h.as("ann", "PUT", upstreams+"own", `{"value": {"uri": "amqp://"}}`)
	for _, tt := range []struct{ member, refusal string }{
		{`"upstream": "root", "queue": "payroll"`, refusal},
		{`"upstream": "root", "exchange": "payroll"`, refusal},
		{`"upstream": "masked", "queue": "payroll"`, refusal},
		{`"upstream": "masked", "uri": "amqp://"`, "Unrecognised"},
		{`"upstream": "masked", "defined-by": {}`, "Unrecognised"},
		{`"upstream": "masked", "queue": "public", "max-hops": 2`, ""},
		{`"upstream": "own", "queue": "payroll"`, ""},
		{`"upstream": "later", "queue": "payroll"`, ""},
	} {
		a := h.as("ann", "PUT", set, `{"value": [{`+tt.member+`}]}`)
		if !strings.Contains(a.body, tt.refusal) || (a.status < 300) != (tt.refusal == "") {
			t.Errorf("%s: %d %s", tt.member, a.status, a.body)
		}
	}
	h.must(201, "PUT", upstreams+"later", `{"value": {"uri": "amqp://"}}`)
	h.must(201, "PUT", "/api/queues/%2F/ann.q", `{"durable": true}`)
	h.must(201, "PUT", "/api/policies/%2F/p", `{"pattern": "^ann", "definition": {"federation-upstream-set": "s"}}`)
	h.shows(t, "/api/federation-links", refusal)

	restored := start(t, nil)
	restored.must(204, "POST", "/api/definitions", h.do("GET", "/api/definitions", "").body)
	restored.shows(t, "/api/federation-links", refusal)
}

// An unescaped "/" makes host, port and vhost out of a password.
func TestPasswordWithSlash(t *testing.T) { bubble.Run(t, testPasswordWithSlash) }

func testPasswordWithSlash(t *testing.T) {
	h := start(t, nil)
	h.must(201, "PUT", "/api/parameters/shovel/%2F/s", shovelTo("amqp://", "q", "amqp://u:p@127.0.0.1:1/s3cret@far"))
	h.shows(t, "/api/shovels", "the reason may show a password")
	for _, path := range []string{"/api/shovels", "/api/topology/%2F"} {
		if got := h.do("GET", path, "").body; strings.Contains(got, "s3cret") {
			t.Errorf("%s: %s", path, got)
		}
	}
}
