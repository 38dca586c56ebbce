package kafka_test

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

func TestOnlyTheCoordinatorLists(t *testing.T) {
	long.SkipIfShort(t)
	t.Parallel()
	b := warrentest.Start(t, warrentest.Nodes(3))
	c := dial(t, b.Node(1))
	c.expect(outside("g").commit(c.create("t", 1), 0, ""), nil)
	wait.Until(t, "the coordinator alone lists the group", func() bool {
		found := call[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"})
		for i := range 3 {
			coordinates := strings.HasSuffix(b.Node(i).KafkaAddr(), fmt.Sprint(":", found.Port))
			if lists := dial(t, b.Node(i)).groups() == "g"; lists != coordinates {
				return false
			}
		}
		return true
	})
}

func TestNodesAreMissing(t *testing.T) {
	long.SkipIfShort(t)
	t.Parallel()
	b := warrentest.Start(t, warrentest.Nodes(3))
	n := b.Node(0)
	p := dial(t, n).create("t", 1, "min.insync.replicas=3")
	dial(t, n).store(p, "first") // a new topic refuses nothing

	b.Node(2).Stop()
	await(t, n, "queues/%2F/t-0", `"state":"minority"`)
	dial(t, n).expect(p.produce("refused"), kerr.NotEnoughReplicas)
	b.Node(2).Start()
	c := dial(t, n)
	wait.Until(t, "a batch is accepted", func() bool { return errorOf(c.ask(p.produce("second"))) == nil })
	equal(t, "the end", c.offsetAt(p, latest), 2)

	// A node without a majority sends its clients to other nodes.
	b.Node(1).Kill()
	b.Node(2).Kill()
	wait.Until(t, "the end of the connection", func() bool {
		c.send(p.metadata(false))
		_, err := c.nc.Read(make([]byte, 1<<10))
		return err == io.EOF
	})
	// franz-go takes an orderly close before the first response for a missing login, and gives its records up.
	for _, req := range []kmsg.Request{p.metadata(false), p.fetch(2), p.produce("x")} {
		c := dial(t, n)
		c.send(req)
		if _, err := c.nc.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("the first request %T ends with %v, want a reset", req, err)
		}
	}
}
