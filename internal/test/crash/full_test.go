package crash

import (
	"os"
	"syscall"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/wait"
)

// smallDisk mounts a file system of the given size until the test ends, and skips the test where that is not permitted.
func smallDisk(t *testing.T, size string) string {
	dir, err := os.MkdirTemp("", "crash-disk-")
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); err != nil {
		os.Remove(dir)
		t.Skipf("needs root, to mount a small disk: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Errorf("unmount %s: %v", dir, err)
			syscall.Unmount(dir, syscall.MNT_DETACH)
		}
		os.Remove(dir)
	})
	return dir
}

const fillSize = 256 << 10 // size in bytes of the messages that fill a disk

// TestDiskAlarm publishes until the broker finds too little free space on the disk and blocks publishers; TestFullDisk,
// with a limit of one byte, publishes until writes fail. In both, all confirmed messages are available, consuming them
// frees space, and the broker accepts messages again without a restart.
func TestDiskAlarm(t *testing.T) { fillDisk(t, "disk_free_limit.absolute = 100MB\n", 4) }

func TestFullDisk(t *testing.T) { fillDisk(t, "disk_free_limit.absolute = 1\n", 12) }

// fillDisk does so with at most window unconfirmed messages, because the alarm checks the disk once a second. Their
// size is less than the 4 MiB that the broker reads from a blocked connection; otherwise the connection could not be
// closed.
func fillDisk(t *testing.T, limit string, window int) {
	p := newProcess(t, smallDisk(t, "400m"), "warren.cache_bytes = 1MiB\n"+limit)
	p.start()
	c := p.dial()
	defer func() { c.Close() }()
	ch := p.channel(c)
	if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	q := newTopic("q", "", "", nil)
	why := publishUntilRefused(t, p, q, window)
	confirmed := 0
	for _, m := range q.msgs {
		if m.confirmed {
			confirmed++
		}
	}
	t.Logf("%d messages of %d KiB confirmed, then %s", confirmed, fillSize>>10, why)

	// Consumers continue, and free space.
	found := read(t, ch, "q", false, nil)
	q.compare(t, found, time.Now(), true)
	if err := ch.Ack(0, true); err != nil {
		t.Fatal(err)
	}
	q.done(found)
	begin := time.Now()
	wait.Until(t, "publishes are taken again", func() bool { return publishOne(p, q) })
	t.Logf("publishes are taken again %v later", time.Since(begin))
	p.kill()
	end := time.Now().Add(ackWindow) // the acknowledgements are on disk, otherwise there would be no free space
	p.start()
	c.Close()
	c = p.dial()
	q.compare(t, read(t, p.channel(c), "q", false, nil), end, false)
}

// publishUntilRefused publishes until the broker accepts no more, and returns how it refused.
func publishUntilRefused(t *testing.T, p *process, q *topic, window int) string {
	c := p.dial()
	defer c.Close()
	ch := p.channel(c)
	blocked := c.NotifyBlocked(make(chan client.Blocking, 10))
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	confirms := ch.NotifyPublish(make(chan client.Confirmation, window))
	slots := make(chan struct{}, window)
	stop := make(chan struct{})
	done := make(chan struct{})
	go func() { // ends when stop is closed, or with the connection
		defer close(done)
		for {
			select {
			case slots <- struct{}{}:
			case <-stop:
				return
			}
			n := q.published(false)
			m := client.Publishing{DeliveryMode: client.Persistent, Body: body(n, fillSize)}
			if ch.Publish("", "q", false, false, m) != nil {
				return
			}
		}
	}()
	defer func() {
		close(stop)
		c.Close()
		<-done
	}()
	late := time.After(5 * time.Minute)
	for {
		select {
		case n := <-confirms:
			q.confirm(n.DeliveryTag, n.Ack)
			if !n.Ack {
				return "basic.nack"
			}
			<-slots
		case b := <-blocked:
			if b.Active {
				return "connection.blocked: " + b.Reason
			}
		case <-late:
			t.Fatal("the disk is not full")
		}
	}
}

// publishOne reports whether the broker accepts a message.
func publishOne(p *process, q *topic) bool {
	c := p.dial()
	defer c.Close()
	ch := p.channel(c)
	blocked := c.NotifyBlocked(make(chan client.Blocking, 10))
	if ch.Confirm(false) != nil {
		return false
	}
	n := q.published(false)
	confirms := ch.NotifyPublish(make(chan client.Confirmation, 1))
	m := client.Publishing{DeliveryMode: client.Persistent, Body: body(n, fillSize)}
	if ch.Publish("", "q", false, false, m) != nil {
		return false
	}
	select {
	case m := <-confirms:
		q.confirm(n, m.Ack)
		return m.Ack
	case <-blocked:
		return false
	case <-time.After(5 * time.Second):
		return false
	}
}
