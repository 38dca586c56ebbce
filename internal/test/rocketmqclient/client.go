// Package rocketmqclient sends single requests of RocketMQ's remoting protocol, for tests. Unlike a real client it does
// nothing in the background, and it works on a simulated network and clock. It shares no code with the listener.
package rocketmqclient

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

var be = binary.BigEndian

// Fields are the fields of a header, or the properties of a message.
type Fields = map[string]string

// A Command is a request or an answer.
type Command struct {
	Code     int    `json:"code"`
	Language string `json:"language"`
	Version  int    `json:"version"`
	Opaque   int    `json:"opaque"`
	Flag     int    `json:"flag"` // 1: an answer; 2: one-way
	Remark   string `json:"remark,omitempty"`
	Fields   Fields `json:"extFields"`
	Body     []byte `json:"-"`
}

// Number returns a field; 0 if it is no number.
func (c Command) Number(name string) int64 {
	n, _ := strconv.ParseInt(c.Fields[name], 10, 64)
	return n
}

// Frame returns the encoding of c.
func (c Command) Frame() []byte {
	header, _ := json.Marshal(c)
	frame := be.AppendUint32(be.AppendUint32(nil, uint32(4+len(header)+len(c.Body))), uint32(len(header)))
	return append(append(frame, header...), c.Body...)
}

// Signed returns c with the signature of an access key.
func (c Command) Signed(key, secret string) Command {
	fields := Fields{"AccessKey": key}
	maps.Copy(fields, c.Fields)
	mac := hmac.New(sha1.New, []byte(secret))
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		io.WriteString(mac, fields[name])
	}
	mac.Write(c.Body)
	fields["Signature"] = base64.StdEncoding.EncodeToString(mac.Sum(nil))
	c.Fields = fields
	return c
}

// A Conn is a connection for one goroutine.
type Conn struct {
	net.Conn
	Key, Secret string        // with which it signs, unless Key is ""
	Timeout     time.Duration // for each command that it awaits

	opaque int
	early  []Command // that have come while another was awaited
}

// New returns the Conn for a socket.
func New(nc net.Conn) *Conn { return &Conn{Conn: nc, Timeout: wait.Limit} }

// Dial opens a connection, which ends with the test.
func Dial(t testing.TB, addr string) *Conn {
	t.Helper()
	nc, err := bubble.Dial(t, addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close() })
	return New(nc)
}

// Ask sends a request, and returns its opaque. The next read notices a failure.
func (c *Conn) Ask(r Command) (opaque int) {
	c.opaque++
	r.Opaque, r.Language = c.opaque, "JAVA"
	if r.Version == 0 {
		r.Version = 475
	}
	if c.Key != "" {
		r = r.Signed(c.Key, c.Secret)
	}
	c.SetWriteDeadline(time.Now().Add(c.Timeout))
	c.Write(r.Frame())
	return r.Opaque
}

// Await returns the first command from the broker that is wanted. After an error other than a timeout between two
// frames, c is useless.
func (c *Conn) Await(wanted func(Command) bool) (Command, error) {
	c.SetReadDeadline(time.Now().Add(c.Timeout))
	for {
		if i := slices.IndexFunc(c.early, wanted); i >= 0 {
			found := c.early[i]
			c.early = slices.Delete(c.early, i, i+1)
			return found, nil
		}
		var prefix [8]byte
		if _, err := io.ReadFull(c, prefix[:]); err != nil {
			return Command{}, err
		}
		frame, header := make([]byte, be.Uint32(prefix[:])-4), be.Uint32(prefix[4:])
		if _, err := io.ReadFull(c, frame); err != nil {
			return Command{}, err
		}
		got := Command{Body: frame[header:]}
		if err := json.Unmarshal(frame[:header], &got); err != nil {
			return got, err
		}
		c.early = append(c.early, got)
	}
}

// Answer awaits the answer to a request.
func (c *Conn) Answer(opaque int) (Command, error) {
	return c.Await(func(got Command) bool { return got.Flag&1 != 0 && got.Opaque == opaque })
}

// Request awaits a request of the broker: 39 for a check, 40 for a change of a group, or 326 for a reply.
func (c *Conn) Request(code int) (Command, error) {
	return c.Await(func(got Command) bool { return got.Flag&1 == 0 && got.Code == code })
}

// Call sends a request, and awaits its answer.
func (c *Conn) Call(r Command) (Command, error) { return c.Answer(c.Ask(r)) }

// Must repeats a request while the broker is not available, and fails the test unless the request then succeeds.
func (c *Conn) Must(t testing.TB, r Command) (answer Command) {
	t.Helper()
	const notAvailable = 14
	wait.UntilNil(t, fmt.Sprint("request ", r.Code), func() (err error) {
		answer, err = c.Call(r)
		if err != nil || answer.Code != 0 && answer.Code != notAvailable {
			t.Fatalf("request %d: answer %d %q, error %v", r.Code, answer.Code, answer.Remark, err)
		}
		if answer.Code != 0 {
			return fmt.Errorf("answer %d %q", answer.Code, answer.Remark)
		}
		return nil
	})
	return answer
}

// A Message is a message of a pull or a check.
type Message struct {
	Topic                string
	Queue, Flag, Retries int
	Offset, LogOffset    int64 // in its queue; for SendBack
	Born, Stored         int64 // Unix milliseconds
	Properties           Fields
	Body                 string
}

// Messages decodes the body of a pull's answer, or of a check.
func (c Command) Messages() (list []Message) {
	for b := c.Body; len(b) > 0; b = b[be.Uint32(b):] {
		long := func(at int) int64 { return int64(be.Uint64(b[at:])) }
		word := func(at int) int { return int(int32(be.Uint32(b[at:]))) }
		body := b[88 : 88+word(84)]
		rest := b[88+len(body) : word(0)]
		list = append(list, Message{
			Topic: string(rest[1 : 1+rest[0]]), Queue: word(12), Flag: word(16), Retries: word(72), Offset: long(20),
			LogOffset: long(28), Born: long(40), Stored: long(56), Body: string(body),
			Properties: ParseProperties(rest[1+int(rest[0])+2:]),
		})
	}
	return list
}

// ParseProperties decodes the properties of a message.
func ParseProperties(encoded []byte) Fields {
	all := Fields{}
	for item := range bytes.SplitSeq(encoded, []byte{2}) {
		if name, value, ok := strings.Cut(string(item), "\x01"); ok {
			all[name] = value
		}
	}
	return all
}
