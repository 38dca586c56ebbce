package backup_test

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/mgmt/client"
	. "github.com/warrenmq/warren/internal/mqctl/backup"
	"github.com/warrenmq/warren/internal/test/bubble"
)

// fillAllKinds gives a broker each kind of log, in the states that checkAllKinds expects.
func fillAllKinds(s *site) {
	t := s.t
	s.queues(`priorities "x-max-priority": 3`, `quorum "x-queue-type": "quorum"`, `parts "x-partitions": 3`, "large",
		`events "x-queue-type": "stream"`, `billing "x-subscribe": "events", "x-stream-offset": "first"`, "sales",
		"shipping", "empty", `quiet "x-queue-type": "stream"`, `waiting "x-subscribe": "quiet"`)
	s.define(`"exchanges": [{"vhost": "/", "name": "later", "type": "x-delayed-message",
		"arguments": {"x-delayed-type": "fanout"}}]`)
	urgent := numbered(0, 4, 0)
	urgent[2].Priority = 2
	s.publish("", "priorities", urgent...)
	s.publish("", "parts", numbered(0, 9, 0)...)
	s.publish("", "large", amqp.Publishing{Body: bytes.Repeat([]byte("7 "), 5<<20)})

	s.publish("", "quorum", numbered(0, 3, 0)...)
	ch := s.channel()
	for i := range 3 { // the last delivery stays unacknowledged
		d, _, err := ch.Get("quorum", false)
		must(t, err)
		if i < 2 {
			must(t, d.Reject(true))
		}
	}

	for i := range 6 { // a chunk for each
		s.publish("", "events", numbered(i, i+1, 0)...)
	}
	s.awaitReady("billing", 6)
	s.take("billing", 2)

	s.publish("", "sales", sale(1))
	s.take("sales", 1)
	s.publish("", "shipping", amqp.Publishing{Body: []byte("5"),
		Headers: amqp.Table{"x-transaction": "prepare", "x-transaction-id": "t"}})
	s.publish("later", "", amqp.Publishing{Headers: amqp.Table{"x-delay": 3_600_000}})
}

func sale(n int) amqp.Publishing {
	headers := amqp.Table{"x-producer-id": "p", "x-producer-sequence": n}
	return amqp.Publishing{Body: fmt.Append(nil, n), Headers: headers}
}

// checkLasting checks the part of fillAllKinds that does not change with time.
func checkLasting(s *site) {
	t := s.t
	s.expect("priorities", []int{2, 0, 1, 3})
	s.expect("empty", nil)
	s.publish("", "quiet", numbered(0, 1, 0)...)
	s.awaitReady("waiting", 1)
	if got := s.expect("large", []int{7}); len(got[0].Body) != 10<<20 {
		t.Errorf("the large message has %d bytes", len(got[0].Body))
	}
	if got := s.take("parts", 10); len(got) != 9 {
		t.Errorf("the partitions have %d messages", len(got))
	}
	first := s.expect("quorum", span(0, 3))[0]
	if count, _ := first.Headers["x-delivery-count"].(int64); count < 2 || !first.Redelivered {
		t.Errorf("redelivered is %v, with the headers %v", first.Redelivered, first.Headers)
	}
	s.publish("", "events", numbered(6, 7, 0)...)
	s.awaitReady("billing", 5)
	for _, d := range s.expect("billing", span(2, 7)) {
		if d.Headers["x-stream-offset"] != int64(numberOf(d.Body)) {
			t.Errorf("message %s has the headers %v", d.Body, d.Headers)
		}
	}
}

func checkAllKinds(s *site) {
	checkLasting(s)
	s.publish("", "sales", sale(1), sale(2))
	s.expect("sales", []int{2})
	s.expect("shipping", nil)
	s.publish("", "amq.transactions", amqp.Publishing{
		Headers: amqp.Table{"x-transaction": "commit", "x-transaction-id": "t"}})
	s.awaitReady("shipping", 1)
	m, err := newRepo(s.t).Create(s.t.Context(), s.api, CreateOptions{Scope: Scope{Queue: "later"}, Wait: patient.Wait})
	must(s.t, err)
	if m.Summary().Messages != 1 {
		s.t.Errorf("there are %d delayed messages", m.Summary().Messages)
	}
}

func TestAllKinds(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ from, to int }{{1, 3}, {3, 1}} {
		bubble.Subtest(t, fmt.Sprintf("from %d nodes to %d", c.from, c.to), func(t *testing.T) {
			s, r := start(t, c.from), newRepo(t)
			s.define(`"policies": [{"vhost": "/", "name": "ha", "pattern": "",
				"definition": {"ha-mode": "all", "ha-sync-mode": "manual"}}]`)
			fillAllKinds(s)
			m := s.backUp(r)
			s.Kill()
			for _, fault := range []bool{false, true} {
				other := start(t, c.to)
				done := other.restore(r, m, RestoreOptions{})
				i := slices.IndexFunc(done.Logs, func(l *RestoredLog) bool { return l.Name == "events" })
				if done.Queues != 11 || done.Logs[i].NextOffset != 6 {
					t.Errorf("%d queues, and the stream ends at %d", done.Queues, done.Logs[i].NextOffset)
				}
				if fault && c.to > 1 {
					other.Node(1).Kill()
				} else if fault {
					other.Kill()
					other.Restart()
				}
				checkAllKinds(other)
				other.Kill()
			}
		})
	}
}

var record = flag.Bool("record", false, "write a backup of the present format to testdata")

// TestEarlierFormats restores a backup of each format. These files must never change.
func TestEarlierFormats(t *testing.T) { bubble.Run(t, testEarlierFormats) }

func testEarlierFormats(t *testing.T) {
	for format := 1; format <= Format; format++ {
		folder := fmt.Sprint("testdata/format-", format)
		r, err := Open(folder, nil)
		must(t, err)
		if _, err := os.Stat(folder); *record && format == Format && err != nil {
			s := start(t, 1)
			must(t, s.api.Put(t.Context(), "/cluster-name", map[string]any{"name": "test"}))
			fillAllKinds(s)
			s.backUp(r)
		}
		mustBeIntact(t, r, 1)
		ids, _ := r.IDs(t.Context())
		m, err := r.Load(t.Context(), ids[0])
		must(t, err)
		s := start(t, 1)
		s.restore(r, m, RestoreOptions{})
		checkLasting(s)
	}
}

// TestDueMessagesFindTheirQueues restores messages that have expired, or become due, since the backup.
func TestDueMessagesFindTheirQueues(t *testing.T) { bubble.Run(t, testDueMessagesFindTheirQueues) }

func testDueMessagesFindTheirQueues(t *testing.T) {
	s, r := start(t, 1), newRepo(t)
	s.queues(`a "x-dead-letter-exchange": "amq.fanout"`, "z")
	s.define(`"bindings": [{"vhost": "/", "source": "amq.fanout", "destination": "z", "destination_type": "queue",
		"routing_key": ""}]`)
	s.publish("", "a", amqp.Publishing{Body: []byte("1"), Expiration: "300"})
	ch := s.channel()
	_, held, err := ch.Get("a", false) // so that it stays however long the backup takes
	must(t, err)
	m := s.backUp(r)
	must(t, ch.Close())
	s.awaitReady("z", 1)
	for _, nodes := range []int{1, 3} {
		other := start(t, nodes)
		dry := other.restore(r, m, RestoreOptions{DryRun: true})
		if held && dry.Logs[0].Expired != 1 || other.has("queues", "/", "a") {
			t.Errorf("the dry run has found %d expired messages, or has restored them", dry.Logs[0].Expired)
		}
		other.restore(r, m, RestoreOptions{})
		other.awaitReady("z", 1)
	}
}

func TestNeverOverwrites(t *testing.T) { bubble.Run(t, testNeverOverwrites) }

func testNeverOverwrites(t *testing.T) {
	s, r := start(t, 1), newRepo(t)
	s.queues("a", "b")
	s.define(`"users": [{"name": "ann", "password": "old", "tags": "administrator"}],
		"policies": [{"vhost": "/", "name": "short", "pattern": "^(b|living)$", "definition": {"max-length": 2}}],
		"parameters": [{"vhost": "/", "component": "shovel", "name": "link",
			"value": {"src-uri": "amqp://127.0.0.1:1", "src-queue": "x", "dest-uri": "amqp://", "dest-queue": "a"}}]`)
	s.publish("", "a", numbered(0, 3, 0)...)
	s.publish("", "b", numbered(0, 2, 0)...)
	m := s.backUp(r)

	other := start(t, 1)
	other.queues("a", "living")
	other.define(`"users": [{"name": "ann", "password": "new", "tags": ""}]`)
	other.publish("", "living", numbered(0, 5, 0)...)
	var conflict *Conflict
	_, err := r.Restore(t.Context(), other.api, m, RestoreOptions{})
	if !errors.As(err, &conflict) || len(conflict.Existing) != 1 || conflict.Existing[0].Name != "a" {
		t.Fatalf("with an existing queue: %#v", err)
	}
	_, err = r.Restore(t.Context(), other.api, m, RestoreOptions{SkipExisting: true})
	if !errors.As(err, &conflict) || len(conflict.Affected) != 1 || other.has("queues", "/", "b") {
		t.Fatalf("with a policy for an existing queue: %#v", err)
	}
	other.expect("living", span(0, 5))
	must(t, other.api.Delete(t.Context(), "/queues/%2F/living"))

	done := other.restore(r, m, RestoreOptions{SkipExisting: true})
	other.expect("a", nil)
	other.expect("b", span(0, 2))
	var ann struct{ Tags []string }
	must(t, other.api.Get(t.Context(), "/users/ann", &ann))
	if len(ann.Tags) > 0 || !slices.Contains(done.Kept, "user 'ann'") {
		t.Errorf("ann has the tags %v; kept: %v", ann.Tags, done.Kept)
	}
	if !slices.Equal(done.Added, []string{"policy 'short' in vhost '/'"}) {
		t.Errorf("new in the existing vhost: %q", done.Added)
	}
	if other.has("parameters", "shovel", "/", "link") || done.Links != 1 {
		t.Errorf("the shovel is restored, or not counted: %d", done.Links)
	}
	other.restore(r, m, RestoreOptions{VHost: "/", ToVHost: "copy", WithLinks: true})
	if !other.has("parameters", "shovel", "copy", "link") || !other.has("policies", "copy", "short") {
		t.Error("the copy lacks its shovel or its policy")
	}
}

func TestBytesThatAreNotUTF8(t *testing.T) { bubble.Run(t, testBytesThatAreNotUTF8) }

func testBytesThatAreNotUTF8(t *testing.T) {
	s, other, r := start(t, 1), start(t, 1), newRepo(t)
	ch := s.channel()
	for i, name := range []string{"x\xff", "x\xfe"} {
		_, err := ch.QueueDeclare(name, true, false, false, false, nil)
		must(t, err, ch.QueueBind(name, "", "amq.match", false, amqp.Table{name: name}))
		s.publish("", name, numbered(i, i+1, 0)...)
	}
	m := s.backUp(r)
	other.restore(r, m, RestoreOptions{})
	other.restore(r, m, RestoreOptions{SkipExisting: true})
	other.publish("amq.match", "", amqp.Publishing{Body: []byte("2"), Headers: amqp.Table{"x\xfe": "x\xfe"}})
	other.expect("x\xff", []int{0})
	other.expect("x\xfe", []int{1, 2})
}

func TestTooLittleDisk(t *testing.T) { bubble.Run(t, testTooLittleDisk) }

func testTooLittleDisk(t *testing.T) {
	s, r := start(t, 1), newRepo(t)
	s.queues("q")
	s.publish("", "q", numbered(0, 1, 0)...)
	m, o := s.backUp(r), as("q", "old")
	m.Logs[0].Blocks[0].RawSize, o.DryRun = 1<<60, true
	if _, err := r.Restore(t.Context(), s.api, m, o); !strings.Contains(fmt.Sprint(err), "until its disk alarm") {
		t.Errorf("the restore ends with %v", err)
	}
}

// TestScopesOfExchanges restores two deduplicating exchanges, each of which may get the number of the other.
func TestScopesOfExchanges(t *testing.T) { bubble.Run(t, testScopesOfExchanges) }

func testScopesOfExchanges(t *testing.T) {
	s, r := start(t, 1), newRepo(t)
	s.queues("q")
	withID := func(n int, id string) amqp.Publishing {
		return amqp.Publishing{Body: fmt.Append(nil, n), Headers: amqp.Table{"x-deduplication-header": id}}
	}
	for _, x := range []string{"a", "b"} {
		s.define(fmt.Sprintf(`"exchanges": [{"vhost": "/", "name": %q, "type": "x-message-deduplication",
			"arguments": {"x-cache-size": 10}}], "bindings": [{"vhost": "/", "source": %[1]q, "destination": "q",
			"destination_type": "queue", "routing_key": ""}]`, x))
		s.publish(x, "", withID(0, x))
	}
	s.take("q", 2)
	m := s.backUp(r)
	for earlier := range 3 {
		other := start(t, 1)
		for i := range earlier { // these shift the numbers
			other.queues(fmt.Sprint("earlier", i))
		}
		other.restore(r, m, RestoreOptions{})
		other.publish("a", "", withID(0, "a"), withID(1, "b"))
		other.publish("b", "", withID(2, "a"), withID(0, "b"))
		other.expect("q", []int{1, 2})
	}
}

func TestLimitReachedDuringRestore(t *testing.T) { bubble.Run(t, testLimitReachedDuringRestore) }

func testLimitReachedDuringRestore(t *testing.T) {
	s, other, r := start(t, 1), start(t, 1), newRepo(t)
	s.queues("a", "empty")
	s.publish("", "a", numbered(0, 1, 0)...)
	m := s.backUp(r)
	_, err := hooked(r, func(string, string) error {
		return other.api.Put(t.Context(), "/vhost-limits/%2F/max-queues", map[string]any{"value": 1})
	}).Restore(t.Context(), other.api, m, RestoreOptions{})
	if !strings.Contains(fmt.Sprint(err), "'empty'") || other.has("queues", "/", "a") {
		t.Errorf("the restore ends with %v", err)
	}
}

func TestLaterClusterVersion(t *testing.T) { bubble.Run(t, testLaterClusterVersion) }

func testLaterClusterVersion(t *testing.T) {
	s, r := start(t, 1), newRepo(t)
	m := s.backUp(r)
	m.ClusterVersion++
	_, err := r.Restore(t.Context(), s.api, m, RestoreOptions{})
	if !strings.Contains(fmt.Sprint(err), "later release") {
		t.Errorf("the restore ends with %v", err)
	}
}

func TestRefusedDefinitions(t *testing.T) { bubble.Run(t, testRefusedDefinitions) }

func testRefusedDefinitions(t *testing.T) {
	s, r := start(t, 1), newRepo(t)
	s.queues("a", "b")
	s.publish("", "a", numbered(0, 1, 0)...)
	s.publish("", "b", numbered(0, 1, 0)...)
	m := s.backUp(r)
	other := start(t, 1)
	must(t, other.api.Put(t.Context(), "/vhost-limits/%2F/max-queues", map[string]any{"value": 1}))
	_, err := r.Restore(t.Context(), other.api, m, RestoreOptions{})
	if !errors.As(err, new(*Refused)) || other.has("queues", "/", "a") {
		t.Fatalf("the restore ends with %v", err)
	}
	if done := other.restore(r, m, RestoreOptions{SkipRefused: true}); done.Queues != 1 {
		t.Errorf("%d queues are restored", done.Queues)
	}
	other.expect("a", []int{0})
}

// TestInterruptedRestore disturbs a restore when it has uploaded some of its blocks.
func TestInterruptedRestore(t *testing.T) { bubble.Run(t, testInterruptedRestore) }

func testInterruptedRestore(t *testing.T) {
	s, r := start(t, 1), newRepo(t)
	s.queues("q")
	s.publish("", "q", numbered(0, 70, 30_000)...)
	m, err := r.CreateWithBlocks(t.Context(), s.api, patient, 200_000)
	must(t, err)
	s.Kill()
	faults := map[string]func(other *site, cancel func()){
		"cancelled": func(_ *site, cancel func()) { cancel() },
		"restart":   func(other *site, _ func()) { other.Kill(); other.Restart() },
		"declared":  func(other *site, _ func()) { other.queues("q") },
	}
	for _, nodes := range []int{1, 3} {
		other := start(t, nodes)
		for name, fault := range faults {
			ctx, cancel := context.WithCancel(t.Context())
			var once sync.Once
			disturbed := hooked(r, func(_, object string) error {
				if strings.HasSuffix(object, "/8") { // more than readAhead
					once.Do(func() { fault(other, cancel) })
				}
				return nil
			})
			_, err := disturbed.Restore(ctx, other.api, m, RestoreOptions{})
			cancel()
			if err == nil || other.has("queues", "/", "q") != (name == "declared") {
				t.Fatalf("%s on %d nodes: the restore ends with %v, or its queue exists", name, nodes, err)
			}
			other.queues("q") // no later start may give it the uploaded messages
			if nodes == 1 {
				other.Restart()
			}
			other.expect("q", nil)
			for node := range nodes {
				var quarantined []any
				must(t, other.connect(node).Get(t.Context(), "/warren/quarantine", &quarantined))
				if len(quarantined) > 0 {
					t.Errorf("%s on %d nodes leaves %v in quarantine", name, nodes, quarantined)
				}
			}
			must(t, other.api.Delete(t.Context(), "/queues/%2F/q"))
		}
		other.restore(r, m, RestoreOptions{})
		other.expect("q", span(0, 70))
	}
}

// TestMalformedUploads sends what no backup has.
func TestMalformedUploads(t *testing.T) { bubble.Run(t, testMalformedUploads) }

func testMalformedUploads(t *testing.T) {
	s := start(t, 1)
	post, ctx := Poster(s.api), t.Context()
	request := wire.Restore{
		Definitions: []byte(`{"queues": [{"vhost": "/", "name": "q"}]}`),
		Logs:        []wire.Log{{Owner: QueueOwner("/", "q")}},
	}
	var plan wire.Plan
	must(t, s.api.Post(ctx, "/warren/restores", request, &plan))
	restore, log := fmt.Sprint("/warren/restores/", plan.ID), plan.Logs[0]
	node := restore + client.Path("nodes", log.Node)
	valid := (&wire.Header{Number: 5}).Append(nil)
	must(t, post(ctx, fmt.Sprint(node, "/logs/", log.Number), valid, nil))
	for name, records := range map[string][]byte{
		"a lower number":            valid,
		"a short header":            valid[:5],
		"a short body":              (&wire.Header{Number: 6, Body: 1}).Append(nil),
		"a huge number":             (&wire.Header{Number: 1 << 63}).Append(nil),
		"huge properties":           (&wire.Header{Number: 6, Props: 1 << 24}).Append(nil),
		"a marker":                  (&wire.Header{Number: 6, Kind: wire.MarkEnd}).Append(nil),
		"a mark":                    (&wire.Header{Number: 6, Flags: 1 << 5}).Append(nil),
		"a record of a mark's kind": (&wire.Header{Number: 6, Kind: 4}).Append(nil),
		"a changelog with a time":   (&wire.Header{Number: 6, Kind: 1, Expires: time.Now().UnixMilli()}).Append(nil),
	} {
		if err := post(ctx, fmt.Sprint(node, "/logs/", log.Number), records, nil); client.Refused(err) != 400 {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, number := range []uint64{plan.ID - 1, log.Number + 1} {
		if err := post(ctx, fmt.Sprint(node, "/logs/", number), valid, nil); client.Refused(err) != 400 {
			t.Errorf("the log %d, which is not reserved: %v", number, err)
		}
	}
	if post(ctx, node+"/seal", []wire.Seal{{Log: log.Number, Records: 2}}, nil) == nil {
		t.Error("a log that lacks a record is sealed")
	}
	must(t, s.api.Delete(ctx, restore))
	request.Logs = plan.Logs
	if s.api.Post(ctx, restore+"/commit", request, nil) == nil || s.has("queues", "/", "q") {
		t.Error("a cancelled restore is committed")
	}
}

// TestQuotas restores the quotas of a full vhost. The quotas do not keep its messages out.
func TestQuotas(t *testing.T) { bubble.Run(t, testQuotas) }

func testQuotas(t *testing.T) {
	s, r := start(t, 1), newRepo(t)
	s.queues("a")
	s.publish("", "a", numbered(0, 5, 100)...)
	s.define(`"users": [{"name": "ann", "password": "ann", "tags": "", "limits": {"max-publish-rate": 7}}],
		"parameters": [{"vhost": "/", "component": "vhost-limits", "name": "limits", "value": {"max-bytes": 10}},
			{"vhost": "/", "component": "operator_policy", "name": "slow",
				"value": {"pattern": "", "priority": 0, "definition": {"max-deliver-rate": 500}}}]`)
	m, other := s.backUp(r), start(t, 1)
	other.restore(r, m, RestoreOptions{})
	other.restore(r, m, RestoreOptions{VHost: "/", ToVHost: "copy"})
	for path, want := range map[string]string{
		"/user-limits/ann":        `"max-publish-rate":7`,
		"/vhost-limits/%2F":       `"max-bytes":10`,
		"/vhost-limits/copy":      `"max-bytes":10`,
		"/operator-policies/copy": `"max-deliver-rate":500`,
	} {
		var got strings.Builder
		must(t, other.api.Get(t.Context(), path, &got))
		if !strings.Contains(got.String(), want) {
			t.Errorf("%s is %s", path, &got)
		}
	}
	other.expect("a", span(0, 5))
}
