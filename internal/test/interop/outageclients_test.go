package interop

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// An outageClient is an application with a publisher and a consumer. testdata/clients/README.md describes its program.
type outageClient struct {
	title, name, protocol string
	// prepare builds the program, and returns the function that starts it. The program runs until t ends.
	prepare    func(t *testing.T, name string) (start func(addresses []string) *journal)
	retriesAll bool // the library repeats each publish that can succeed later, so none may fail
}

var outageClients = []outageClient{
	{"pika", "pika", "AMQP", outageProgram(pythonClient("pika", nil)), false},
	{"qpid-jms, `failover:`", "jms", "AMQP", outageProgram(qpidJMS), false},
	{"Paho, MQTT 3.1.1", "paho3", "MQTT", outageProgram(pythonClient("paho-mqtt", nil)), true},
	{"Paho, MQTT 5", "paho5", "MQTT", outageProgram(pythonClient("paho-mqtt", nil)), false},
	{"MQTT.js", "mqttjs", "MQTT", outageProgram(nodeClient("mqtt.js", nil)), false},
	{"stomp.py", "stomp", "STOMP", outageProgram(pythonClient("stomp.py", nil)), false},
	{"franz-go", "franz", "KAFKA", prepareFranz, true},
	{"librdkafka", "rdkafka", "KAFKA", outageProgram(pythonClient("confluent-kafka", nil)), true},
}

// outageProgram returns outageClient.prepare for the second program in the folder of c.
func outageProgram(c client) func(*testing.T, string) func([]string) *journal {
	return func(t *testing.T, name string) func([]string) *journal {
		argv, env := c.prepare(t), programEnv
		switch main := &argv[len(argv)-1]; filepath.Ext(*main) {
		case ".py":
			*main = filepath.Join(sources, c.name, "outage.py")
		case ".js":
			env = []string{"NODE_PATH=" + filepath.Join(filepath.Dir(*main), "node_modules")}
			*main = filepath.Join(sources, c.name, "outage.js")
		default:
			*main = "Outage"
		}
		return func(addresses []string) *journal {
			return startOutageProgram(t, env, slices.Concat(argv, []string{name}, addresses))
		}
	}
}

func startOutageProgram(t *testing.T, env, argv []string) *journal {
	cmd, j := command(t.Context(), t.TempDir(), env, argv), newJournal()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	output, _ := cmd.StdoutPipe() // an error is also one of Start
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var reader sync.WaitGroup
	reader.Go(func() { // ends with the program
		for lines := bufio.NewScanner(output); lines.Scan(); {
			j.record(lines.Text())
		}
	})
	t.Cleanup(func() {
		reader.Wait()
		cmd.Wait() // it was killed
		if t.Failed() && stderr.Len() > 0 {
			t.Logf("%v:\n%s", argv, lastLines(stderr.String(), 20))
		}
	})
	return j
}

// prepareFranz is outageClient.prepare for franz-go, which runs in this process.
func prepareFranz(t *testing.T, topic string) func([]string) *journal {
	return func(addresses []string) *journal {
		c, err := kgo.NewClient(kgo.SeedBrokers(addresses...), kgo.DefaultProduceTopic(topic),
			kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic))
		if err != nil {
			t.Fatal(err)
		}
		ctx, j := t.Context(), newJournal()
		var tasks sync.WaitGroup // they end with ctx
		tasks.Go(func() { produceNumbers(ctx, c, j) })
		tasks.Go(func() {
			for ctx.Err() == nil {
				fetches := c.PollFetches(ctx)
				fetches.EachError(func(_ string, _ int32, err error) {
					summary, _, _ := strings.Cut(err.Error(), ":") // the rest has addresses
					j.record("told " + summary)
				})
				fetches.EachRecord(func(r *kgo.Record) { j.record("got " + string(r.Value)) })
			}
		})
		t.Cleanup(func() { tasks.Wait(); c.Close() })
		return j
	}
}

func produceNumbers(ctx context.Context, c *kgo.Client, j *journal) {
	for n := 1; ctx.Err() == nil; n++ {
		j.record(fmt.Sprint("sent ", n))
		c.Produce(ctx, kgo.StringRecord(strconv.Itoa(n)), func(_ *kgo.Record, err error) {
			if err != nil {
				j.record(fmt.Sprintf("failed %d %v", n, err))
			} else {
				j.record(fmt.Sprint("confirmed ", n))
			}
		})
		<-time.After(200 * time.Millisecond)
	}
}

// A journal has what an application has reported.
type journal struct {
	mu        sync.Mutex   // guards the fields below
	sent      int          // the last number
	outcomes  map[int]bool // by number: whether the message is confirmed
	confirmed []int
	got       []int
	notices   notices
}

// notices are what an application has seen of a fault.
type notices struct {
	reconnected bool
	failed      int            // publishes
	told        map[string]int // how often, by error
}

const wentOn = "went on"

// String returns the cell of the table.
func (n notices) String() string {
	var errors []string
	for _, text := range slices.Sorted(maps.Keys(n.told)) {
		errors = append(errors, fmt.Sprintf("%d × %s", n.told[text], text))
	}
	switch {
	case errors != nil:
		return "told: " + strings.Join(errors, ", ")
	case n.reconnected:
		return "reconnected"
	}
	return wentOn
}

func newJournal() *journal {
	return &journal{outcomes: map[int]bool{}, notices: notices{told: map[string]int{}}}
}

// record adds a line of the application's output.
func (j *journal) record(line string) {
	event, rest, _ := strings.Cut(line, " ")
	number, reason, _ := strings.Cut(rest, " ")
	n, _ := strconv.Atoi(number) // 0 is the number of no message
	j.mu.Lock()
	defer j.mu.Unlock()
	switch event {
	case "sent":
		j.sent = n
	case "confirmed":
		j.outcomes[n], j.confirmed = true, append(j.confirmed, n)
	case "failed":
		j.outcomes[n] = false
		j.notices.failed++
		j.notices.told[reason]++
	case "got":
		j.got = append(j.got, n)
	case "reconnecting":
		j.notices.reconnected = true
	default:
		j.notices.told[cmp.Or(rest, line)]++
	}
}

func (j *journal) lastSent() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.sent
}

func (j *journal) countConfirmed() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.confirmed)
}

// takeNotices returns the notices since the last call.
func (j *journal) takeNotices() notices {
	j.mu.Lock()
	defer j.mu.Unlock()
	n := j.notices
	j.notices = notices{told: map[string]int{}}
	return n
}

// awaitRecovery returns the result of check as soon as that is nil, or at the deadline.
func (j *journal) awaitRecovery(after int, deadline time.Time) error {
	for {
		if err := j.check(after); err == nil || time.Now().After(deadline) {
			return err
		}
		<-time.After(50 * time.Millisecond)
	}
}

// check returns nil if ten messages with numbers above after are confirmed, all earlier messages have an outcome, and
// the consumer has got these messages in the order of their confirms. It may have got any message more than once. The
// order of the numbers does not count, because Paho may send a new message before it repeats the old ones.
func (j *journal) check(after int) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	last := 0
	for later := 0; later < 10; {
		last++
		confirmed, answered := j.outcomes[last]
		if !answered {
			return fmt.Errorf("message %d has no outcome; %d are sent", last, j.sent)
		} else if confirmed && last > after {
			later++
		}
	}
	rest := j.got
	for _, n := range j.confirmed {
		switch i := slices.Index(rest, n); {
		case n > last:
		case i >= 0:
			rest = rest[i+1:]
		case slices.Contains(j.got, n):
			return fmt.Errorf("message %d is out of order: confirmed %v, got %v", n, j.confirmed, j.got)
		default:
			return fmt.Errorf("the confirmed message %d has not arrived; %d have", n, len(j.got))
		}
	}
	return nil
}
