package upgrade

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/test/program"
	"github.com/warrenmq/warren/internal/test/wait"
)

var record = flag.Bool("record", false, "record the data folders of versions.Release with the working tree")

// folders has two archives for each release: the data folder of a single node, and that of a cluster of one.
const folders = root + "testdata/releases/"

// keepTransactions keeps a recorded transaction from timing out.
const keepTransactions = "warren.transaction_timeout = 876000h\n"

var kinds = map[string]func(*testing.T) *machine{
	"single": func(t *testing.T) *machine { return newMachine(t, "node1", keepTransactions+protocolPorts()) },
	"member": func(t *testing.T) *machine { return newCluster(t, 1, keepTransactions+protocolPorts())[0] },
}

func archiveOf(release, kind string) string { return folders + release + "-" + kind + ".tar.zst" }

// The changelog's newest cluster version is that of the source. Other tests rely on it after a release.
func TestChangelogHasClusterVersion(t *testing.T) {
	text, err := os.ReadFile(root + "CHANGELOG.md")
	must(t, err)
	_, rest, _ := strings.Cut(string(text), "\nCluster version ")
	if !strings.HasPrefix(rest, fmt.Sprint(versions.Newest(), ".")) {
		t.Errorf("the first section of CHANGELOG.md must begin with \"Cluster version %d.\"", versions.Newest())
	}
}

// The working tree starts on the data folder of each release, and has all that fill has stored there.
func TestReleasedFolders(t *testing.T) {
	t.Parallel()
	releases, err := program.Releases()
	must(t, err)
	names := []string{versions.Release}
	for _, r := range releases {
		if *record && r.Name == versions.Release {
			t.Fatalf("%s is released, so its folders must not change: raise versions.Release first", r.Name)
		}
		names = append(names, r.Name)
	}
	for _, release := range slices.Compact(names) {
		for kind, create := range kinds {
			t.Run(release+"-"+kind, func(t *testing.T) {
				if *record && release == versions.Release {
					m := create(t)
					fill(t, m)
					must(t, writeArchive(archiveOf(release, kind), m.data))
				}
				m := create(t)
				if err := readArchive(archiveOf(release, kind), m.data); err != nil {
					t.Fatalf("%v; 'make release-folders' records the folders of a new release", err)
				}
				must(t, start(workingTree(t), m))
				check(t, m)
				if release != "0.1.0" {
					checkProtocols(t, m)
				}
			})
		}
	}
}

const definitions = `{
"vhosts": [{"name": "other"}],
"users": [{"name": "ann", "password": "secret", "tags": "monitoring"}],
"permissions": [{"user": "ann", "vhost": "other", "configure": "", "write": "", "read": ".*"}],
"policies": [{"vhost": "/", "name": "short", "pattern": "^limited$", "definition": {"max-length": 1}}],
"exchanges": [
  {"vhost": "/", "name": "topics", "type": "topic", "durable": true},
  {"vhost": "/", "name": "later", "type": "x-delayed-message", "durable": true,
    "arguments": {"x-delayed-type": "fanout"}}],
"queues": [
  {"vhost": "/", "name": "classic", "durable": true, "arguments": {"x-max-priority": 5}},
  {"vhost": "/", "name": "quorum", "durable": true, "arguments": {"x-queue-type": "quorum"}},
  {"vhost": "/", "name": "stream", "durable": true, "arguments": {"x-queue-type": "stream"}},
  {"vhost": "/", "name": "limited", "durable": true},
  {"vhost": "/", "name": "due", "durable": true},
  {"vhost": "/", "name": "committed", "durable": true},
  {"vhost": "/", "name": "unique", "durable": true, "arguments": {"x-deduplication-window-size": 100}}],
"bindings": [
  {"vhost": "/", "source": "topics", "routing_key": "all.*", "destination": "classic", "destination_type": "queue"},
  {"vhost": "/", "source": "topics", "routing_key": "all.*", "destination": "quorum", "destination_type": "queue"},
  {"vhost": "/", "source": "topics", "routing_key": "all.*", "destination": "stream", "destination_type": "queue"},
  {"vhost": "/", "source": "later", "routing_key": "", "destination": "due", "destination_type": "queue"}]
}`

var (
	large      = strings.Repeat("a body that several queues share. ", 200)
	fromStart  = amqp.Table{"x-stream-offset": "first"}
	byID       = amqp.Table{"x-deduplication-header": "id"}
	bySequence = amqp.Table{"x-producer-id": "p", "x-producer-sequence": 1}
)

const tenYears = 10 * 365 * 24 * time.Hour

// fill stores something of each kind. A clean stop and a kill leave both snapshots and logs in the folder. What a later
// release adds here needs a condition in check.
func fill(t *testing.T, m *machine) {
	must(t, start(workingTree(t), m))
	must(t, m.api.Post(t.Context(), "/definitions", json.RawMessage(definitions), nil))
	ch := m.channel()
	subscribe := amqp.Table{"x-subscribe": "stream", "x-stream-offset": "first"}
	_, err := ch.QueueDeclare("subscription", true, false, false, false, subscribe)
	must(t, err)
	publish(t, ch, "topics", "all.x", "acknowledged", nil)
	for _, queue := range []string{"classic", "quorum", "subscription"} {
		expect(t, ch, queue, nil, "acknowledged")
	}
	publish(t, ch, "", "unique", "by id", byID)
	expect(t, ch, "unique", nil, "by id")
	publish(t, ch, "topics", "all.x", "before the stop", nil)
	publish(t, ch, "later", "", "in ten years", amqp.Table{"x-delay": tenYears.Milliseconds()})
	publish(t, ch, "", "committed", "prepared", amqp.Table{
		"x-transaction": "prepare", "x-transaction-id": "t", "x-check-after": 3_600_000, "x-check-limit": 1_000_000,
	})
	fillProtocols(t, m, "before the stop")
	m.stop()

	must(t, start(workingTree(t), m))
	ch = m.channel()
	must(t, ch.QueueBind("limited", "limited", "topics", false, nil))
	publish(t, ch, "topics", "all.x", large, nil)
	publish(t, ch, "", "unique", "by sequence", bySequence)
	publish(t, ch, "later", "", "in a second", amqp.Table{"x-delay": 1000})
	fillProtocols(t, m, "before the kill")
	m.kill()
}

func check(t *testing.T, m *machine) {
	conn, err := amqp.Dial(strings.Replace(m.url, "guest:guest", "ann:secret", 1) + "other")
	must(t, err)
	conn.Close()
	ch := m.channel()
	publish(t, ch, "topics", "all.x", "new", nil)
	for _, queue := range []string{"classic", "quorum", "subscription"} {
		expect(t, ch, queue, nil, "before the stop", large, "new")
	}
	expect(t, ch, "stream", fromStart, "acknowledged", "before the stop", large, "new")

	publish(t, ch, "topics", "limited", "dropped", nil)
	publish(t, ch, "topics", "limited", "kept", nil)
	expect(t, ch, "limited", nil, "kept")

	publish(t, ch, "", "unique", "duplicate", byID)
	publish(t, ch, "", "unique", "duplicate", bySequence)
	publish(t, ch, "", "unique", "new", nil)
	expect(t, ch, "unique", nil, "by sequence", "new")

	publish(t, ch, "", "committed", "before the commit", nil)
	publish(t, ch, "", "amq.transactions", "", amqp.Table{"x-transaction": "commit", "x-transaction-id": "t"})
	expect(t, ch, "committed", nil, "before the commit", "prepared")

	expect(t, ch, "due", nil, "in a second")
	wait.Until(t, "a delayed message waits, or ten years have passed", func() bool {
		var later struct {
			Delayed int `json:"messages_delayed"`
		}
		must(t, m.api.Get(t.Context(), "/exchanges/%2F/later", &later))
		d, due, err := ch.Get("due", true)
		must(t, err)
		return later.Delayed == 1 || due && string(d.Body) == "in ten years"
	})
	m.mqctl(0, "All copies are intact", "verify")
}

// expect consumes and acknowledges the first messages of a queue, and compares their bodies.
func expect(t *testing.T, ch *amqp.Channel, queue string, arguments amqp.Table, bodies ...string) {
	t.Helper()
	must(t, ch.Qos(len(bodies), 0, false))
	deliveries, err := ch.Consume(queue, queue, false, false, false, false, arguments)
	must(t, err)
	for _, want := range bodies {
		select {
		case d := <-deliveries:
			if string(d.Body) != want {
				t.Fatalf("%s has %.40q, want %.40q", queue, d.Body, want)
			}
			must(t, d.Ack(false))
		case <-time.After(wait.Limit):
			t.Fatalf("%s lacks %.40q", queue, want)
		}
	}
	must(t, ch.Cancel(queue, false))
}

// writeArchive packs a data folder, without its sockets and the space that it reserves for a full disk.
func writeArchive(name, dir string) error {
	var packed bytes.Buffer
	compressor, _ := zstd.NewWriter(&packed, zstd.WithEncoderLevel(zstd.SpeedBetterCompression)) // valid options
	archive := tar.NewWriter(compressor)
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || name == "reserve" {
			return err
		}
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err == nil {
			err = archive.WriteHeader(&tar.Header{Name: name, Size: int64(len(data)), Mode: 0o600})
		}
		if err == nil {
			_, err = archive.Write(data)
		}
		return err
	})
	if err := errors.Join(err, archive.Close(), compressor.Close()); err != nil {
		return err
	}
	return os.WriteFile(name, packed.Bytes(), 0o644)
}

// readArchive unpacks a data folder. Most of its bytes are zeros at the ends of files, which become holes.
func readArchive(name, dir string) error {
	packed, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	decompressor, _ := zstd.NewReader(bytes.NewReader(packed)) // no options
	defer decompressor.Close()
	for archive := tar.NewReader(decompressor); ; {
		header, err := archive.Next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		file, data := filepath.Join(dir, header.Name), make([]byte, header.Size)
		_, err = io.ReadFull(archive, data)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(file), 0o700),
			os.WriteFile(file, bytes.TrimRight(data, "\x00"), 0o600), os.Truncate(file, header.Size))
		if err != nil {
			return err
		}
	}
}
