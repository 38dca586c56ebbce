package upgrade

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/codeblock"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/internal/test/workload"
)

// gapGoal is the longest time that a publisher may wait for a confirm during an upgrade.
const gapGoal = 2 * time.Second

// follow runs a block of docs/guides/upgrading.md on a machine, with $TO as the folder of a build. Only the machine's
// paths differ from those on the page. The test plays systemd, and needs no sudo.
func (m *machine) follow(block string, to build) {
	m.t.Helper()
	page, err := os.ReadFile(root + "docs/guides/upgrading.md")
	must(m.t, err)
	script := codeblock.RunBy(string(page), "TestUpgrade")[block]
	if script == "" {
		m.t.Fatalf("the guide has no block %q", block)
	}
	local := strings.NewReplacer("sudo -u warren ", "", "sudo ", "",
		"/etc/warren/warren.conf", m.conf, "/var/lib/warren", m.data, "/usr/local/bin", m.bin)
	folder := to.unpack(m.t, m.t.TempDir())
	for line := range strings.Lines(script) {
		if line == "sudo systemctl restart warren\n" {
			m.stop()
			m.launch()
			must(m.t, m.await())
			continue
		}
		cmd := m.command("sh", "-c", local.Replace(line))
		cmd.Env = append(cmd.Env, "TO="+folder)
		if out, err := cmd.CombinedOutput(); err != nil {
			m.t.Fatalf("%s: %s%v\n%s", m.name, line, err, out)
		}
	}
}

// useAMQP10 sends a message over AMQP 1.0, and receives the message. refusal is as for useFeature.
func (m *machine) useAMQP10(refusal string) {
	m.t.Helper()
	ctx, stop := context.WithTimeout(m.t.Context(), wait.Limit)
	defer stop()
	var s *amqp10.Session
	c, err := amqp10.Dial(ctx, m.url, nil)
	if err == nil {
		defer c.Close()
		s, err = c.NewSession(ctx, nil) // a refusal follows the broker's open
	}
	if refusal != "" {
		if err != nil && c != nil {
			<-c.Done()
			err = c.Err()
		}
		if text := fmt.Sprint(err); !strings.Contains(text, "AMQP 1.0") || !strings.Contains(text, refusal) {
			m.t.Fatalf("%s answers %v to AMQP 1.0, want %q", m.name, err, refusal)
		}
		return
	}
	must(m.t, err)
	sender, err := s.NewSender(ctx, "/queue/amqp10", nil)
	must(m.t, err)
	must(m.t, sender.Send(ctx, &amqp10.Message{Value: m.name}, nil))
	receiver, err := s.NewReceiver(ctx, "/queues/amqp10", nil)
	must(m.t, err)
	got, err := receiver.Receive(ctx, nil)
	must(m.t, err)
	must(m.t, receiver.AcceptMessage(ctx, got))
	if got.Value != m.name {
		m.t.Fatalf("%s delivers %v over AMQP 1.0", m.name, got.Value)
	}
}

// useQuota sets a quota that the test does not reach. refusal is as for useFeature.
func (m *machine) useQuota(refusal string) {
	m.t.Helper()
	err := m.api.Put(m.t.Context(), "/vhost-limits/%2F/max-publish-rate", map[string]any{"value": 1_000_000})
	if (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
		m.t.Fatalf("%s answers %v to a quota, want %q", m.name, err, refusal)
	}
}

// useFeature declares a queue with the feature of broker.AddTestFeature, if the build has it. Otherwise it uses the
// working tree's new features. refusal is the end of the expected error, "" for none.
func (m *machine) useFeature(b build, refusal string) {
	m.t.Helper()
	if !b.testFeature {
		m.useQuota(refusal)
		m.useAMQP10(refusal)
		return
	}
	arguments := amqp.Table{"x-test-feature": true, "x-queue-type": "quorum"}
	_, err := m.channel().QueueDeclare("feature", true, false, false, false, arguments)
	var got *amqp.Error
	if refusal == "" {
		must(m.t, err)
	} else if !errors.As(err, &got) || got.Code != amqp.PreconditionFailed || !strings.HasSuffix(got.Reason, refusal) {
		m.t.Fatalf("%s answers %v to the new feature, want 406 and %q", m.name, err, refusal)
	}
	file := `{"queues": [{"vhost": "/", "name": "imported", "arguments": {"x-test-feature": true}}]}`
	err = m.api.Post(m.t.Context(), "/definitions?strict=true", strings.NewReader(file), nil)
	if (err == nil) != (refusal == "") {
		m.t.Fatalf("%s answers %v to an import of the new feature, want %q", m.name, err, refusal)
	}
}

// expectEnd requires that a build does not start on the machine, and says why.
func (m *machine) expectEnd(b build, want string) {
	m.t.Helper()
	if err := start(b, m); err == nil || !strings.Contains(err.Error(), want) {
		m.t.Fatalf("the start ends with %v, want %q", err, want)
	}
}

// missFinalization removes the mark of a version from a stopped node's folder, as if the node had been killed just
// before it applied the finalisation. Such a node would have no records of that version yet. So f gets a copy of the
// folder.
func (m *machine) missFinalization(b build, f func()) {
	kept := m.data + ".kept"
	must(m.t, os.Remove(filepath.Join(m.data, fmt.Sprint("version-", b.version))))
	must(m.t, exec.Command("cp", "-a", m.data, kept).Run())
	f()
	must(m.t, errors.Join(os.RemoveAll(m.data), os.Rename(kept, m.data)))
}

// TestUpgrade follows the guide with three nodes under load: it upgrades them, goes back, upgrades them again, and
// finalises. A node is killed while the cluster is mixed. At the end a node tries to go back too late.
func TestUpgrade(t *testing.T) {
	long.OnlyIn(t, "upgrade-test")
	t.Parallel()
	release, next := builds(t)
	nodes := newCluster(t, 3, "cluster_formation.target_cluster_size_hint = 3\n")
	a, b, c := nodes[0], nodes[1], nodes[2]
	must(t, start(release, nodes...))
	must(t, a.api.Post(t.Context(), "/definitions", json.RawMessage(workload.Definitions), nil))
	urls, rate, began := []string{a.url, b.url, c.url}, long.Pick(300, 2000), time.Now()
	load := workload.Start(t, urls, rate)
	defer load.Stop()
	var longest time.Duration
	after := func(step string) {
		t.Helper()
		wait.Until(t, "confirms after "+step, load.Progress(long.Pick(rate/5, 3*rate)))
		gap := load.LongestGap()
		longest = max(longest, gap)
		t.Logf("%-32s %5d ms without a confirm", step, gap.Milliseconds())
	}
	replace := func(step string, to build, machines ...*machine) {
		t.Helper()
		for _, m := range machines {
			m.follow("node", to)
			after(step + " " + m.name)
		}
	}
	after("start")

	a.follow("before", next)
	replace("upgrade", next, a)
	a.useFeature(next, "upgrade node2@test, node3@test, and run 'mqctl upgrade finalize'")
	b.mqctl(69, "not supported by the Warren of node2@test, node3@test", "upgrade", "finalize")
	replace("upgrade", next, b, c)
	a.follow("hold", next)
	c.useFeature(next, ": run 'mqctl upgrade finalize'")
	if s := a.status(); s.Version != release.version || !s.CanRollBack || !s.Held || len(s.Waiting) == 0 {
		t.Fatalf("after the last node the status is %+v", s)
	}

	replace("go back", release, c, b, a)
	if s := a.status(); s.Version != release.version || s.CanRollBack {
		t.Fatalf("after the way back the status is %+v", s)
	}

	replace("upgrade again", next, a, b)
	b.mqctl(0, "", "await_online_quorum_plus_one")
	b.mqctl(0, "", "await_online_synchronized_mirror")
	b.kill()
	after("kill -9 " + b.name)
	wait.Until(t, "the killed node counts as down", func() bool { return !a.status().allRun() })
	a.mqctl(69, "The cluster would lose its majority", "drain")
	must(t, start(next, b))
	after("start " + b.name)
	replace("upgrade again", next, c)

	b.follow("finalize", next)
	for _, m := range nodes {
		m.useFeature(next, "")
		if s := m.status(); s.Version != next.version || s.CanRollBack || s.Held || len(s.Waiting) > 0 {
			t.Fatalf("after the finalisation the status of %s is %+v", m.name, s)
		}
	}
	after("finalize")

	preflight := c.command(release.path, "--config", c.conf, "--data", c.data, "preflight")
	if out, _ := preflight.CombinedOutput(); preflight.ProcessState.ExitCode() != 1 {
		t.Errorf("after the finalisation the release's preflight says:\n%s", out)
	}
	c.mqctl(0, "", "await_online_quorum_plus_one")
	c.mqctl(0, "", "await_online_synchronized_mirror")
	c.stop()
	c.expectEnd(release, "was used by a later version of Warren")
	c.missFinalization(next, func() { c.expectEnd(release, fmt.Sprintf("the cluster has version %d", next.version)) })
	must(t, start(next, c))
	after("go back too late " + c.name)

	ctx, stop := context.WithTimeout(t.Context(), wait.Limit)
	defer stop()
	must(t, load.Finish(ctx))
	confirmed, took := load.Confirmed(), time.Since(began)
	must(t, workload.Expect(ctx, t, urls, confirmed.Without(load.Received())))
	c.mqctl(0, "All copies are intact", "verify")
	t.Logf("%d confirmed messages in %.0f s, none lost or misrouted; longest time without a confirm: %d ms (goal: %v)",
		len(confirmed), took.Seconds(), longest.Milliseconds(), gapGoal)
	if long.Enabled() && longest > gapGoal {
		t.Errorf("a publisher has waited %v for a confirm", longest)
	}
}

// A single node, and a cluster of one, go back until the timer finalises the upgrade. A hold stops the timer, also
// across restarts. After that the release finds the finalisation in the log, even without the folder's mark.
func TestAutomaticFinalization(t *testing.T) {
	long.OnlyIn(t, "upgrade-test")
	t.Parallel()
	release, next := builds(t)
	const settings = "warren.upgrade_finalize_after = 1ms\n"
	for name, create := range map[string]func(*testing.T) *machine{
		"single": func(t *testing.T) *machine { return newMachine(t, "single", settings) },
		"member": func(t *testing.T) *machine { return newCluster(t, 1, settings)[0] },
	} {
		t.Run(name, func(t *testing.T) {
			m := create(t)
			must(t, start(release, m))
			_, err := m.channel().QueueDeclare("q", true, false, false, false, nil)
			must(t, err)
			m.follow("hold", next)
			for _, b := range []build{next, release, next} {
				m.follow("node", b)
				publish(t, m.channel(), "", "q", fmt.Sprint(b.version), nil)
			}
			m.useFeature(next, ": run 'mqctl upgrade finalize'")
			m.follow("resume", next)
			wait.Until(t, "the finalisation", func() bool { return len(m.status().Waiting) == 0 })
			m.useFeature(next, "")

			m.kill()
			m.missFinalization(next, func() {
				m.expectEnd(release, fmt.Sprintf("the cluster has version %d", next.version))
			})
			must(t, start(next, m))
			expect(t, m.channel(), "q", nil, fmt.Sprint(next.version), fmt.Sprint(release.version),
				fmt.Sprint(next.version))
			m.stop()
			m.expectEnd(release, "was used by a later version of Warren")
		})
	}
}

// A new cluster has the newest version of its founder, so the release cannot join it. With a second node the test also
// shows that mqctl drain protects queues.
func TestNewCluster(t *testing.T) {
	long.OnlyIn(t, "upgrade-test")
	t.Parallel()
	release, next := builds(t)
	nodes := newCluster(t, 2, "")
	a, b := nodes[0], nodes[1]
	must(t, start(next, a))
	a.useFeature(next, "")
	b.expectEnd(release, fmt.Sprintf("the cluster has version %d", next.version))
	must(t, start(next, b))

	ch := b.channel()
	_, err := ch.QueueDeclare("alone", true, false, false, false, nil)
	must(t, err)
	b.mqctl(69, "queue 'alone' in vhost '/'", "drain")
	publish(t, ch, "", "alone", "the node still serves", nil)
	_, err = ch.QueueDeclare("both", true, false, false, false, amqp.Table{"x-queue-type": "quorum"})
	must(t, err)
	b.mqctl(0, "queue 'alone' in vhost '/'", "drain", "--force")
	a.mqctl(69, "queue 'both' in vhost '/'", "drain")
}
