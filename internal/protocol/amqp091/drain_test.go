package amqp091

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// Publishes that connection.close has overtaken still arrive. Other methods are ignored, and nothing is answered.
func TestPublishesAfterClose(t *testing.T) {
	publish := func(ch amqp.ChannelID, bodies ...string) func(*raw) {
		return func(r *raw) {
			for _, b := range bodies {
				r.publish(ch, "", "q", true, b)
			}
		}
	}
	send := func(ch amqp.ChannelID, m amqp.Method) func(*raw) { return func(r *raw) { r.send(ch, m) } }
	body := func(part string) func(*raw) {
		return func(r *raw) { r.out = amqp.AppendFrame(r.out, amqp.FrameBody, 1, []byte(part)) }
	}
	all := func(parts ...func(*raw)) func(*raw) {
		return func(r *raw) {
			for _, f := range parts {
				f(r)
			}
		}
	}
	begin := all(send(1, &amqp.BasicPublish{RoutingKey: "q"}), func(r *raw) {
		r.out = amqp.AppendFrame(r.out, amqp.FrameHeader, 1, amqp.AppendHeader(nil, &amqp.Properties{}, 4))
	})
	const overtook = "connection.close came before "
	for _, tt := range []struct {
		name        string
		first, then func(*raw) // before and after connection.close
		arrive      []string
		log         string
	}{
		{"channels that are open", publish(1, "1"), all(publish(2, "2", "3"), publish(1, "4")),
			[]string{"1", "2", "3", "4"}, ""},
		{"a message of which a part came before", all(begin, body("ha")), all(publish(2, "other"), body("lf")),
			[]string{"other", "half"}, ""},
		{"a channel in confirm mode", all(send(1, &amqp.ConfirmSelect{NoWait: true}), publish(1, "1")), publish(1, "2"),
			[]string{"1", "2"}, ""},
		{"unroutable messages are not returned", nil,
			all(func(r *raw) { r.publish(1, "", "nowhere", true, "lost") }, publish(1, "1")), []string{"1"}, ""},
		{"a channel that was never open", nil, all(publish(3, "1"), publish(1, "2")), []string{"2"},
			overtook + "1 methods that were not carried out, the first of them basic.publish"},
		{"declarations, and what ends with the connection anyway", nil,
			all(send(1, &amqp.QueueDelete{Queue: "q"}), send(1, &amqp.BasicQos{PrefetchCount: 1}), publish(1, "1")),
			[]string{"1"},
			overtook + "1 methods that were not carried out, the first of them queue.delete"},
		{"a transaction", send(1, &amqp.TxSelect{}), all(publish(1, "1"), send(1, &amqp.TxCommit{})), nil,
			overtook + "2 methods that were not carried out, the first of them basic.publish"},
		{"a channel that becomes transactional", nil,
			all(publish(1, "1"), send(1, &amqp.TxSelect{}), publish(1, "2")), []string{"1"},
			overtook + "1 methods that were not carried out, the first of them basic.publish"},
		{"a channel that was closed", nil,
			all(publish(1, "1"), send(1, &amqp.ChannelClose{}), publish(1, "2"), publish(2, "3")),
			[]string{"1", "3"}, overtook + "1 methods that were not carried out, the first of them basic.publish"},
		{"a refused publish ends its channel", nil,
			all(publish(1, "1"), func(r *raw) { r.publish(1, "missing", "q", false, "2") }, publish(1, "3"),
				publish(2, "4")),
			[]string{"1", "4"}, overtook + "2 methods that were not carried out, the first of them basic.publish"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			log := newRecord()
			h := start(t, func(o *options) { o.Options.Log = log.log.Logger() })
			watcher := h.channel()
			declare(t, watcher, "q", nil)
			log.until(t, "granted")
			r := h.raw()
			r.open(1)
			r.open(2)
			if tt.first != nil {
				tt.first(r)
			}
			r.send(0, &amqp.ConnectionClose{ReplyCode: 200})
			tt.then(r)
			r.flush()
			r.until(0, &amqp.ConnectionCloseOk{})
			r.isOver()
			for _, want := range tt.arrive {
				if got := take(t, watcher, "q"); got != want {
					t.Errorf("got %q, want %q", got, want)
				}
			}
			if more := take(t, watcher, "q"); more != "" {
				t.Errorf("%q arrived too", more)
			}
			if said := log.until(t, "closing AMQP connection"); tt.log != "" && !strings.Contains(said, tt.log) {
				t.Errorf("logged is\n%s\nwant %q", said, tt.log)
			}
		})
	}
}

// Publishes that wait for the end of an alarm when the client closes are lost, and the loss is logged.
func TestCloseDuringAlarm(t *testing.T) {
	log := newRecord()
	h := start(t, func(o *options) { o.Options.Log = log.log.Logger() })
	watcher := h.channel()
	declare(t, watcher, "q", nil)
	log.until(t, "granted")
	r := h.raw()
	r.open(1)
	h.broker.Alarms.SetMemory(true)
	r.publish(1, "", "q", false, "1")
	r.flush()
	r.until(0, &amqp.ConnectionBlocked{})
	r.publish(1, "", "q", false, "2")
	r.send(0, &amqp.ConnectionClose{ReplyCode: 200})
	r.publish(1, "", "q", false, "3")
	r.flush()
	r.until(0, &amqp.ConnectionCloseOk{})
	r.isOver()
	log.until(t, "connection.close came before 3 methods that were not carried out, the first of them basic.publish")
	h.broker.Alarms.SetMemory(false)
	if got := take(t, watcher, "q"); got != "" {
		t.Errorf("%q arrived", got)
	}
}

// A client that keeps writing while its close is answered still receives the answer, and all its publishes arrive, even
// if they exceed the socket buffers.
func TestCloseWhilePublishing(t *testing.T) {
	cert, err := tls.LoadX509KeyPair("../../../testdata/tls/server_cert.pem", "../../../testdata/tls/server_key.pem")
	must(t, err)
	const messages, size = 2000, 8 << 10
	for _, secure := range []bool{false, true} {
		t.Run(map[bool]string{false: "TCP", true: "TLS"}[secure], func(t *testing.T) {
			h := start(t, nil)
			l, err := net.Listen("tcp", "127.0.0.1:0")
			must(t, err)
			var config *tls.Config
			if secure {
				config = &tls.Config{Certificates: []tls.Certificate{cert}}
			}
			h.transport.Serve(l, config, h.server)
			c, err := net.Dial("tcp", l.Addr().String())
			must(t, err)
			if secure {
				c = tls.Client(c, &tls.Config{InsecureSkipVerify: true})
			}
			defer c.Close()
			r, err := shakeHands(c, amqp.ConnectionTuneOk{ChannelMax: 10, FrameMax: 131072})
			must(t, err)
			r.t = t
			r.open(1)
			r.call(1, &amqp.QueueDeclare{Queue: "q"}, &amqp.QueueDeclareOk{})
			r.send(0, &amqp.ConnectionClose{ReplyCode: 200})
			body := strings.Repeat("x", size)
			for range messages {
				r.publish(1, "", "q", false, body)
			}
			written := make(chan error, 1)
			go func() { written <- r.tryFlush() }()
			r.until(0, &amqp.ConnectionCloseOk{})
			must(t, <-written)
			r.isOver()
			q, err := h.channel().QueueDeclarePassive("q", false, false, false, false, nil)
			if err != nil || q.Messages != messages {
				t.Errorf("%d of %d messages arrived, %v", q.Messages, messages, err)
			}
		})
	}
}

// A library may answer the broker's connection.close while another thread still publishes. A reset of the socket would
// fail that thread first, and the application would not learn why the broker has closed the connection.
func TestPublishesAfterCloseOk(t *testing.T) {
	h := start(t, nil)
	r := h.raw()
	r.open(1)
	r.publish(1, "", "nowhere", false, "first")
	r.send(0, &amqp.ConnectionOpen{}) // which is an error
	r.flush()
	r.until(0, &amqp.ConnectionClose{})
	r.send(0, &amqp.ConnectionCloseOk{})
	r.flush()
	if f, err := r.tryFrame(); !errors.Is(err, io.EOF) {
		t.Fatalf("after connection.close-ok came %+v, %v", f, err)
	}
	for range 100 {
		r.publish(1, "", "nowhere", false, "late")
		must(t, r.tryFlush())
	}
}

// isOver closes the client's side of the connection and checks that the server closes its side without sending more.
func (r *raw) isOver() {
	r.t.Helper()
	if err := r.c.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		r.t.Fatal(err)
	}
	if f, err := r.tryFrame(); !errors.Is(err, io.EOF) {
		r.t.Errorf("after connection.close-ok came %+v, %v", f, err)
	}
}

// A client that drops unsent publishes on connection.close-ok gets that answer only after it has sent everything. Other
// clients get it at once.
func TestCloseIsAnsweredLast(t *testing.T) {
	for _, tt := range []struct {
		name, product string
		withClose     int           // messages that are written with the close
		later         int           // those that come one by one after that
		answered      time.Duration // after the last of them
	}{
		{"nothing after the close", "", 0, 0, 0},
		{"publishes after the close", "", 1, 10, drainPause},
		{"a client that writes the close by itself", "amqplib", 0, 10, drainPause},
		{"the same, without a publish", "amqplib", 0, 0, firstPause},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := startWithoutPort(t, nil)
				r := h.pipe(0)
				r.open(1)
				synctest.Wait()
				h.each(func(c *conn) { c.Properties = amqp.Table{{Name: "product", Value: tt.product}} })
				r.send(0, &amqp.ConnectionClose{ReplyCode: 200})
				for range tt.withClose {
					r.publish(1, "", "nowhere", false, "x")
				}
				r.flush()
				last, answered := time.Now(), make(chan time.Time, 1)
				go func() { // ends with the answer
					r.until(0, &amqp.ConnectionCloseOk{})
					answered <- time.Now()
				}()
				for i := range tt.later {
					time.Sleep(firstPause * 3 / 4)
					if len(answered) > 0 {
						t.Fatalf("the close is answered before message %d", i)
					}
					r.publish(1, "", "nowhere", false, "x")
					r.flush()
					last = time.Now()
				}
				if d := (<-answered).Sub(last); d < tt.answered || d > 2*tt.answered {
					t.Errorf("answered %v after the last message, want %v", d, tt.answered)
				}
			})
		})
	}
}
