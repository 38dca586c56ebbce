package mgmt_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// TestLargeImportInCluster imports more than a cluster agrees on at once. All definitions must be in force on each node
// when the import is answered.
func TestLargeImportInCluster(t *testing.T) { bubble.Run(t, testLargeImportInCluster) }

func testLargeImportInCluster(t *testing.T) {
	const queues, bindings = 2100, 17_000
	doc := &definitions.Document{}
	for i := range queues {
		doc.Queues = append(doc.Queues, definitions.Queue{Name: fmt.Sprint("q", i), VHost: "/", Durable: true})
	}
	for i := range bindings {
		doc.Bindings = append(doc.Bindings, definitions.Binding{Source: "amq.topic", VHost: "/",
			Destination:     fmt.Sprint("q", i%queues),
			DestinationType: "queue", RoutingKey: fmt.Sprintf("*.%d", i)})
	}
	file, err := json.Marshal(doc)
	if err != nil {
		t.Fatal(err)
	}
	hosts := three(t)
	// a very busy machine may look like a cluster without a majority: then the rest is imported in the next attempt
	wait.UntilNil(t, "the expected response", func() error {
		a := hosts[0].do("POST", "/api/definitions", string(file))
		if a.status != http.StatusNoContent && a.status != http.StatusServiceUnavailable {
			t.Fatalf("the import: %d %s", a.status, a.body)
		}
		if a.status != http.StatusNoContent {
			return errors.New(a.body)
		}
		return nil
	})
	for i, h := range hosts {
		last := bindings - 1 - i
		a := h.must(http.StatusOK, "POST", "/api/exchanges/%2F/amq.topic/publish",
			fmt.Sprintf(`{"properties": {}, "routing_key": "key.%d", "payload": "", "payload_encoding": "string"}`,
				last))
		if !strings.Contains(a.body, `"routed":true`) {
			t.Errorf("node %d does not route by the last bindings: %s", i, a.body)
		}
	}
}

// TestImportWithFaults checks that an import with skipped entries succeeds with status 204 for clients of RabbitMQ, and
// that the reasons are available on request.
func TestImportWithFaults(t *testing.T) { bubble.Run(t, testImportWithFaults) }

func testImportWithFaults(t *testing.T) {
	const file = `{"queues": [{"name": "lost", "vhost": "nowhere", "durable": true},
		{"name": "q", "vhost": "/", "durable": true}, 5]}`
	const reasons = `{"refused":2,"reasons":["queues[2]: a number stands where an object belongs",` +
		`"queue 'lost' in vhost 'nowhere': vhost 'nowhere' does not exist"]}`
	h := start(t, nil)
	for _, tt := range []struct {
		path     string
		status   int
		count    string // number of skipped entries, in the header
		body     string
		imported bool
	}{
		{"/api/definitions?strict=true", 400, "",
			`{"error":"bad_request","reason":"queues[2]: a number stands where an object belongs"}`, false},
		{"/api/definitions?dry_run=true", 204, "2", "", false},
		{"/api/definitions?dry_run=true&strict=true", 400, "",
			`{"error":"bad_request","reason":"queues[2]: a number stands where an object belongs"}`, false},
		{"/api/definitions", 204, "2", "", true},
		{"/api/definitions?report=true", 200, "", reasons, true},
		{"/api/definitions/%2F", 204, "1", "", true}, // the vhost in the file is ignored
	} {
		a := h.do("POST", tt.path, file)
		if a.status != tt.status || a.header.Get("Warren-Left-Out") != tt.count || a.body != tt.body {
			t.Errorf("%s: %d, %q left out, %s", tt.path, a.status, a.header.Get("Warren-Left-Out"), a.body)
		}
		if there := h.do("DELETE", "/api/queues/%2F/q", "").status == http.StatusNoContent; there != tt.imported {
			t.Errorf("%s: that the rest is taken is %t", tt.path, there)
		}
	}
}
