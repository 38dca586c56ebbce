package streamwire

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// A command is a frame that clients send.
type command struct {
	key    uint16
	oneWay bool   // it has no correlation id
	fields string // their types, see encoder.field
}

// commands are the frames of scripts. NAME/2 is version 2. The last word may spoil the frame: +HEX appends bytes, and
// cut=N removes some.
var commands = map[string]command{
	"declare-publisher": {1, false, "u8 string string"}, // id, reference, stream
	"publish":           {2, true, "u8 entries"},
	"query-sequence":    {5, false, "string string"}, // reference, stream
	"delete-publisher":  {6, false, "u8"},
	"subscribe":         {7, false, "u8 string offset u16 map?"}, // id, stream, offset, credit
	"credit":            {9, true, "u8 u16"},
	"store-offset":      {10, true, "string string u64"}, // reference, stream
	"query-offset":      {11, false, "string string"},
	"unsubscribe":       {12, false, "u8"},
	"create":            {13, false, "string map"},
	"delete":            {14, false, "string"},
	"metadata":          {15, false, "list"},
	"peer-properties":   {17, false, "map"},
	"sasl-handshake":    {18, false, ""},
	"sasl-authenticate": {19, false, "string secret"},
	"tune":              {20, true, "u32 u32"}, // frame size, heartbeat
	"tune-ok":           {20 | response, true, "u32 u32"},
	"open":              {21, false, "string"},
	"close":             {22, false, "u16 string"},
	"close-ok":          {22 | response, false, "u16"},
	"heartbeat":         {23, true, ""},
	"route":             {24, false, "string string"}, // routing key, super stream
	"partitions":        {25, false, "string"},
	"update-ok":         {26 | response, false, "u16 offset"}, // in scripts the subscription comes first
	"versions":          {27, false, "versions"},
	"stats":             {28, false, "string"},
	"create-super":      {29, false, "string list list map"}, // name, partitions, binding keys
	"delete-super":      {30, false, "string"},
}

const response = 0x8000 // bit of a key

var be = binary.BigEndian

// An encoder turns the words of a command into a frame. It panics if they do not fit the command.
type encoder struct {
	words   []string // not yet encoded
	version uint16
	out     []byte
	ids     []uint64 // publishing ids in out
}

// encode returns the frame of a command, with its size, and its publishing ids.
func encode(correlation uint32, words ...string) (frame []byte, ids []uint64) {
	name, version, _ := strings.Cut(words[0], "/")
	switch name {
	case "frame":
		return sized(unhex(words[1:]...)), nil
	case "bytes":
		return unhex(words[1:]...), nil
	}
	c, ok := commands[name]
	if !ok {
		panic("unknown command " + name)
	}
	e := encoder{words: words[1:], version: 1}
	if version != "" {
		e.version = uint16(number(version))
	}
	var extra []byte
	cut := 0
	if last := words[len(words)-1]; strings.HasPrefix(last, "+") {
		extra, e.words = unhex(last[1:]), e.words[:len(e.words)-1]
	} else if n, ok := strings.CutPrefix(last, "cut="); ok {
		cut, e.words = int(number(n)), e.words[:len(e.words)-1]
	}
	e.u16(int(c.key))
	e.u16(int(e.version))
	if !c.oneWay {
		e.u32(int(correlation))
	}
	for kind := range strings.FieldsSeq(c.fields) {
		e.field(kind)
	}
	if len(e.words) > 0 {
		panic("too many fields: " + e.words[0])
	}
	return sized(append(e.out[:len(e.out)-cut], extra...)), e.ids
}

func sized(b []byte) []byte { return append(be.AppendUint32(nil, uint32(len(b))), b...) }

func (e *encoder) u16(n int)       { e.out = be.AppendUint16(e.out, uint16(n)) }
func (e *encoder) u32(n int)       { e.out = be.AppendUint32(e.out, uint32(n)) }
func (e *encoder) u64(n uint64)    { e.out = be.AppendUint64(e.out, n) }
func (e *encoder) string(s string) { e.u16(len(s)); e.out = append(e.out, s...) }

func (e *encoder) next() string {
	w := e.words[0]
	e.words = e.words[1:]
	return w
}

func (e *encoder) field(kind string) {
	switch kind {
	case "u8":
		e.out = append(e.out, byte(number(e.next())))
	case "u16":
		e.u16(int(number(e.next())))
	case "u32":
		e.u32(int(number(e.next())))
	case "u64":
		e.u64(number(e.next()))
	case "string":
		e.string(text(e.next()))
	case "secret": // null, or a text
		if w := e.next(); w == "null" {
			e.u32(-1)
		} else {
			e.out = append(e.out, sized([]byte(text(w)))...)
		}
	case "list": // [a,b]
		items := list(e.next())
		e.u32(len(items))
		for _, s := range items {
			e.string(s)
		}
	case "map?": // nothing, {} or a map
		if slices.Equal(e.words, []string{"{}"}) {
			e.words = nil
			e.u32(0)
		} else if len(e.words) > 0 {
			e.field("map")
		}
	case "map": // key=value …
		for e.u32(len(e.words)); len(e.words) > 0; {
			k, v, _ := strings.Cut(e.next(), "=")
			e.string(text(k))
			e.string(text(v))
		}
	case "versions": // key:min:max …
		for e.u32(len(e.words)); len(e.words) > 0; {
			for n := range strings.SplitSeq(e.next(), ":") {
				e.u16(int(number(n)))
			}
		}
	case "offset":
		name, value, has := strings.Cut(e.next(), "=")
		e.u16(slices.Index([]string{"none", "first", "last", "next", "offset", "time"}, name))
		if has {
			e.u64(number(value))
		}
	case "entries": // [count=N] entry …
		count := len(e.words)
		if count > 0 && strings.HasPrefix(e.words[0], "count=") {
			count = int(number(e.next()[len("count="):]))
		}
		for e.u32(count); len(e.words) > 0; {
			e.entry(e.next())
		}
	}
}

// entry encodes ID=BODY, in version 2 also ID=BODY@FILTER, or a sub-entry batch: ID=[a,b] or ID=gzip[a,b]. A batch that
// is followed by N claims to have N records, and with N/SIZE also to have SIZE bytes without compression.
func (e *encoder) entry(word string) {
	id, body, _ := strings.Cut(word, "=")
	e.ids = append(e.ids, number(id))
	e.u64(number(id))
	body, filter, filtered := strings.Cut(body, "@")
	if filtered {
		e.string(text(filter))
	} else if e.version == 2 {
		e.u16(-1)
	}
	from, to := strings.Index(body, "["), strings.Index(body, "]")+1
	if from < 0 {
		e.out = append(e.out, sized([]byte(text(body)))...)
		return
	}
	var plain []byte
	records := list(body[from:to])
	for _, r := range records {
		plain = append(plain, sized([]byte(r))...)
	}
	codec, packed, count := slices.Index(codecs, body[:from]), plain, len(records)
	if body[:from] == "gzip" {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		w.Write(plain)
		w.Close()
		packed = b.Bytes()
	}
	size := len(plain)
	fmt.Sscanf(body[to:], "%d/%d", &count, &size) // as many as there are
	e.out = append(e.out, 0x80|byte(codec)<<4)
	e.u16(count)
	e.u32(size)
	e.out = append(e.out, sized(packed)...)
}

// codecs are the compressions by number. Only gzip is applied: brokers pass batches on without unpacking them.
var codecs = []string{"", "gzip", "snappy", "lz4", "zstd", "five", "six", "seven"}

// text returns the string that a word stands for: itself, a Go string in quotes, or x*300 for 300 times x.
func text(word string) string {
	if s, err := strconv.Unquote(word); err == nil {
		return s
	}
	if s, n, ok := strings.Cut(word, "*"); ok {
		return strings.Repeat(s, int(number(n)))
	}
	return word
}

func list(word string) (items []string) {
	for item := range strings.FieldsFuncSeq(word[1:len(word)-1], func(r rune) bool { return r == ',' }) {
		items = append(items, text(item))
	}
	return items
}

// number parses a decimal number of 64 bits, signed or not.
func number(word string) uint64 {
	if rest, negative := strings.CutPrefix(word, "-"); negative {
		return -number(rest)
	}
	return must(strconv.ParseUint(word, 10, 64))
}

func unhex(words ...string) []byte { return must(hex.DecodeString(strings.Join(words, ""))) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
