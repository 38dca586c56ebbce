package mqtt_test

import (
	"fmt"
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

func TestDisconnectChangesTheExpiryOfAllParts(t *testing.T) {
	bubble.Run(t, testDisconnectChangesTheExpiryOfAllParts)
}

func testDisconnectChangesTheExpiryOfAllParts(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	watcher := connect(t, n, options{})
	watcher.subscribe(1, "will")
	leave := func(id string, from, to uint32) {
		o := options{ClientID: id, Resume: true, Expiry: from, Will: new(message("will", id, 1))}
		o.Will.Properties = number(mqttclient.WillDelay, 3600)
		d := connect(t, n, o)
		d.subscribe(1, "$share/"+id+"/jobs")
		must(t, d.Disconnect(mqttclient.DisconnectWithWill, number(mqttclient.SessionExpiry, to)))
	}
	leave("longer", 1, 3600)
	wait.Until(t, "the group has the new interval", func() bool {
		_, q := api(t, n, "GET", queuePath("$share/longer/jobs"), "")
		return fmt.Sprint(q["arguments"]) == "map[x-expires:3.6e+06]"
	})
	leave("shorter", 3600, 2)
	watcher.gets("will=shorter 1")
	wait.Until(t, "the group ends with its last session", func() bool { return !hasQueue(t, n, "$share/shorter/jobs") })
	watcher.publish(message("jobs", "kept", 1))
	reconnect(t, n, "longer").gets("jobs=kept 1")
}

// Home Assistant subscribes to the topics of each entity, and ignores the codes of a SUBACK.
func TestManyFiltersByDefault(t *testing.T) { bubble.Run(t, testManyFiltersByDefault) }

func testManyFiltersByDefault(t *testing.T) {
	d := connect(t, warrentest.Start(bubble.Host{TB: t}).Node(0), options{})
	filters := make([]string, 1500)
	for i := range filters {
		filters[i] = fmt.Sprintf("home/entity%d/state", i)
	}
	equal(t, "the code of the last filter", d.subscribe(0, filters...)[len(filters)-1], mqttclient.Success)
}
