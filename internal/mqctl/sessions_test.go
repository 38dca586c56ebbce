package mqctl

import (
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/sessionclient"
)

func TestSessionVerbs(t *testing.T) {
	needs.Protocols(t, needs.AMQP10)
	n := startNode(t)
	sessionclient.Fill(t, n.Addrs()[0].String())
	url := "--url=http://guest:guest@" + n.ManagementAddr().String()
	for command, want := range map[string]string{
		"list_connections protocol container_id":                     "{1,0}\tbilling\n",
		"list_consumers consumer_tag credit":                         "receiver\t0\n",
		"list_sessions channel_number incoming_links outgoing_links": "0\t2\t1\n",
		"list_links handle direction address credit unsettled": "0\tincoming\t/queue/q\t2043\t0\n" +
			"1\tincoming\t\t2048\t0\n2\toutgoing\t/queues/q\t0\t3\n",
	} {
		out, errs, _ := mqctl(t, "mqctl", nil, "", append([]string{url, "-s"}, strings.Fields(command)...)...)
		if out != want {
			t.Errorf("%s: %q %s, want %q", command, out, errs, want)
		}
	}
}
