package mqtt_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/mqctl/backup"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

// The rules of the store are tested in queue/system. These tests have sockets, kills, backups and the management API.

// apiOf returns a client of the management API, for a user whose password is its name.
func apiOf(t *testing.T, n *warrentest.Node, user string) *client.Client {
	address := strings.ReplaceAll(n.ManagementURL(), "guest", user)
	c, err := client.New(client.Options{URL: address, Dial: bubble.Dialer(t)})
	must(t, err)
	t.Cleanup(c.Close)
	return c
}

// lists requires the retained messages that a user can list, as "TOPIC=BODY". It reads them in pages of two.
func lists(t *testing.T, n *warrentest.Node, user string, want ...string) {
	t.Helper()
	var got []string
	for c, next, more := apiOf(t, n, user), "", true; more; more = next != "" {
		var page struct {
			Messages []struct{ Topic, Payload string }
			Next     string
		}
		must(t, c.Get(t.Context(), "/retained-messages/%2F?count=2&next="+url.QueryEscape(next), &page))
		for _, m := range page.Messages {
			got = append(got, m.Topic+"="+m.Payload)
		}
		next = page.Next
	}
	equal(t, "the retained messages of "+user, got, want)
}

// awaitFigure waits for a value in the statistics of the store.
func awaitFigure(t *testing.T, n *warrentest.Node, name string, want float64) {
	t.Helper()
	wait.UntilNil(t, "the store's statistics", func() error {
		_, vhost := api(t, n, "GET", "vhosts/%2F", "")
		if figures, _ := vhost["mqtt"].(map[string]any); figures[name] != want {
			return fmt.Errorf("%v; want %s %v", figures, name, want)
		}
		return nil
	})
}

// retain stores retained messages, each written as "TOPIC=BODY".
func (d *device) retain(messages ...string) {
	d.t.Helper()
	for _, m := range messages {
		topic, body, _ := strings.Cut(m, "=")
		equal(d.t, "a refusal of "+m, d.publish(retained(topic, body, 1)).Failed(), false)
	}
}

// withStatus returns the options of a client whose will is retained as "status/ID=off".
func withStatus(id string) options {
	return options{ClientID: id, Will: new(retained("status/"+id, "off", 1))}
}

func threeNodes(t *testing.T) *warrentest.Broker {
	long.SkipIfShort(t)
	return warrentest.Start(bubble.Host{TB: t}, warrentest.Nodes(3))
}

// Each node is killed in turn, so the store's leader is among the dead.
func TestStoreSurvivesEachNode(t *testing.T) { bubble.Run(t, testStoreSurvivesEachNode) }

func testStoreSurvivesEachNode(t *testing.T) {
	b := threeNodes(t)
	for i := range 3 {
		dying, other, third, id := b.Node(i), b.Node((i+1)%3), b.Node((i+2)%3), fmt.Sprint(i)
		watcher := connect(t, other, options{})
		watcher.subscribe(1|mqttclient.RetainedNever, "status/#")
		survivor := connect(t, third, withStatus("survivor"))
		connect(t, dying, withStatus("polite")).leave()
		connect(t, dying, withStatus(id)).retain("status/"+id+"=on", "value/"+id+"=v", "gone=v", "gone=")
		watcher.gets("status/" + id + "=on 1")

		dying.Kill()
		watcher.gets("status/" + id + "=off 1")
		survivor.subscribe(1, "+/"+id)
		survivor.gets("status/"+id+"=off 1 retain", "value/"+id+"=v 1 retain")
		awaitFigure(t, other, "wills", 1)
		survivor.leave()
		watcher.leave()
		dying.Start()
		wait.Until(t, "the mirrors are synchronised", func() bool {
			status, _ := api(t, other, "GET", "health/checks/node-is-quorum-critical", "")
			return status == http.StatusOK
		})
	}
	lists(t, b.Node(0), "guest", "status/0=off", "status/1=off", "status/2=off", "value/0=v", "value/1=v", "value/2=v")
}

// A client that returns on another node finds its earlier will cancelled, or published before its own message.
func TestWillsWhenClientsMove(t *testing.T) { bubble.Run(t, testWillsWhenClientsMove) }

func testWillsWhenClientsMove(t *testing.T) {
	b := threeNodes(t)
	watcher := connect(t, b.Node(2), options{})
	watcher.subscribe(1, "status/#")
	delayed := withStatus("delayed")
	delayed.Resume, delayed.Expiry = true, 3600
	delayed.Will.Properties = mqttclient.AppendNumber(nil, mqttclient.WillDelay, 3600)
	var last *device
	for i := range 4 {
		n := b.Node(i % 3)
		connect(t, n, withStatus("a")).retain("status/a=on")
		if i > 0 {
			watcher.gets("status/a=off 1")
		}
		last = connect(t, n, delayed)
		last.retain("status/delayed=on")
		polite := connect(t, n, withStatus("polite"))
		polite.retain("status/polite=on")
		polite.leave()
		watcher.gets("status/a=on 1", "status/delayed=on 1", "status/polite=on 1")
	}
	awaitFigure(t, b.Node(0), "wills", 2)
	lists(t, b.Node(1), "guest", "status/a=on", "status/delayed=on", "status/polite=on")

	last.Close()
	api(t, b.Node(1), "DELETE", queuePath("delayedqos1"), "")
	watcher.gets("status/delayed=off 1")
}

func TestStoreSurvivesAKill(t *testing.T) { bubble.Run(t, testStoreSurvivesAKill) }

func testStoreSurvivesAKill(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	connect(t, n, persistent("watcher")).subscribe(1, "status/#")
	connect(t, n, persistent("member")).subscribe(1, "$share/g/jobs")
	connect(t, n, withStatus("polite")).leave()
	connect(t, n, withStatus("a")).retain("kept=v", "gone=v", "gone=")
	n.Kill()
	n.Start()
	connect(t, n, persistent("watcher")).gets("status/a=off 1")
	lists(t, n, "guest", "kept=v", "status/a=off")

	awaitFigure(t, n, "session_entries", 1)
	api(t, n, "DELETE", queuePath("memberqos1"), "")
	awaitFigure(t, n, "session_entries", 0)
}

// A restore gives the queues new numbers, and a session keeps its shared subscription all the same. A store that exists
// already gets what it lacks.
func TestStoreIsBackedUp(t *testing.T) { bubble.Run(t, testStoreIsBackedUp) }

func testStoreIsBackedUp(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	member := connect(t, n, persistent("member"))
	member.subscribe(1, "$share/g/jobs")
	member.retain("a=old", "b=v", "a=v")
	repository, err := backup.Open(t.TempDir(), nil)
	must(t, err)
	manifest, err := repository.Create(t.Context(), apiOf(t, n, "guest"), backup.CreateOptions{Wait: wait.Limit})
	must(t, err)

	n = warrentest.Start(bubble.Host{TB: t}).Node(0)
	_, err = repository.Restore(t.Context(), apiOf(t, n, "guest"), manifest, backup.RestoreOptions{})
	must(t, err)
	lists(t, n, "guest", "a=v", "b=v")
	awaitFigure(t, n, "session_entries", 1)
	member = connect(t, n, persistent("member"))
	member.publish(message("jobs", "work", 1))
	member.gets("jobs=work 1")

	n = warrentest.Start(bubble.Host{TB: t}).Node(0)
	connect(t, n, options{}).retain("c=v")
	_, err = repository.Restore(t.Context(), apiOf(t, n, "guest"), manifest, backup.RestoreOptions{})
	must(t, err)
	lists(t, n, "guest", "a=v", "b=v", "c=v")
	awaitFigure(t, n, "session_entries", 1)
}

func TestRetainedMessagesAreLimited(t *testing.T) { bubble.Run(t, testRetainedMessagesAreLimited) }

func testRetainedMessagesAreLimited(t *testing.T) {
	limits := warrentest.Settings("mqtt.max_retained_messages = 2\nmqtt.max_retained_bytes = 1000")
	n := warrentest.Start(bubble.Host{TB: t}, limits).Node(0)
	d := connect(t, n, options{})
	d.retain("a=v", "b=old", "b=v")
	equal(t, "a third topic", d.publish(retained("c", "v", 1)), mqttclient.QuotaExceeded)
	equal(t, "a large body", d.publish(retained("a", strings.Repeat("v", 1000), 1)), mqttclient.QuotaExceeded)
	awaitFigure(t, n, "writes_refused", 2)

	api(t, n, "PUT", "vhost-limits/%2F/max-bytes", `{"value": 1}`)
	wait.Until(t, "the vhost is full", func() bool {
		return d.publish(retained("a", "v", 1)) == mqttclient.QuotaExceeded
	})
	connect(t, n, withStatus("consumer")).retain("b=")
	lists(t, n, "guest", "a=v")
}

// A message that a limit keeps from being retained is not acknowledged. With QoS 2 it has no effect at all, and in
// MQTT 3 nothing overtakes it.
func TestRefusedRetentionIsNoSuccess(t *testing.T) { bubble.Run(t, testRefusedRetentionIsNoSuccess) }

func testRefusedRetentionIsNoSuccess(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}, warrentest.Settings("mqtt.max_retained_bytes = 1000")).Node(0)
	large := strings.Repeat("v", 600)
	d, watcher := connect(t, n, persistent("d")), connect(t, n, options{})
	d.retain("a=" + large)
	watcher.subscribe(1, "c/#")
	equal(t, "a persistent session", d.publish(retained("c", large, 2)), mqttclient.QuotaExceeded)
	equal(t, "a clean session", connect(t, n, options{}).publish(retained("c", large, 2)), mqttclient.QuotaExceeded)
	awaitFigure(t, n, "writes_refused", 2)

	send := func(messages ...mqttclient.Publish) *device {
		old := connect(t, n, options{ClientID: "old", Resume: true, Version: mqttclient.V311})
		var all []byte
		for i, m := range messages {
			m.ID = uint16(i + 1)
			all = append(m.AppendHead(all, mqttclient.V311, len(m.Payload)), m.Payload...)
		}
		old.Write(all)
		return old
	}
	send(retained("b", large, 1)).closed()
	send(retained("c", large, 2), retained("c", "new", 2)).closed()
	d.retain("a=")
	old := send(retained("c", large, 2), retained("c", "new", 2))
	old.expect(mqttclient.TypePubrec)
	old.expect(mqttclient.TypePubrec)
	lists(t, n, "guest", "c=new")
	d.publish(message("c/end", "", 2))
	watcher.gets("c="+large+" 1", "c=new 1", "c/end= 1")
}

// Many clients may pass the check of the limits together. Only the one that gets the last room is acknowledged.
func TestRaceForTheLastRoom(t *testing.T) { bubble.Run(t, testRaceForTheLastRoom) }

func testRaceForTheLastRoom(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}, warrentest.Settings("mqtt.max_retained_messages = 1")).Node(0)
	cleaner := connect(t, n, options{})
	for round := range 20 {
		var all []*device
		for i := range 16 {
			all = append(all, connect(t, n, persistent(fmt.Sprint("d", round, "-", i))))
		}
		for i, d := range all {
			m := retained(fmt.Sprint("t", i), "v", 2)
			m.ID = 1
			must(t, d.Publish(m))
		}
		var acknowledged []string
		for i, d := range all {
			if r, err := d.Next(); err == nil && r.Type == mqttclient.TypePubrec && !r.Code().Failed() {
				acknowledged = append(acknowledged, fmt.Sprint("t", i, "=v"))
			}
			d.Close()
		}
		lists(t, n, "guest", acknowledged...)
		if t.Failed() {
			return
		}
		cleaner.retain(strings.TrimSuffix(acknowledged[0], "v"))
	}
}

func TestStoreObeysPermissions(t *testing.T) { bubble.Run(t, testStoreObeysPermissions) }

func testStoreObeysPermissions(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	permit(t, n, "u", `^own\.1$|^status\.{client_id}$`, `^own\.`)
	api(t, n, "PUT", "users/u", `{"password": "u", "tags": "management"}`)
	connect(t, n, options{}).retain("own/1=v", "own/2=v", "secret=v")
	lists(t, n, "u", "own/1=v", "own/2=v")
	var answer struct{ Cleared, Forbidden int }
	all := client.Request{Method: http.MethodDelete, Path: "/retained-messages/%2F?filter=%23", Out: &answer}
	must(t, apiOf(t, n, "u").Do(t.Context(), all))
	equal(t, "cleared, and forbidden without the secret", []int{answer.Cleared, answer.Forbidden}, []int{1, 1})

	// The permission for a will is checked again when the will is due, with the client id.
	for _, id := range []string{"allowed", "revoked"} {
		o := withStatus(id)
		o.User = "u"
		d := connect(t, n, o)
		awaitFigure(t, n, "wills", 1)
		if id == "revoked" {
			permitTopics(t, n, "u", "^$", ".*")
		}
		d.Close()
		awaitFigure(t, n, "wills", 0)
	}
	lists(t, n, "u", "own/2=v", "secret=v", "status/allowed=off")
	api(t, n, "PUT", "permissions/%2F/u", `{"configure": ".*", "write": ".*", "read": "^amq.gen"}`)
	lists(t, n, "u")
}

func TestStoreEndsWithItsVHost(t *testing.T) { bubble.Run(t, testStoreEndsWithItsVHost) }

func testStoreEndsWithItsVHost(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	connect(t, n, withStatus("a")).retain("a=v")
	api(t, n, "DELETE", "vhosts/%2F", "")
	api(t, n, "PUT", "vhosts/%2F", "{}")
	api(t, n, "PUT", "permissions/%2F/guest", `{"configure": ".*", "write": ".*", "read": ".*"}`)
	connect(t, n, options{}).retain("b=v")
	n.Kill()
	n.Start()
	lists(t, n, "guest", "b=v")
}
