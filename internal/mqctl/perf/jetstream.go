package perf

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"
)

// RunJetStream sends the load of cfg to a new cluster of NATS JetStream, whose servers have their addresses in
// cfg.Addrs as their names. Each producer has a stream in files, with a replica on each server, and a durable consumer.
// Producers connect to the leaders of their streams, and consumers to their own leaders. The streams stay.
//
// Window, Prefetch and AckEvery must be set. The settings for queues, exchanges and headers are ignored.
func RunJetStream(ctx context.Context, cfg Config) (Result, error) {
	if cfg.Window == 0 || cfg.Prefetch == 0 || cfg.AckEvery == 0 {
		return Result{}, errors.New("perf: JetStream needs a window, a prefetch and acks")
	}
	cfg.Queues, cfg.Consumers = cfg.Producers, cfg.Producers
	cfg.Exchange, cfg.Bindings, cfg.Keys, cfg.OneChannel = "", nil, nil, false
	return execute(ctx, cfg, (*run).throughJetStream)
}

// throughJetStream does the work of RunJetStream.
func (r *run) throughJetStream(ctx context.Context) (res Result, err error) {
	for i := range r.cfg.Producers {
		if err := r.openJetStream(ctx, i); err != nil {
			return res, err
		}
	}
	before, after, err := r.window(ctx, func(context.Context) error {
		for i := range r.producers {
			r.work(r.producers[i].listenToJetStream)
			r.work(r.consumers[i].consumeFromJetStream)
		}
		return nil
	})
	if err != nil {
		return res, err
	}
	if err := r.settle(ctx, r.settled); err != nil {
		return res, err
	}
	for i := range r.producers {
		r.producers[i].c.drop()
		r.consumers[i].c.drop()
	}
	r.wg.Wait()
	return r.result(before, after), context.Cause(ctx)
}

// openJetStream creates stream i and its consumer, and connects their clients.
func (r *run) openJetStream(ctx context.Context, i int) error {
	cfg := &r.cfg
	stream := cfg.queueName(i)
	confirms, deliveries := stream+".confirms", stream+".deliveries"
	in, err := createInJetStream(ctx, cfg.Addrs[0], "STREAM.CREATE."+stream, confirms, fmt.Sprintf(
		`{"name":%[1]q,"subjects":[%[1]q],"storage":"file","num_replicas":%d}`, stream, len(cfg.Addrs)))
	if err != nil {
		return err
	}
	out, err := createInJetStream(ctx, cfg.Addrs[0], "CONSUMER.CREATE."+stream+".perf", deliveries, fmt.Sprintf(
		`{"stream_name":%q,"config":`+
			`{"durable_name":"perf","deliver_subject":%q,"ack_policy":"all","max_ack_pending":%d}}`,
		stream, deliveries, cfg.Prefetch))
	if err != nil {
		return err
	}
	p := newProducer(r, i, in, newNATSBatch(stream, confirms, cfg.BodySize))
	p.expectConfirms()
	r.producers = append(r.producers, p)
	r.consumers = append(r.consumers, &consumer{run: r, c: out, scan: scanner{
		subs: []subscription{{queue: i}}, prefixBytes: prefixSize(cfg.BodySize),
	}})
	return nil
}

// createInJetStream creates a stream or a consumer, and returns a connection to its leader that is subscribed to
// subject. The request is repeated, because a new cluster refuses or ignores requests until it has elected its leaders.
func createInJetStream(ctx context.Context, addr, api, subject, request string) (*conn, error) {
	const retry = 100 * time.Millisecond
	for deadline := time.Now().Add(callTimeout); ; {
		leader, err := askJetStream(ctx, addr, api, request)
		if err == nil {
			return dialNATS(ctx, leader, subject)
		}
		if time.Now().After(deadline) || sleep(ctx, retry) != nil {
			return nil, fmt.Errorf("JetStream: %s: %w", api, err)
		}
	}
}

// askJetStream sends one request to JetStream's API, and returns the name of the leader in the response.
func askJetStream(ctx context.Context, addr, api, request string) (leader string, err error) {
	const patience = 2 * time.Second
	c, err := dialNATS(ctx, addr, "response")
	if err != nil {
		return "", err
	}
	defer c.drop()
	c.nc.SetDeadline(time.Now().Add(patience))
	if _, err := fmt.Fprintf(c.nc, "PUB $JS.API.%s response %d\r\n%s\r\n", api, len(request), request); err != nil {
		return "", err
	}
	_, body, err := c.nextNATS()
	if err != nil {
		return "", err
	}
	var response struct{ Cluster struct{ Leader string } }
	if json.Unmarshal(body, &response) != nil || response.Cluster.Leader == "" {
		return "", fmt.Errorf("no leader in %s", body)
	}
	return response.Cluster.Leader, nil
}

// dialNATS connects to a server, and subscribes to a subject.
func dialNATS(ctx context.Context, addr, subject string) (*conn, error) {
	c, err := connect(ctx, Endpoint{Addrs: []string{addr}}, 0)
	if err != nil {
		return nil, err
	}
	if _, err := fmt.Fprintf(c.nc, "CONNECT {\"verbose\":false}\r\nSUB %s 1\r\n", subject); err != nil {
		c.drop()
		return nil, err
	}
	return c, nil
}

// nextNATS returns the next message and its subject for replies, which may be empty. Both are valid until the following
// call. A message is the line "MSG subject subscription [reply] size", and a line with the body.
func (c *conn) nextNATS() (reply, body []byte, err error) {
	const eol = "\r\n"
	for {
		line, rest, complete := bytes.Cut(c.buf[c.r:c.w], []byte(eol))
		switch {
		case !complete:
		case bytes.HasPrefix(line, []byte("MSG ")):
			words := bytes.Fields(line)
			size, err := strconv.Atoi(string(words[len(words)-1]))
			if err != nil || size < 0 || size > maxFrame {
				return nil, nil, errDamaged
			}
			if len(rest) < size+len(eol) {
				break
			}
			if len(words) == 5 {
				reply = words[3]
			}
			c.r += len(line) + size + 2*len(eol)
			return reply, rest[:size], nil
		case bytes.HasPrefix(line, []byte("-ERR")):
			return nil, nil, fmt.Errorf("NATS: %s", line)
		default:
			c.r += len(line) + len(eol)
			if string(line) == "PING" {
				c.nc.Write([]byte("PONG" + eol)) // the next read reports a failed connection
			}
			continue
		}
		if err := c.fill(readBuffer); err != nil {
			return nil, nil, err
		}
	}
}

// newNATSBatch encodes publishes to a subject, whose confirms go to the subject reply.
func newNATSBatch(subject, reply string, bodySize int) *batch {
	head := fmt.Appendf(nil, "PUB %s %s %d\r\n", subject, reply, bodySize)
	message := slices.Concat(head, make([]byte, bodySize), []byte("\r\n"))
	b := &batch{deliveriesBefore: []int{0}, prefixBytes: prefixSize(bodySize), most: max(1, writeSize/len(message))}
	for i := range b.most {
		b.body = append(b.body, len(b.buf)+len(head))
		b.buf = append(b.buf, message...)
		b.end, b.deliveriesBefore = append(b.end, len(b.buf)), append(b.deliveriesBefore, i+1)
	}
	return b
}

// listenToJetStream reads confirms, which come in the order of the publishes, until the run closes the connection.
func (p *producer) listenToJetStream() error {
	for tag := uint64(1); ; tag++ {
		_, body, err := p.c.nextNATS()
		if err != nil {
			return unlessClosed(err)
		}
		if bytes.Contains(body, []byte(`"error"`)) {
			return fmt.Errorf("JetStream refuses a message: %s", body)
		}
		p.confirms.release(p.confirm(tag, false))
	}
}

// consumeFromJetStream records and acknowledges deliveries until the run closes the connection.
func (k *consumer) consumeFromJetStream() error {
	for n := 1; ; n++ {
		reply, body, err := k.c.nextNATS()
		if err != nil {
			return unlessClosed(err)
		}
		k.scan.now, k.scan.measure = now(), k.run.measure.Load()
		k.scan.readPrefix(&k.scan.subs[0], body)
		if n%k.run.cfg.AckEvery == 0 {
			if _, err := fmt.Fprintf(k.c.nc, "PUB %s 4\r\n+ACK\r\n", reply); err != nil {
				return err
			}
		}
		k.run.delivered.Add(1)
		k.run.outstanding.release(1)
	}
}

// unlessClosed returns err, or nil if err only says that this process has closed the connection.
func unlessClosed(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
