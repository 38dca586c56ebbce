package crash

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	mgmt "github.com/warrenmq/warren/internal/mgmt/client"

	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/program"
)

var soakFor = flag.Duration("soak", 0, "how long the clients of TestSoak work; 0: each does a few things")

// TestSoak runs clients that use all kinds of operations on many queues and streams that are declared and deleted. The
// broker's use of memory, files and disk levels off while they work, and returns to the initial values afterwards.
func TestSoak(t *testing.T) {
	needs.Protocols(t, needs.AMQP10, needs.Kafka)
	t.Parallel() // the usual form mostly waits until the broker has given back what it has used
	s := &soak{t: t, queues: 1000, stop: make(chan struct{})}
	clients, visits := 80, math.MaxInt
	if *soakFor == 0 {
		s.queues, clients, visits = 50, 12, 1
	}
	s.p = newProcess(t, t.TempDir(), "")
	s.p.listenForStreams()
	s.kafkaAddr = s.p.listenForKafka()
	s.p.start()
	api, err := mgmt.New(mgmt.Options{Dir: s.p.dir})
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	s.api = api

	s.each(s.declare)
	s.each(s.remove) // so that the first measurement includes the little that deleted definitions leave behind
	before := s.look()
	t.Logf("%8s %s", "time", headline)
	t.Logf("%8s %s", "before", before)

	s.each(s.declare)
	began := time.Now()
	var work sync.WaitGroup
	for k := range clients {
		visit := s.visit
		switch k % 4 {
		case 0:
			visit = s.visitStreams
		case 1:
			visit = s.visitLinks
		}
		if k%16 == 2 {
			visit = s.visitKafka
		}
		work.Go(func() {
			for i := 0; i < visits && !s.over(); i++ {
				visit()
			}
		})
	}
	var taken []usage
	if *soakFor > 0 {
		for every := time.NewTicker(*soakFor / 60); time.Since(began) < *soakFor; <-every.C {
			u := s.look()
			taken = append(taken, u)
			t.Logf("%8s %s", time.Since(began).Round(time.Second), u)
		}
		close(s.stop)
	}
	work.Wait()
	s.levels(taken)

	s.rollBack()
	s.each(s.remove)
	after, late := s.look(), time.Now().Add(5*time.Minute)
	// The overview's numbers are some seconds old, which the short run does not wait for.
	for ; !after.within(before, 1.2) || *soakFor > 0 && after.messages != 0; after = s.look() {
		if time.Now().After(late) {
			t.Error("it does not go back to what it was")
			break
		}
		<-time.After(5 * time.Second) // constant polling would keep the broker from returning memory
	}
	t.Logf("%8s %s", "after", after)
}

// A soak is a broker with many queues and the clients that use them.
type soak struct {
	t      *testing.T
	p      *process
	api    *mgmt.Client
	queues int
	stop   chan struct{} // ends the clients

	kafkaAddr string

	numbers atomic.Int64 // for sequence numbers and the ids of transactions
}

func (s *soak) over() bool {
	select {
	case <-s.stop:
		return true
	default:
		return false
	}
}

// usage is the resources that the broker uses.
type usage struct {
	memory     int64 // bytes, without pages of files
	files      int64
	goroutines int64
	disk       int64 // bytes

	messages int64 // of all queues
}

const headline = " memory MiB   files  goroutines   disk MiB   messages"

func (u usage) String() string {
	return fmt.Sprintf("%11d %7d %11d %10d %10d", u.memory>>20, u.files, u.goroutines, u.disk>>20, u.messages)
}

// slack is the difference between two usages that is always tolerated.
var slack = usage{memory: 48 << 20, files: 20, goroutines: 50, disk: 256 << 20}

// within reports whether u is at most times o. Memory counts only in a long run, because the broker needs
// minutes to return it, and not with the race detector, which needs memory of its own.
func (u usage) within(o usage, times float64) bool {
	if *soakFor == 0 || program.Race() {
		u.memory = 0
	}
	for _, v := range [][3]int64{{u.memory, o.memory, slack.memory}, {u.files, o.files, slack.files},
		{u.goroutines, o.goroutines, slack.goroutines}, {u.disk, o.disk, slack.disk}} {
		if float64(v[0]) > times*float64(v[1])+float64(v[2]) {
			return false
		}
	}
	return true
}

// mean returns the average of several usages.
func mean(taken []usage) (m usage) {
	for _, u := range taken {
		m.memory += u.memory
		m.files += u.files
		m.goroutines += u.goroutines
		m.disk += u.disk
	}
	n := int64(max(len(taken), 1))
	return usage{memory: m.memory / n, files: m.files / n, goroutines: m.goroutines / n, disk: m.disk / n}
}

// levels checks that the broker used no more in the last quarter of the time than in the one before.
func (s *soak) levels(taken []usage) {
	quarter := len(taken) / 4
	last, before := mean(taken[3*quarter:]), mean(taken[2*quarter:3*quarter])
	if !last.within(before, 1.2) {
		s.t.Errorf("it does not level off: on average\n%s\n%s in the third quarter of the time\n%s in the last",
			headline, before, last)
	}
}

// look measures the broker's usage.
func (s *soak) look() usage {
	s.t.Helper()
	u := usage{memory: s.p.resident()}
	fds, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", s.p.cmd.Process.Pid))
	if err != nil {
		s.t.Fatal(err)
	}
	u.files = int64(len(fds))
	err = filepath.WalkDir(s.p.dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err == nil {
			u.disk += info.Sys().(*syscall.Stat_t).Blocks * 512
		}
		return err
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // files are created and deleted meanwhile
		s.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), startTimeout)
	defer cancel()
	var runtime struct{ Goroutines int64 }
	var overview struct {
		Totals struct{ Messages int64 } `json:"queue_totals"`
	}
	err = errors.Join(s.api.Get(ctx, "/overview", &overview), s.api.Get(ctx, "/warren/stuck", &runtime))
	if err != nil {
		s.t.Fatal(err)
	}
	u.goroutines, u.messages = runtime.Goroutines, overview.Totals.Messages
	return u
}

// each calls f with a channel and the number of each queue.
func (s *soak) each(f func(ch *client.Channel, i int) error) {
	s.t.Helper()
	c := s.p.dial()
	defer c.Close()
	ch := s.p.channel(c)
	for i := range s.queues {
		if err := f(ch, i); err != nil {
			s.t.Fatal(err)
		}
	}
}

func soakQueue(i int) string { return fmt.Sprintf("soak.%d", i) }

// declare declares queue i: there are many kinds, and all have a limit. Queue 0 gets the dead letters of the others.
func (s *soak) declare(ch *client.Channel, i int) error {
	if s.isStream(i) {
		return s.declareStream(ch, i)
	}
	if s.isSubscription(i) {
		return s.declareSubscription(ch, i)
	}
	args := client.Table{
		"x-max-length-bytes": int32(300_000), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": soakQueue(0),
	}
	switch i % 10 {
	case 0:
		args = client.Table{"x-max-length-bytes": int32(3_000_000)}
	case 1:
		args["x-max-priority"] = int32(5)
	case 2:
		args["x-message-ttl"] = int32(2000)
	case 3:
		args["x-max-length"] = int32(20)
	case 4:
		args["x-delivery-limit"] = int32(3)
	case 5:
		args["x-single-active-consumer"] = true
	case 6:
		args["x-overflow"] = "reject-publish"
	}
	if s.keepsAcked(i) {
		args["x-keep-acked"] = "3s"
	}
	maps.Copy(args, soakFeatures[i/7%len(soakFeatures)])
	if _, err := ch.QueueDeclare(soakQueue(i), i%3 != 0, false, false, false, args); err != nil {
		return err
	}
	return s.bindToDedupExchange(ch, i)
}

func (s *soak) remove(ch *client.Channel, i int) error {
	if i%queuesPerExchange == 0 {
		if err := ch.ExchangeDelete(soakDedupExchange(i), false, false); err != nil {
			return err
		}
	}
	_, err := ch.QueueDelete(soakQueue(i), false, false, false)
	return err
}

// A line is a client's connection, which may stop reading.
type line struct {
	net.Conn
	deaf sync.Mutex // held while the client does not read
}

func (l *line) Read(b []byte) (int, error) {
	l.deaf.Lock()
	defer l.deaf.Unlock()
	return l.Conn.Read(b)
}

// visit is the work of one connection. An error such as a queue that was deleted closes the channel: this is part of
// the test.
func (s *soak) visit() {
	var l *line
	c, err := client.DialConfig("amqp://guest:guest@"+s.p.addr+"/", client.Config{
		Locale:    "en_US",
		Heartbeat: startTimeout, // clients may have to wait on a busy machine
		Dial: func(network, addr string) (net.Conn, error) {
			nc, err := net.DialTimeout(network, addr, startTimeout)
			l = &line{Conn: nc}
			return l, err
		},
	})
	if err != nil {
		s.t.Errorf("a client cannot connect: %v", err)
		return
	}
	defer c.Close()
	closed := c.NotifyClose(make(chan *client.Error, 1))
	for range 1 + rand.IntN(20) {
		ch, err := c.Channel()
		if err != nil {
			c.Close()
			// the library may send a publish after its own close-ok
			if e := <-closed; e == nil || e.Code != client.ChannelError {
				s.t.Errorf("a client cannot open a channel: %v; why its connection was closed: %v", err, e)
			}
			return
		}
		acts := []func(ch *client.Channel) error{
			s.publish, s.publish, s.publish, s.transact, s.consume, s.consume, s.consume, s.read, s.get, s.renew,
			s.publishWithIDs, s.decide, s.choose, s.rewind,
		}
		if acts[rand.IntN(len(acts))](ch) == nil && rand.IntN(2) == 0 {
			ch.Close()
		}
	}
	switch rand.IntN(4) {
	case 0:
		l.Conn.Close() // without the closing handshake
	case 1:
		l.deaf.Lock()
		s.pause(time.Second)
		l.deaf.Unlock()
	}
}

// pause waits for d or for the end of the soak.
func (s *soak) pause(d time.Duration) {
	select {
	case <-s.stop:
	case <-time.After(d):
	}
}

func (s *soak) any() string { return soakQueue(rand.IntN(s.queues)) }

// message returns a message of 10 B to 1 MB: as many have 10 to 100 bytes as have 100 to 1,000.
func (s *soak) message() client.Publishing {
	m := client.Publishing{
		Body:         make([]byte, int(math.Pow(10, 1+5*rand.Float64()))),
		DeliveryMode: uint8(1 + rand.IntN(2)),
		Priority:     uint8(rand.IntN(6)),
	}
	if rand.IntN(10) == 0 {
		m.Expiration = "500"
	}
	if rand.IntN(10) == 0 {
		m.Headers = client.Table{"text": strings.Repeat("x", rand.IntN(1000)), "n": int32(7)}
	}
	return m
}

func (s *soak) publish(ch *client.Channel) error {
	confirms := rand.IntN(2) == 0
	if confirms {
		if err := ch.Confirm(false); err != nil {
			return err
		}
	}
	var last *client.DeferredConfirmation
	for range 1 + rand.IntN(100) {
		d, err := ch.PublishWithDeferredConfirm("", s.any(), rand.IntN(10) == 0, false, s.message())
		if err != nil {
			return err
		}
		last = d
	}
	if confirms {
		ctx, cancel := context.WithTimeout(s.t.Context(), startTimeout)
		defer cancel()
		_, err := last.WaitContext(ctx)
		return err
	}
	return nil
}

// transact publishes and acknowledges in a transaction, which it commits, rolls back or leaves open.
func (s *soak) transact(ch *client.Channel) error {
	if err := ch.Tx(); err != nil {
		return err
	}
	for range 1 + rand.IntN(5) {
		for range rand.IntN(20) {
			if err := ch.Publish("", s.any(), false, false, s.message()); err != nil {
				return err
			}
		}
		if d, ok, err := ch.Get(s.ordinary(), false); err != nil {
			return err
		} else if ok {
			d.Ack(false)
		}
		switch rand.IntN(4) {
		case 0:
			return nil
		case 1:
			if err := ch.TxRollback(); err != nil {
				return err
			}
		default:
			if err := ch.TxCommit(); err != nil {
				return err
			}
		}
	}
	return nil
}

// consume settles the messages of some queues in all ways, and leaves some unsettled.
func (s *soak) consume(ch *client.Channel) error {
	if err := ch.Qos(rand.IntN(100), 0, rand.IntN(4) == 0); err != nil {
		return err
	}
	noAck := rand.IntN(4) == 0
	return s.receive(noAck, func() (<-chan client.Delivery, error) {
		return ch.Consume(s.ordinary(), "", noAck, false, false, false, nil)
	})
}

// receive starts some consumers with subscribe, and takes their deliveries for up to a second.
func (s *soak) receive(noAck bool, subscribe func() (<-chan client.Delivery, error)) error {
	list := make(chan client.Delivery)
	done := make(chan struct{})
	defer close(done)
	for range 1 + rand.IntN(10) {
		from, err := subscribe()
		if err != nil {
			return err
		}
		go func() { // ends with the channel, or with the connection
			for d := range from {
				select {
				case list <- d:
				case <-done:
				}
			}
		}()
	}
	wait := time.After(time.Duration(rand.IntN(1000)) * time.Millisecond)
	for {
		select {
		case <-wait:
			return nil
		case <-s.stop:
			return nil
		case d := <-list:
			if noAck {
				continue
			}
			var err error
			switch k := rand.IntN(20); {
			case k == 0: // stays unacknowledged
			case k < 3:
				err = d.Nack(rand.IntN(2) == 0, true)
			case k < 5:
				err = d.Reject(rand.IntN(2) == 0)
			default:
				err = d.Ack(k > 15)
			}
			if err != nil {
				return err
			}
		}
	}
}

func (s *soak) get(ch *client.Channel) error {
	for range rand.IntN(20) {
		d, ok, err := ch.Get(s.ordinary(), false)
		if err != nil {
			return err
		}
		if ok && rand.IntN(3) > 0 {
			if err := d.Ack(false); err != nil {
				return err
			}
		}
	}
	return ch.Nack(0, true, true) // all remaining ones
}

// renew purges a queue, deletes and redeclares it, or uses a new exclusive one, which is deleted with the connection.
func (s *soak) renew(ch *client.Channel) error {
	i := rand.IntN(s.queues)
	switch rand.IntN(3) {
	case 0:
		_, err := ch.QueuePurge(s.ordinary(), false)
		return err
	case 1:
		if err := s.remove(ch, i); err != nil {
			return err
		}
		return s.redeclare(ch, i)
	}
	q, err := ch.QueueDeclare("", false, false, true, false, nil)
	if err != nil {
		return err
	}
	for range rand.IntN(20) {
		if err := ch.Publish("", q.Name, false, false, s.message()); err != nil {
			return err
		}
	}
	return nil
}
