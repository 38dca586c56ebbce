package stomp

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// decodeAll describes the frames in data, which arrives in pieces of the given size. An error is the last entry.
func decodeAll(v version, sizeMax int, data string, piece int, visit func(*frame)) (list []string) {
	d := decoder{version: v, sizeMax: sizeMax}
	var in []byte
	for chunk := range slices.Chunk([]byte(data), piece) {
		in = append(in, chunk...)
		for {
			in = in[lineEnds(in):]
			if len(in) == 0 {
				break
			}
			complete, err := d.decode(in)
			if err != nil {
				return append(list, faultOf(err).kind)
			} else if !complete {
				break
			}
			f := &d.frame
			list = append(list, fmt.Sprintf("%s %q %q", f.command, f.headers, f.body))
			if visit != nil {
				visit(f)
			}
			in = in[len(f.encoded):]
		}
	}
	return list
}

var frameCases = []struct {
	name       string
	version    version
	data, want string
}{
	{"heart-beats", v12, "\n\r\nA\n\n\x00\nB\nk:v\n\nx\x00\n", `A [] ""; B [{"k" "v"}] "x"`},
	{"the first of a name", v12, "A\nk:1\nk:2\ne:\n\n\x00", `A [{"k" "1"} {"e" ""}] ""`},
	{"blanks and colons", v12, "A\n k : a:b \n\n\x00", `A [{" k " " a:b "}] ""`},
	{"escapes", v12, "A\n\\c:\\n\\r\\\\n\n\n\x00", `A [{":" "\n\r\\n"}] ""`},
	{"no escapes in 1.0", v10, "A\nk:\\n\\\n\n\x00", `A [{"k" "\\n\\"}] ""`},
	{"no escapes in CONNECT", v12, "CONNECT\nk:\\t\n\n\x00", `CONNECT [{"k" "\\t"}] ""`},
	{"forgotten escapes in STOMP", v12, "STOMP\nk:\\t\n\n\x00", `STOMP [{"k" "\\t"}] ""`},
	{"carriage returns", v12, "A\nk:v\r\n\r\n\r\n\x00", `A [{"k" "v"}] "\r\n"`},
	{"a carriage return in 1.1", v11, "A\nk:v\r\n\n\x00", `A [{"k" "v\r"}] ""`},
	{"only carriage returns in 1.1", v11, "A\r\nk:v\r\n\r\n\x00", `A [{"k" "v"}] ""`},
	{"a length", v12, "A\ncontent-length:2\n\n\x00\n\x00", `A [{"content-length" "2"}] "\x00\n"`},
	{"an unknown escape", v11, "A\nk:\\t\n\n\x00", badFrame},
	{"half an escape", v12, "A\nk:\\\n\n\x00", badFrame},
	{"no colon", v12, "A\nk\n\n\x00", badFrame},
	{"no name", v12, "A\n:\n\n\x00", badFrame},
	{"no empty line", v12, "A\nk:v\n\x00", badFrame},
	{"a short length", v12, "A\ncontent-length:1\n\nab\x00", badFrame},
	{"a negative length", v12, "A\ncontent-length:-1\n\n\x00", invalidHeader},
	{"a huge length", v12, "A\ncontent-length:18446744073709551615\n\n", frameTooLarge},
	{"an endless body", v12, "A\n\n" + strings.Repeat("x", 2*headMax), frameTooLarge},
	{"an endless header", v12, "A\nk:" + strings.Repeat("x", headMax), frameTooLarge},
	{"many headers", v12, "A\n" + strings.Repeat("k:v\n", headersMax+1) + "\n\x00", frameTooLarge},
}

func TestDecode(t *testing.T) {
	for _, tt := range frameCases {
		for _, piece := range []int{1, 2, 3, len(tt.data)} {
			if got := strings.Join(decodeAll(tt.version, 2*headMax, tt.data, piece, nil), "; "); got != tt.want {
				t.Errorf("%s, in pieces of %d: got %s, want %s", tt.name, piece, got, tt.want)
			}
		}
	}
}

// The pieces in which input arrives do not matter. Each frame makes a valid message or is refused. The message makes a
// frame again, which has the same headers and the size that a WebSocket expects.
func FuzzDecode(f *testing.F) {
	for _, tt := range frameCases {
		f.Add(tt.data[:min(len(tt.data), 200)], uint8(tt.version), uint8(1))
	}
	f.Add("SEND\ndestination:/exchange/x/a%2F\\c\npriority:1\npersistent:true\ntype:t\nk:v\n\nbody\x00",
		uint8(2), uint8(3))
	f.Fuzz(func(t *testing.T, data string, number, piece uint8) {
		v := version(number % 3)
		whole := decodeAll(v, 150, data, len(data)+1, func(f *frame) { checkRoundTrip(t, f) })
		if pieces := decodeAll(v, 150, data, int(piece)+1, nil); !slices.Equal(whole, pieces) {
			t.Errorf("at once %q, in pieces %q", whole, pieces)
		}
	})
}

func checkRoundTrip(t *testing.T, f *frame) {
	if text := f.get("destination"); text != "" {
		if d, err := parseDestination(nil, text, "topics"); err == nil {
			x, key := d.split()
			shown := string(v10.appendDestination(nil, x, key, "topics"))
			again, err := parseDestination(nil, shown, "topics")
			if err != nil || amqp.StringView(again.address) != amqp.StringView(d.address) {
				t.Errorf("the destination %q is shown as %q: %v", text, shown, err)
			}
		}
	}
	var reply destination
	if text := f.get("reply-to"); text != "" {
		reply, _ = parseDestination(nil, text, "topics")
	}
	content, err := appendContentHeader(nil, f, reply.address, "topics")
	if err != nil {
		return
	}
	if _, err := amqp.ParseRawProperties(content); err != nil {
		t.Fatal(err)
	}
	m := &amqp.Message{Header: content}
	head := appendLength(v12.appendProperties([]byte("MESSAGE\n"), m, "topics"), len(f.body))
	out := append(append(head, f.body...), 0)
	d := decoder{version: v12, sizeMax: headMax}
	if complete, err := d.decode(out); !complete || len(d.frame.encoded) != len(out) || frameSize(head) != len(out) {
		t.Fatalf("%q is not one frame: %v", out, err)
	}
	for _, h := range f.headers {
		same := h.property() == amqp.PropHeaders && !isAboutFrame(h.name) && !isTaken(h.name, &amqp.Fields{}) &&
			h.name != amqp.ReplyTopicHeader && h.name != amqp.CorrelationHeader &&
			!strings.HasPrefix(h.name, amqp.KeyHeader)
		if got := d.frame.get(h.name); same && got != h.value {
			t.Errorf("the header %q has become %q", h, got)
		}
	}
}
