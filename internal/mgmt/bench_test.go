package mgmt_test

import (
	"fmt"
	"strings"
	"testing"
)

// BenchmarkQueues measures pages and complete lists of 10,000 queues.
func BenchmarkQueues(b *testing.B) {
	h := start(b, nil)
	var defs strings.Builder
	defs.WriteString(`{"queues":[`)
	for i := range 10_000 {
		if i > 0 {
			defs.WriteString(",")
		}
		fmt.Fprintf(&defs,
			`{"name":"queue-%05d","vhost":"/","durable":true,"auto_delete":false,"arguments":{"x-max-length":100}}`,
			i*7919%10_000)
	}
	defs.WriteString("]}")
	h.must(204, "POST", "/api/definitions", defs.String())
	for _, query := range []string{"page=1", "page=1&sort=messages&sort_reverse=true", "columns=name,messages", ""} {
		b.Run(query, func(b *testing.B) {
			for b.Loop() {
				h.must(200, "GET", "/api/queues?"+query, "")
			}
		})
	}
}
