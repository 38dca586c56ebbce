package backup_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/mgmt/client"
	. "github.com/warrenmq/warren/internal/mqctl/backup"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/internal/test/workload"
)

// TestMovingMessages backs up queues between which all messages circle as fast as they can. The nodes take each step of
// the backup one after the other, and the messages move on in between.
func TestMovingMessages(t *testing.T) {
	t.Parallel()
	for nodes, arguments := range map[int]string{1: "", 3: `, "x-queue-type": "quorum"`} {
		bubble.Subtest(t, fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			const ring, messages = 4, 40
			s := start(t, nodes)
			for i := range ring {
				s.queues(fmt.Sprintf(`q%d "x-queue-leader-locator": "balanced", "x-dead-letter-exchange": "", `+
					`"x-dead-letter-routing-key": "q%d"%s`, i, (i+1)%ring, arguments))
			}
			s.publish("", "q0", numbered(0, messages, 0)...)
			var moves atomic.Int64
			for i := range ring {
				deliveries, err := s.channel().Consume(fmt.Sprint("q", i), "", false, false, false, false, nil)
				must(t, err)
				go func() { // ends with the connection
					for d := range deliveries {
						d.Reject(false)
						moves.Add(1)
					}
				}()
			}
			s.intercept(func(string) {
				for end := moves.Load() + messages; moves.Load() < end && t.Context().Err() == nil; {
					time.Sleep(time.Millisecond)
				}
			})
			r := newRepo(t)
			for range long.Pick(4, 100) {
				found := map[int]bool{}
				for _, b := range Blocks(s.backUp(r)) {
					_, err := ReadLive(r, t.Context(), b, nil, func(h *wire.Header, parts []byte) {
						if h.Kind == wire.RecordMessage {
							found[numberOf(parts[len(parts)-int(h.Body):])] = true
						}
					})
					must(t, err)
				}
				if len(found) != messages {
					t.Fatalf("the backup has %d of %d messages", len(found), messages)
				}
			}
		})
	}
}

// TestDeletedSource moves a message to another queue at each step of a backup, and deletes the message's first queue.
func TestDeletedSource(t *testing.T) { bubble.Run(t, testDeletedSource) }

func testDeletedSource(t *testing.T) {
	long.SkipIfShort(t)
	for _, again := range []bool{false, true} {
		for step := 1; step <= 8; step++ {
			s, r := start(t, 1), newRepo(t)
			s.queues(`source "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "target"`)
			s.publish("", "source", numbered(1, 2, 0)...)
			ch, requests := s.channel(), 0
			s.intercept(func(string) {
				requests++
				if requests != step {
					return
				}
				ch.QueueDeclare("target", true, false, false, false, nil)
				d, _, _ := ch.Get("source", false)
				d.Reject(false)
				s.awaitReady("target", 1)
				ch.QueueDelete("source", false, false, false)
				if again {
					ch.QueueDeclare("source", true, false, false, false, nil)
				}
			})
			m := s.backUp(r)
			done := s.restore(r, m, RestoreOptions{VHost: "/", ToVHost: "copy"})
			if !slices.ContainsFunc(done.Logs, func(l *RestoredLog) bool { return len(l.Blocks) > 0 }) {
				t.Errorf("deleted at request %d, declared again: %v: the message is lost", step, again)
			}
			s.Kill()
		}
	}
}

// TestWorkload backs up three nodes under load while one is killed, destroys all, and restores on other numbers of
// nodes.
func TestWorkload(t *testing.T) { bubble.Run(t, testWorkload) }

func testWorkload(t *testing.T) {
	s := start(t, 3)
	must(t, s.api.Post(t.Context(), "/definitions?strict=true", strings.NewReader(workload.Definitions), nil))
	load := workload.Start(t, s.URLs(), 2000)
	defer load.Stop()
	r := newRepo(t)
	wait.Until(t, "the load runs", load.Progress(long.Pick(3000, 30_000)))
	s.backUp(r)
	wait.Until(t, "the load goes on", load.Progress(long.Pick(1000, 10_000)))

	confirmed := load.Confirmed()
	var killed atomic.Bool // a wait for a sync.Once would stop the simulated clock, which Kill needs
	m := s.backUp(hooked(r, func(_, name string) error {
		if strings.HasPrefix(name, BlockFolder) && !killed.Swap(true) {
			s.Node(1).Kill()
		}
		return nil
	}))
	want := confirmed.Without(load.Received())
	must(t, load.Stop())
	s.Kill()
	t.Logf("%d messages were confirmed, and %d of them not acknowledged", len(confirmed), len(want))

	for _, nodes := range []int{1, 5} {
		bubble.Case(t, fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			other := start(t, nodes)
			other.restore(r, m, RestoreOptions{})
			if nodes > 1 {
				other.Node(0).Kill()
			}
			ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
			defer stop()
			must(t, workload.Expect(ctx, t, other.URLs(), want))
		})
	}
}

func TestLaterBackups(t *testing.T) { bubble.Run(t, testLaterBackups) }

func testLaterBackups(t *testing.T) {
	long.SkipIfShort(t)
	s, r := start(t, 1), newRepo(t)
	s.queues("q")
	const size = 10_000 // so 2,000 messages fill three blocks
	s.publish("", "q", numbered(0, 2000, size)...)
	steps := []struct {
		name     string
		do       func()
		from, to int // the messages of the backup
		added    int // the most messages that it writes
	}{
		{"first", func() {}, 0, 2000, 2000},
		{"no change", func() {}, 0, 2000, 0},
		{"restart", s.Restart, 0, 2000, 0},
		{"consumed", func() { s.take("q", 100) }, 100, 2000, 0},
		{"published", func() { s.publish("", "q", numbered(2000, 2010, size)...) }, 100, 2010, 10},
		{"restart with a partial block", s.Restart, 100, 2010, 750},
		{"a sparse block", func() { s.take("q", 1550) }, 1650, 2010, 30},
	}
	var manifests []*Manifest
	for _, step := range steps {
		step.do()
		m := s.backUp(r)
		if got := m.Summary().Messages; got != int64(step.to-step.from) || m.Added > int64(step.added*(size+100)) {
			t.Errorf("%s: %d messages, and %d bytes added", step.name, got, m.Added)
		}
		manifests = append(manifests, m)
	}
	for i, step := range steps { // each is restored when all earlier backups are gone
		if i == 3 || i == len(steps)-1 {
			s.restore(r, manifests[i], as("q", step.name))
			s.expect(step.name, span(step.from, step.to))
		}
		mustBeIntact(t, r, len(steps)-i)
		_, err := r.Forget(t.Context(), ForgetOptions{IDs: []string{manifests[i].ID}})
		must(t, err)
	}
	if left := objects(t, r); left != nil {
		t.Errorf("%v are left", left)
	}
}

// TestReusedNumbers has other messages under the numbers that the earlier backup knows.
func TestReusedNumbers(t *testing.T) { bubble.Run(t, testReusedNumbers) }

func testReusedNumbers(t *testing.T) {
	s, r := start(t, 1), newRepo(t)
	s.queues("q")
	s.publish("", "q", numbered(10, 20, 0)...)
	s.backUp(r)
	must(t, s.api.Delete(t.Context(), "/queues/%2F/q"))
	s.queues("q")
	s.publish("", "q", numbered(20, 30, 0)...)
	s.restore(r, s.backUp(r), as("q", "second"))
	s.expect("second", span(20, 30))

	other := start(t, 1) // its queue has the same number and the same term
	other.queues("q")
	other.publish("", "q", numbered(30, 40, 0)...)
	s.restore(r, other.backUp(r), as("q", "third"))
	s.expect("third", span(30, 40))
}

func TestTransientMessagesAreCounted(t *testing.T) { bubble.Run(t, testTransientMessagesAreCounted) }

func testTransientMessagesAreCounted(t *testing.T) {
	s, r := start(t, 1), newRepo(t)
	s.queues("q")
	messages := numbered(0, 3, 0)
	messages[1].DeliveryMode = amqp.Transient
	s.publish("", "q", messages...)
	m := s.backUp(r)
	if got := m.Summary(); got.Messages != 2 || got.Transient != 1 {
		t.Errorf("the summary is %+v", got)
	}
	s.restore(r, m, as("q", "old"))
	s.expect("old", []int{0, 2})
}

func TestQueueIsDown(t *testing.T) { bubble.Run(t, testQueueIsDown) }

func testQueueIsDown(t *testing.T) {
	s, r := start(t, 3), newRepo(t)
	s.queues("here")
	must(t, s.connect(2).Put(t.Context(), "/queues/%2F/there", map[string]any{"durable": true}))
	s.publish("", "here", numbered(0, 5, 0)...)
	s.publish("", "there", numbered(0, 5, 0)...)
	whole := s.backUp(r)
	s.Node(2).Stop()
	m, err := r.Create(t.Context(), s.api, CreateOptions{})
	must(t, err)
	if got := m.Summary(); got.Complete || got.Messages != 5 || got.Queues != 1 {
		t.Errorf("the summary is %+v", got)
	}
	if done, err := r.Forget(t.Context(), ForgetOptions{KeepLast: 1}); err != nil || done.IDs != nil {
		t.Errorf("an incomplete backup has replaced %s: %+v, %v", whole.ID, done, err)
	}

	other := start(t, 1)
	_, err = r.Restore(t.Context(), other.api, m, RestoreOptions{})
	if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "'there'") || other.has("queues", "/", "here") {
		t.Fatalf("the restore ends with %v", err)
	}
	other.restore(r, m, RestoreOptions{SkipDamaged: true})
	other.expect("here", span(0, 5))
	if other.has("queues", "/", "there") {
		t.Error("the missing queue is restored without its messages")
	}
}

func TestDestinationFails(t *testing.T) { bubble.Run(t, testDestinationFails) }

func testDestinationFails(t *testing.T) {
	s, r := start(t, 1), newRepo(t)
	s.queues("a", "b")
	s.publish("", "a", numbered(0, 5, 0)...)
	s.backUp(r)
	s.publish("", "a", numbered(5, 10, 0)...)
	s.publish("", "b", numbered(0, 5, 0)...)
	before := objects(t, r)
	for _, failing := range []string{RunningFolder, "/2", ManifestFolder} {
		full := hooked(r, func(operation, name string) error {
			if operation == "put" && (strings.HasPrefix(name, failing) || strings.HasSuffix(name, failing)) {
				return syscall.ENOSPC
			}
			return nil
		})
		if _, err := full.Create(t.Context(), s.api, patient); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("at %s the backup ends with %v", failing, err)
		}
		if failing == ManifestFolder { // a later backup may share the blocks of a manifest that may have existed
			_, err := r.Forget(t.Context(), ForgetOptions{KeepLast: 1})
			must(t, err)
		}
		if after := objects(t, r); !slices.Equal(after, before) {
			t.Errorf("at %s the backup has left %v, want %v", failing, after, before)
		}
	}
}

// TestForgetBesideBackup forgets the parent of a backup right before that backup writes its manifest.
func TestForgetBesideBackup(t *testing.T) { bubble.Run(t, testForgetBesideBackup) }

func testForgetBesideBackup(t *testing.T) {
	s, r := start(t, 1), newRepo(t)
	s.queues("q")
	s.publish("", "q", numbered(0, 5, 0)...)
	parent := s.backUp(r)
	s.publish("", "q", numbered(5, 10, 0)...)
	beside := func(o ForgetOptions) *Repository {
		return hooked(r, func(operation, name string) (err error) {
			if operation == "put" && strings.HasPrefix(name, ManifestFolder) {
				_, err = r.Forget(t.Context(), o)
			}
			return err
		})
	}
	_, err := beside(ForgetOptions{IDs: []string{parent.ID}}).Create(t.Context(), s.api, patient)
	if err != ErrForgotten {
		t.Errorf("the backup ends with %v", err)
	}
	mustBeIntact(t, r, 0)
	s.backUp(beside(ForgetOptions{KeepLast: 1})) // its own blocks have no manifest yet
	mustBeIntact(t, r, 1)
}

// TestTwoForgets replaces the only backup by a later backup with the same blocks, while a Forget reads its manifest.
func TestTwoForgets(t *testing.T) { bubble.Run(t, testTwoForgets) }

func testTwoForgets(t *testing.T) {
	s, r := start(t, 1), newRepo(t)
	s.queues("q")
	s.publish("", "q", numbered(0, 5, 0)...)
	s.backUp(r)
	reads := 0
	_, err := hooked(r, func(string, string) (err error) {
		reads++
		if reads == 2 { // the first read is for the choice
			s.backUp(r)
			_, err = r.Forget(t.Context(), ForgetOptions{KeepLast: 1})
		}
		return err
	}).Forget(t.Context(), ForgetOptions{KeepLast: 1})
	must(t, err)
	mustBeIntact(t, r, 1)
}

func TestScope(t *testing.T) { bubble.Run(t, testScope) }

func testScope(t *testing.T) {
	s, r := start(t, 1), newRepo(t)
	s.queues("a", "b", `events "x-queue-type": "stream"`, `audit "x-subscribe": "events"`)
	s.define(`"vhosts": [{"name": "shop"}], "queues": [{"vhost": "shop", "name": "a"},
		{"vhost": "shop", "name": "transient", "durable": false}]`)
	for scope, want := range map[Scope]string{
		{}:                         "/ a, / audit, / b, / events, shop a",
		{VHost: "shop"}:            "shop a",
		{Queue: "^a$"}:             "/ a, shop a",
		{VHost: "/", Queue: "^au"}: "/ audit, / events",
		{VHost: "none"}:            "there is no vhost 'none'",
		{Queue: "none"}:            "no durable queue matches 'none'",
		{Queue: "("}:               "error parsing regexp: missing closing ): `(`",
	} {
		var got []string
		m, err := r.Create(t.Context(), s.api, CreateOptions{Scope: scope})
		if errors.Is(err, ErrScope) {
			got = []string{err.Error()}
		} else {
			must(t, err)
			for _, l := range m.Logs {
				got = append(got, l.VHost+" "+l.Name)
			}
		}
		slices.Sort(got)
		if strings.Join(got, ", ") != want {
			t.Errorf("%+v has %q, want %s", scope, got, want)
		}
	}
	start(t, 1).backUp(r)
	if done, err := r.Forget(t.Context(), ForgetOptions{KeepLast: 1}); err != nil || done.IDs != nil {
		t.Errorf("backups of other scopes or brokers are forgotten: %+v, %v", done, err)
	}
}

func TestOnlyAdministrators(t *testing.T) { bubble.Run(t, testOnlyAdministrators) }

func testOnlyAdministrators(t *testing.T) {
	s := start(t, 1)
	s.define(`"users": [{"name": "ann", "password": "ann", "tags": "monitoring,policymaker"}],
		"permissions": [{"user": "ann", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}]`)
	r := newRepo(t)
	m := s.backUp(r)
	ann := s.login(strings.Replace(s.ManagementURL(), "guest:guest@", "", 1), "ann")
	must(t, ann.Get(t.Context(), "/whoami", nil))
	_, backing := r.Create(t.Context(), ann, patient)
	_, restoring := r.Restore(t.Context(), ann, m, RestoreOptions{})
	if client.Refused(backing) != 401 || client.Refused(restoring) != 401 {
		t.Errorf("the backup ends with %v, and the restore with %v", backing, restoring)
	}
}
