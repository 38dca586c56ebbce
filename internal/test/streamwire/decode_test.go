package streamwire

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Keys of the frames that only servers send, and of those that need special treatment.
const (
	keyConfirm        = 3
	keyPublishError   = 4
	keyDeliver        = 8
	keyCredit         = 9
	keyMetadata       = 15
	keyMetadataUpdate = 16
	keyTune           = 20
	keyClose          = 22
	keyHeartbeat      = 23
	keyConsumerUpdate = 26
)

var codes = []string{1: "ok", "no-stream", "subscription-exists", "no-subscription", "stream-exists", "not-available",
	"no-mechanism", "authentication-failure", "sasl-error", "sasl-challenge", "loopback-only", "vhost-failure",
	"unknown-frame", "frame-too-large", "internal-error", "access-refused", "precondition-failed", "no-publisher",
	"no-offset", "mechanism-changed", "user-changed"}

// A frame is a decoded frame from the server.
type frame struct {
	key         uint16 // 0: the server has closed the socket
	correlation uint32
	id          byte      // of the publisher or the subscription
	text        string    // as in scripts, without outcomes and entries
	outcomes    []outcome // of PublishConfirm and PublishError
	entries     []string  // of Deliver: OFFSET=BODY
}

// An outcome is the answer to one publishing id.
type outcome struct {
	id   uint64
	code string
}

// A decoder decodes the frames of one connection. It is strict: counts and lengths must be exact.
type decoder struct {
	port string // that the client has dialled
	host string // advertised in the response to Open
	rest []byte // of the current frame
}

// decode decodes a frame without its size. The text of a malformed frame begins with "malformed".
func (d *decoder) decode(b []byte) (f frame) {
	defer func() {
		if why := recover(); why != nil {
			f = frame{key: 0xffff, text: fmt.Sprintf("malformed (%v): %.200x", why, b)}
		}
	}()
	d.rest = slices.Clip(b)
	f.key = d.u16()
	version := d.u16()
	check(version == 1 || version == 2 && f.key == keyDeliver, "version")
	switch f.key {
	case keyConfirm, keyPublishError:
		f.id = d.u8()
		for range d.u32() {
			o := outcome{d.u64(), "ok"}
			if f.key == keyPublishError {
				o.code = d.code()
			}
			f.outcomes = append(f.outcomes, o)
		}
		check(len(f.outcomes) > 0, "no ids")
	case keyDeliver:
		d.deliver(&f, version)
	case keyCredit | response:
		f.text = fmt.Sprint("credit ", d.code(), " ", d.u8())
	case keyMetadataUpdate:
		f.text = "metadata-update " + d.code() + " " + d.word()
	case keyTune:
		f.text = fmt.Sprint("tune ", d.u32(), d.u32())
	case keyClose:
		f.correlation = d.u32()
		f.text = "close-request " + d.code() + " " + d.word()
	case keyHeartbeat:
		f.text = "heartbeat"
	case keyConsumerUpdate:
		f.correlation, f.id = d.u32(), d.u8()
		f.text = fmt.Sprintf("consumer-update %d active=%d", f.id, d.u8())
	case keyMetadata | response:
		f.correlation = d.u32()
		f.text = d.metadata()
	default:
		f.correlation = d.u32()
		for name, c := range commands {
			if c.key|response == f.key && c.key < response && !c.oneWay {
				f.text = strings.Join(append([]string{name, d.code()}, d.fields(name)...), " ")
			}
		}
		check(f.text != "", "key")
	}
	check(len(d.rest) == 0, "bytes left over")
	return f
}

func check(ok bool, what string) {
	if !ok {
		panic(what)
	}
}

func (d *decoder) take(n int) []byte {
	check(n <= len(d.rest), "bytes missing")
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) u8() byte       { return d.take(1)[0] }
func (d *decoder) u16() uint16    { return be.Uint16(d.take(2)) }
func (d *decoder) u32() uint32    { return be.Uint32(d.take(4)) }
func (d *decoder) u64() uint64    { return be.Uint64(d.take(8)) }
func (d *decoder) code() string   { return codes[d.u16()] }
func (d *decoder) string() string { return string(d.take(int(d.u16()))) }
func (d *decoder) word() string   { return word(d.string()) }

// each decodes a counted list.
func (d *decoder) each(item func() string) (items []string) {
	for range d.u32() {
		items = append(items, item())
	}
	return items
}

// fields decodes the part of a response that follows the code.
func (d *decoder) fields(name string) (items []string) {
	switch name {
	case "query-sequence", "query-offset":
		return []string{fmt.Sprint(d.u64())}
	case "route", "partitions":
		items = d.each(d.word)
		if name == "route" {
			slices.Sort(items)
		}
		return []string{"[" + strings.Join(items, ",") + "]"}
	case "sasl-handshake":
		items = d.each(d.word)
	case "versions":
		items = d.each(func() string { return fmt.Sprintf("%02d:%d:%d", d.u16(), d.u16(), d.u16()) })
	case "stats":
		items = d.each(func() string { return fmt.Sprint(d.word(), "=", int64(d.u64())) })
	case "peer-properties", "open":
		if len(d.rest) > 0 {
			items = d.each(d.property)
		}
	}
	slices.Sort(items)
	return items
}

// property decodes a server property. Values that depend on the installation are left out.
func (d *decoder) property() string {
	switch key, value := d.string(), d.string(); {
	case key == "advertised_host" && value != "":
		d.host = value
		return key
	case key == "product", key == "version", key == "advertised_port" && value != d.port, value == "":
		return key + "=" + word(value)
	default:
		return key
	}
}

// metadata decodes a response to Metadata. The node with the address from the response to Open is called "here".
func (d *decoder) metadata() string {
	nodes := map[uint16]string{0xffff: "none"}
	d.each(func() string {
		reference, host, port := d.u16(), d.string(), fmt.Sprint(d.u32())
		nodes[reference] = "elsewhere"
		if host == d.host && port == d.port {
			nodes[reference] = "here"
		}
		return ""
	})
	node := func() string {
		name, ok := nodes[d.u16()]
		check(ok, "reference")
		return name
	}
	streams := d.each(func() string {
		return fmt.Sprintf(" (%s %s leader=%s replicas=%v)", d.word(), d.code(), node(), d.each(node))
	})
	slices.Sort(streams)
	return fmt.Sprintf("metadata nodes=%d%s", len(nodes)-1, strings.Join(streams, ""))
}

// deliver decodes a chunk, and checks its header against its entries.
func (d *decoder) deliver(f *frame, version uint16) {
	f.id, f.text = d.u8(), "deliver"
	committed := ^uint64(0)
	if version == 2 {
		committed, f.text = d.u64(), "deliver/2"
	}
	check(d.u8() == 0x50, "magic")
	check(d.u8() == 0, "chunk type")
	entries, records, written := d.u16(), d.u32(), time.UnixMilli(int64(d.u64()))
	check(time.Since(written).Abs() < 24*time.Hour, "timestamp")
	d.u64() // epoch
	first, crc, length := d.u64(), d.u32(), d.u32()
	d.take(8) // sizes of the trailer and the filter, which are not sent
	check(first <= committed, "committed offset")
	check(int(length) == len(d.rest), "data length")
	check(crc == crc32.ChecksumIEEE(d.rest), "checksum")
	check(entries > 0, "no entries")
	offset := first
	for range entries {
		body, n := d.entry()
		f.entries = append(f.entries, strconv.FormatUint(offset, 10)+"="+body)
		offset += uint64(n)
	}
	check(offset == first+uint64(records), "number of records")
}

// entry decodes an entry into the form that encoder.entry takes, and returns the number of its offsets.
func (d *decoder) entry() (s string, count int) {
	if d.rest[0] < 0x80 {
		return word(string(d.take(int(d.u32())))), 1
	}
	codec, count, size := codecs[d.u8()>>4&7], int(d.u16()), int(d.u32())
	check(count > 0, "empty batch")
	inner := decoder{rest: d.take(int(d.u32()))}
	if codec != "" {
		defer func() {
			if recover() != nil { // not the broker's fault: it does not look inside
				s = codec + "(garbage)"
			}
		}()
	}
	if codec == "gzip" {
		inner.rest = must(io.ReadAll(must(gzip.NewReader(bytes.NewReader(inner.rest)))))
	}
	check(size == len(inner.rest) || codec == "", "uncompressed length") // else readers do not need it
	var records []string
	for len(inner.rest) > 0 {
		records = append(records, word(string(inner.take(int(inner.u32())))))
	}
	check(count == len(records), "number of records in a batch")
	return codec + "[" + strings.Join(records, ",") + "]", count
}

// word is the inverse of text.
func word(s string) string {
	quoted := strconv.Quote(s[:min(len(s), 1000)])
	switch {
	case len(s) > 8 && strings.Count(s, s[:1]) == len(s):
		return s[:1] + "*" + strconv.Itoa(len(s))
	case s == "" || strings.ContainsAny(quoted, ` \`):
		return quoted
	}
	return s
}
