package mgmt_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
)

// TestAnsweredIsKept checks that an answered change survives a crash right after the response: it copies the files at
// that moment, and starts a node with them.
func TestAnsweredIsKept(t *testing.T) { bubble.Run(t, testAnsweredIsKept) }

func testAnsweredIsKept(t *testing.T) {
	long.SkipIfShort(t)
	h := start(t, nil)
	for i := range 5 {
		name := fmt.Sprint("q", i)
		h.must(201, "PUT", "/api/queues/%2F/"+name, `{"durable":true}`)
		h.must(201, "POST", "/api/bindings/%2F/e/amq.direct/q/"+name, `{"routing_key":"k"}`)
		if i > 0 {
			h.must(204, "DELETE", fmt.Sprint("/api/queues/%2F/q", i-1), "")
		}
		dir := t.TempDir()
		for _, part := range []string{"definitions", "messages"} {
			from := os.DirFS(filepath.Join(h.node.Settings().DataDir, part))
			if err := os.CopyFS(filepath.Join(dir, part), from); err != nil {
				t.Fatal(err)
			}
		}
		again := start(t, func(c *config.Config) { c.DataDir = dir })
		again.must(200, "GET", "/api/bindings/%2F/e/amq.direct/q/"+name+"/k", "")
		if a := again.must(200, "GET", "/api/queues?columns=name", ""); a.body != `[{"name":"`+name+`"}]` {
			t.Errorf("after a crash there is %s, want only %s", a.body, name)
		}
	}
}
