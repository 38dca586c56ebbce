package crash

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/hosts"
	"github.com/warrenmq/warren/internal/test/long"
)

// rounds returns how often the broker is killed.
func rounds(t *testing.T) int {
	if v := os.Getenv("WARREN_CRASH_ROUNDS"); v != "" {
		n, err := strconv.Atoi(v)
		if err != nil {
			t.Fatalf("WARREN_CRASH_ROUNDS: %v", err)
		}
		return n
	}
	return long.Pick(orderly, 20)
}

// Every fifth end of the broker is an orderly stop: after it no message may be missing or delivered twice.
const orderly = 5

// TestKill kills the broker under load several times, and checks each time that all messages and definitions are as
// they should be.
func TestKill(t *testing.T) {
	p := newProcess(t, t.TempDir(), littleMemory)
	killAgain(t, p, rounds(t), p.kill)
}

// TestPowerCut does the same with power cuts of the machine: data that the disk has not synced are lost.
func TestPowerCut(t *testing.T) {
	net, err := hosts.NewNetwork()
	if err != nil {
		t.Skipf("needs root, and apt-get install iproute2 nftables: %v", err)
	}
	t.Cleanup(net.Close)
	host, err := net.Add("host", "10.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	disk, err := host.NewDisk(filepath.Join(t.TempDir(), "disk"), dir, 4<<30)
	if err != nil {
		t.Skipf("needs root, loop devices, and apt-get install e2fsprogs: %v", err)
	}
	p := newProcess(t, dir, littleMemory)
	p.host = host
	killAgain(t, p, max(3, (rounds(t)+3)/4), func() {
		if err := disk.Cut(p.cmd.Process); err != nil {
			t.Fatal(err)
		}
		p.kill()
		if err := disk.Restore(); err != nil {
			t.Fatal(err)
		}
	})
}

// littleMemory limits the memory for messages, so that some are on disk only.
const littleMemory = "warren.cache_bytes = 256KiB\n"

// roundMessages is the least number of messages in a round. With 2 kB on average, five rounds fill a segment of the
// log however slow the machine is.
const roundMessages = 8000

func killAgain(t *testing.T, p *process, rounds int, kill func()) {
	p.start()
	s := newScene(t, p)
	s.declare()
	var slowest, slowestClean time.Duration
	for round := 1; round <= rounds && !t.Failed(); round++ {
		s.begin()
		s.await(roundMessages)
		<-time.After(time.Duration(100+rand.IntN(long.Pick(700, 2000))) * time.Millisecond)
		clean := round%orderly == 0
		if clean {
			s.rest()
			p.stop()
		} else {
			kill()
		}
		end := time.Now()
		if !clean {
			s.abandon()
		}
		p.start()
		if clean {
			slowestClean = max(slowestClean, p.started)
		} else {
			slowest = max(slowest, p.started)
		}
		s.check(end, clean, round%3 == 0)
		if t.Failed() {
			t.Logf("in round %d", round)
		}
	}
	t.Logf("%d messages; slowest start %v after a kill, %v after SIGTERM", s.published(), slowest, slowestClean)
	p.stop()
}
