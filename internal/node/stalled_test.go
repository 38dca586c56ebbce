package node

import (
	"bytes"
	"errors"
	"net"
	"path/filepath"
	"runtime/debug"
	"sync/atomic"
	"syscall"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/bubble"
)

// An unreadableDisk is the real file system, but fails the reads of a queue's recovery while it is broken.
type unreadableDisk struct {
	machine.Disk
	broken, failed atomic.Bool
}

func (d *unreadableDisk) Open(name string) (machine.File, error) {
	f, err := d.Disk.Open(name)
	return unreadableFile{f, d}, err
}

type unreadableFile struct {
	machine.File
	disk *unreadableDisk
}

func (f unreadableFile) ReadAt(p []byte, off int64) (int, error) {
	if f.disk.broken.Load() && bytes.Contains(debug.Stack(), []byte(".Recover(")) {
		f.disk.failed.Store(true)
		return 0, syscall.EIO
	}
	return f.File.ReadAt(p, off)
}

// A start fails on a busy port while a queue's recovery waits for the disk. It ends, and takes no message for lost.
func TestFailedStartDuringAStalledRecovery(t *testing.T) {
	for name, cluster := range map[string]config.Cluster{
		"single node": config.Default().Cluster,
		"cluster":     {Secret: "a secret of the tests alone", Listen: "127.0.0.1:0", Role: config.DiskNode, Size: 1},
	} {
		bubble.Subtest(t, name, func(t *testing.T) { testFailedStart(t, cluster) })
	}
}

func testFailedStart(t *testing.T, cluster config.Cluster) {
	cfg, m := settings(t), bubble.Machine(t)
	disk := &unreadableDisk{Disk: m.Disk}
	cfg.Cluster, m.Disk, m.SegmentSize = cluster, disk, 1<<20
	n, err := Start(t.Context(), m, cfg, logging.New())
	must(t, err)
	defer n.Close()
	ch := dial(t, n)
	_, err = ch.QueueDeclare("q", true, false, false, false, client.Table{"x-max-priority": 3})
	must(t, err, ch.Confirm(false))
	for range 300 { // several segments: the priorities of the last one are in memory
		p := client.Publishing{DeliveryMode: client.Persistent, Priority: 1, Body: make([]byte, 10_000)}
		d, err := ch.PublishWithDeferredConfirm("", "q", false, false, p)
		must(t, err)
		d.Wait()
	}
	must(t, n.StopApp())

	busy, err := m.Network.Listen(net.ListenConfig{}, cfg.Listeners[0].Addr)
	must(t, err)
	disk.broken.Store(true)
	if err := n.StartApp(); !errors.Is(err, syscall.EADDRINUSE) || !disk.failed.Load() {
		t.Errorf("the start ends with %v; a read has failed: %v", err, disk.failed.Load())
	}
	v, err := n.broker.VHost("/")
	must(t, err)
	for q := range v.QueueParts() {
		q.Stop() // waits for the recovery
	}
	disk.broken.Store(false)
	must(t, busy.Close(), n.StartApp())
	if q, err := dial(t, n).QueueDeclarePassive("q", true, false, false, false, nil); q.Messages != 300 {
		t.Errorf("%d messages are left, %v", q.Messages, err)
	}
	n.Close()
	if text, _ := disk.ReadFile(filepath.Join(cfg.DataDir, folder.DamageFile)); len(text) > 0 {
		t.Errorf("damage is recorded: %s", text)
	}
}
