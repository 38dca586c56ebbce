package crash

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"

	mgmt "github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
)

// The streams of these tests have a chunk for each of so many messages. Message n has the offset n-1.
const chunks = 9

// victims are the messages that are damaged, by the names of their streams.
var victims = map[string]uint64{"first": 1, "middle": 5, "last": chunks}

// ends are the ways in which a broker ends before its files are damaged.
var ends = map[string]func(*process){"stop": (*process).stop, "kill": (*process).kill}

// sizeOf returns the size of the messages in a stream, in bytes. It tells the streams apart on disk.
func sizeOf(stream string) int { return 500 + 100*len(stream) }

// fillStreams declares the streams of victims and publishes their messages. Another stream follows them, because after
// a kill a damaged record at the very end of the log counts as a write that was cut short.
func fillStreams(p *process) {
	c := p.dial()
	defer c.Close()
	ch := p.channel(c)
	for _, name := range []string{"first", "middle", "last", "unharmed"} {
		if _, err := ch.QueueDeclare(name, true, false, false, false, streamArgs()); err != nil {
			p.t.Fatal(err)
		}
		for n := range uint64(chunks) {
			publishSure(p, ch, name, n+1, sizeOf(name))
		}
	}
}

// flipVictims flips a byte of each victim in the files of a broker that does not run.
func flipVictims(p *process) {
	p.t.Helper()
	var bodies [][]byte
	for name, n := range victims {
		bodies = append(bodies, body(n, sizeOf(name)))
	}
	flipBodies(p, 1<<20, bodies...)
}

// flipBodies flips a byte of each body, wherever it is within the given number of bytes at the beginning of a file.
func flipBodies(p *process, within int, bodies ...[]byte) {
	p.t.Helper()
	flipped, data := map[int]bool{}, make([]byte, within)
	err := filepath.WalkDir(p.dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		size, _ := f.ReadAt(data, 0)
		for i, want := range bodies {
			for at := 0; ; at++ {
				n := bytes.Index(data[at:max(at, size-1)], want)
				if n < 0 {
					break
				}
				at += n
				// A longer body begins with want too. One byte cannot tell, because a record begins with random bytes.
				if !bytes.HasPrefix(data[at+len(want):size], want[len(want)-16:]) {
					flipped[i] = true
					if _, err := f.WriteAt([]byte{^want[100]}, int64(at+100)); err != nil {
						return err
					}
				}
			}
		}
		return nil
	})
	if err != nil || len(flipped) != len(bodies) {
		p.t.Fatalf("only %v are damaged: %v", flipped, err)
	}
}

// extend is readStream after publishing message last.
func extend(p *process, stream string, from int64, last uint64) []streamRecord {
	p.t.Helper()
	c := p.dial()
	defer c.Close()
	publishSure(p, p.channel(c), stream, last, 0)
	return readStream(p, stream, from, last)
}

// upTo returns the records of the messages from 1 to last.
func upTo(last uint64) (list []streamRecord) {
	for n := range last {
		list = append(list, streamRecord{int64(n), n + 1})
	}
	return list
}

// checkSkipped checks the records of a stream whose victim is lost: all others are there, its offset is not used again,
// and the log has a range of offsets with it.
func checkSkipped(p *process, stream string, got []streamRecord) {
	p.t.Helper()
	victim := victims[stream]
	want := slices.Delete(upTo(chunks), int(victim-1), int(victim))
	if n := len(got) - 1; !slices.Equal(got[:n], want) || got[n].offset < chunks {
		p.t.Errorf("%s has %v, want %v and one with an offset from %d on", stream, got, want, chunks)
	}
	report := regexp.MustCompile(`skipped.*queue=` + stream + ` .*first_offset=(\d+) last_offset=(\d+)`)
	dropped := regexp.MustCompile("damaged message log.*queue=" + stream)
	// The log comes through a pipe, so the deliveries may overtake it.
	wait.Until(p.t, "the log reports the victim of "+stream, func() bool {
		for _, m := range report.FindAllStringSubmatch(p.log.String(), -1) {
			from, _ := strconv.ParseUint(m[1], 10, 64)
			to, _ := strconv.ParseUint(m[2], 10, 64)
			if from < victim && victim-1 <= to {
				return true
			}
		}
		// The store may drop the first chunk at the start. Its offsets cannot be told from those of retention.
		return victim == 1 && dropped.MatchString(p.log.String())
	})
}

// TestDamagedChunk flips a byte in chunks of a single node.
func TestDamagedChunk(t *testing.T) {
	t.Parallel()
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			p := newProcess(t, t.TempDir(), "")
			p.start()
			fillStreams(p)
			end(p)
			flipVictims(p)
			p.start()
			p.stop() // a second start must not forget the damage
			p.start()
			for stream := range victims {
				checkSkipped(p, stream, extend(p, stream, 0, chunks+1))
			}
		})
	}
}

// checkWhole publishes message last to each stream, and checks that the nodes deliver all messages up to it.
func checkWhole(nodes []*process, last uint64) {
	for stream := range victims {
		for i, n := range nodes {
			read := readStream
			if i == 0 {
				read = extend
			}
			if got := read(n, stream, 0, last); !slices.Equal(got, upTo(last)) {
				n.t.Errorf("%s has %v on %s", stream, got, n.addr)
			}
		}
	}
}

// leadAll makes the first node of a cluster lead all streams, with the given number of mirrors out of sync.
func leadAll(first *process, behind int) {
	api, err := mgmt.New(mgmt.Options{Dir: first.dir})
	if err != nil {
		first.t.Fatal(err)
	}
	defer api.Close()
	for stream := range victims {
		wait.UntilNil(first.t, "node 1 leads "+stream, func() error {
			first.mqctl("transfer_leadership", stream, "node1@test") // it fails until the node is in sync
			var q struct {
				Leader string
				Behind int `json:"mirrors_behind"`
			}
			err := api.Get(first.t.Context(), "/queues/%2F/"+stream, &q)
			if err == nil && (q.Leader != "node1@test" || q.Behind != behind) {
				err = fmt.Errorf("%+v", q)
			}
			return err
		})
	}
}

// TestDamagedCopy flips a byte in chunks of one node of a cluster. All nodes deliver all messages while that node
// follows, and when it leads.
func TestDamagedCopy(t *testing.T) {
	long.OnlyIn(t, "crash")
	t.Parallel()
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes := newCluster(t, 3, "")
			startAll(nodes)
			fillStreams(nodes[0])
			end(nodes[0])
			flipVictims(nodes[0])
			nodes[0].start()
			checkWhole(nodes, chunks+1)
			leadAll(nodes[0], 0)
			checkWhole(nodes, chunks+2)
		})
	}
}

// TestMirrorOfDamagedLeader has a leader with damaged chunks feed a mirror, which then has them without the node that
// had the only good copy.
func TestMirrorOfDamagedLeader(t *testing.T) {
	long.OnlyIn(t, "crash")
	t.Parallel()
	nodes := newCluster(t, 3, "")
	startAll(nodes)
	nodes[2].stop()
	fillStreams(nodes[0])
	nodes[0].stop()
	flipVictims(nodes[0])
	nodes[0].start()
	leadAll(nodes[0], 1)
	nodes[2].start()
	leadAll(nodes[0], 0)
	nodes[1].stop()
	checkWhole([]*process{nodes[2], nodes[0]}, chunks+1)
}
