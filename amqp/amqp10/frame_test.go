package amqp10

import (
	"bytes"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// composites returns a new value of each composite type.
func composites() []Composite {
	return []Composite{
		new(Open), new(Begin), new(Attach), new(Flow), new(Transfer), new(Disposition), new(Detach), new(End),
		new(Close), new(Error), new(Received), new(Accepted), new(Rejected), new(Released), new(Modified), new(Source),
		new(Target), new(Coordinator), new(Declare), new(Discharge), new(Declared), new(TransactionalState),
		new(SASLMechanisms), new(SASLInit), new(SASLChallenge), new(SASLResponse), new(SASLOutcome),
	}
}

func newLike(c Composite) Composite {
	return reflect.New(reflect.TypeOf(c).Elem()).Interface().(Composite)
}

// fill sets a field to a value that depends on n, and is not zero.
func fill(field reflect.Value, n int) {
	switch p := field.Addr().Interface().(type) {
	case *bool:
		*p = true
	case *[]byte:
		*p = []byte{byte(n)}
	case *Raw:
		*p = Append(nil, Described{uint64(n), []any{}})
	case *Symbols:
		*p = Symbols{"a", Symbol(fmt.Sprint(n))}
	case *Map:
		*p = Map{{Symbol("k"), int32(n)}}
	case *string, *Symbol:
		field.SetString(strings.Repeat("s", 100*n))
	case *uint8, *uint16, *uint32, *uint64:
		field.SetUint(math.MaxUint64>>(64-field.Type().Bits()) - uint64(n))
	default: // an Optional, whose zero is a value too
		field.FieldByName("Set").SetBool(true)
	}
}

// Each composite comes back from its encoding, with any number of its fields set.
func TestCompositesRoundTrip(t *testing.T) {
	if len(composites()) != len(compositeNames) {
		t.Error("composites lacks a type")
	}
	for _, c := range composites() {
		fields := reflect.ValueOf(c).Elem()
		for i := fields.NumField() - 1; i >= 0; i-- {
			fill(fields.Field(i), i+1)
			got := newLike(c)
			if _, err := got.Decode(Encode(c)); err != nil || !bytes.Equal(Encode(got), Encode(c)) {
				t.Errorf("%+v came back as %+v, %v", c, got, err)
			}
		}
		b := Encode(c)
		forms := [][]byte{b, slices.Concat(encoded("00 80 00000000000000"), b[2:])}
		for name, descriptor := range compositeNames {
			if descriptor == b.Type() {
				forms = append(forms, slices.Concat(encoded("00 "+sym(name)), b[3:]))
			}
		}
		for _, form := range forms {
			got := newLike(c)
			rest, err := got.Decode(slices.Concat(form, []byte("rest")))
			if err != nil || string(rest) != "rest" || !reflect.DeepEqual(got, c) || b[1] != codeSmallUlong {
				t.Errorf("%+v came back from %x as %+v, %v", c, form, got, err)
			}
		}
	}
}

func TestFields(t *testing.T) {
	for _, tt := range []struct {
		notation string
		want     Composite
		err      string
	}{
		{"005310 " + list(str("c")), &Open{ContainerID: "c", MaxFrameSize: math.MaxUint32, ChannelMax: 65535}, ""},
		{"005316 " + list("5301", "5601", "40", str("later")), &Detach{Handle: 1, Closed: true}, ""},
		{"005330 " + list(sym("one")), &Coordinator{Capabilities: Symbols{"one"}}, ""},
		{"005330 " + list(list(sym("a"), str("b"))), &Coordinator{Capabilities: Symbols{"a", "b"}}, ""},
		{"005330 " + list("e0 02 02 40"), &Coordinator{}, "capabilities of coordinator is not a binary"},
		{"005316 45", &Detach{}, "detach lacks its field handle"},
		{"005316 " + list("40", "41"), &Detach{}, "detach lacks its field handle"},
		{"005316 " + list("800000000100000000"), &Detach{}, "handle of detach is not a uint"},
		{"005316 " + list("5401"), &Detach{}, "handle of detach is not a uint"},
		{"005316 " + list("43", "43"), &Detach{}, "closed of detach is not a boolean"},
		{"00531d " + list(sym("c"), "40", "45"), &Error{}, "info of error is not a map"},
		{"005317 45", &Detach{}, "expected detach, found a value with the descriptor 0x17"},
		{"005317 40", &End{}, "expected end"},
		{"005317 c0020241", &End{}, "end: a value ends early"},
		{"", &End{}, "end: a value ends early"},
	} {
		got := newLike(tt.want)
		_, err := got.Decode(encoded(tt.notation))
		if (err == nil) != (tt.err == "") || !strings.Contains(fmt.Sprint(err), tt.err) ||
			err == nil && !reflect.DeepEqual(got, tt.want) {
			t.Errorf("%s: got %+v, %v", tt.notation, got, err)
		}
	}
}

func TestFramesOfGoAMQP(t *testing.T) {
	frames := golden(t, "go-amqp.txt")
	var receiver Attach
	var modified Disposition
	receiver.Decode(frames["receiver"][0])
	modified.Decode(frames["disposition"][0])
	frames["source"], frames["modified"] = [][]byte{receiver.Source}, [][]byte{modified.State}
	zero := Some[uint32](0)
	for name, want := range map[string]Composite{
		"sasl-init": &SASLInit{Mechanism: "PLAIN", InitialResponse: []byte("\x00u\x00p")},
		"open": &Open{ContainerID: "c", Hostname: "vhost:v", MaxFrameSize: 65536, ChannelMax: 65535, IdleTimeOut: 30000,
			Properties: Map{{Symbol("k"), "v"}}},
		"begin": &Begin{IncomingWindow: 5000, OutgoingWindow: 5000, HandleMax: math.MaxUint32 - 1},
		"sender": &Attach{Name: "s", SndSettleMode: 2, Source: encoded("005328 45"),
			Target: encoded("005329 " + list("a109 '/queues/q'")), InitialDeliveryCount: zero},
		"transfer": &Transfer{DeliveryID: zero, DeliveryTag: make([]byte, 8), MessageFormat: zero},
		"source": &Source{Address: "/queues/q",
			Filter: Map{{Symbol("apache.org:selector-filter:string"), Described{uint64(0x468c00000004), "a = 1"}}}},
		"flow": &Flow{NextIncomingID: zero, IncomingWindow: 5000, NextOutgoingID: 1, OutgoingWindow: 5000,
			Handle: Some[uint32](1), DeliveryCount: zero, LinkCredit: Some[uint32](5)},
		"disposition": &Disposition{Role: true, Settled: true, State: modified.State},
		"modified":    &Modified{DeliveryFailed: true, MessageAnnotations: encoded(mapOf("a303 'x-b'", "a101 'c'"))},
		"detach":      &Detach{Closed: true}, "end": &End{}, "close": &Close{},
	} {
		got := newLike(want)
		if _, err := got.Decode(frames[name][0]); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v\n got %+v\nwant %+v", name, err, got, want)
		}
	}
	payload, _ := new(Transfer).Decode(frames["transfer"][0])
	const want = `70:[true 50(07) 70(0000ea60) true 70(00000000)] ` +
		`72:{:x-a=81(0000000000000001) :x-exchange="e" :x-routing-key="k"} ` +
		`73:[53(2a) null null "order" null null null null null 83(0000018bcfe5687b) "g"] ` +
		`74:{"color"="red"} 77:"text" 78:{:x-f=true}`
	if got := dump(AppendDelivery(nil, store(t, payload), History{}, Receiver{})); got != want {
		t.Errorf("the message is delivered as\n%s, want\n%s", got, want)
	}
}

func TestFramesOfMessagesDoNotAllocate(t *testing.T) {
	frames, out := golden(t, "go-amqp.txt"), make([]byte, 0, 1024)
	for name, c := range map[string]Composite{
		"transfer": new(Transfer), "flow": new(Flow), "disposition": new(Disposition),
	} {
		if n := testing.AllocsPerRun(5, func() { c.Decode(frames[name][0]); AppendFrame(out, 0, 0, c) }); n > 0 {
			t.Errorf("%s: %v allocations", name, n)
		}
	}
}

// Whatever is decoded as a composite can be encoded, and is then stable.
func FuzzComposite(f *testing.F) {
	for _, c := range composites() {
		fields := reflect.ValueOf(c).Elem()
		for i := range fields.NumField() {
			fill(fields.Field(i), 1)
		}
		f.Add([]byte(Encode(c)))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, c := range composites() {
			if _, err := c.Decode(slices.Clip(b)); err != nil {
				continue
			}
			first, again := Encode(c), newLike(c)
			if _, err := again.Decode(first); err != errEmptiness && (err != nil || first.Type() != Raw(b).Type()) {
				t.Fatalf("%+v became %x: %v", c, first, err)
			}
		}
	})
}

// framesIn describes the frames in input, which arrives in pieces of a size.
func framesIn(input []byte, piece int) (all string) {
	var in amqp.ReadBuffer
	defer in.Close()
	for {
		switch f, ok, err := NextFrame(&in, FrameMinSize); {
		case err != nil:
			return all + err.Error()
		case ok:
			all += fmt.Sprintf("%d/%d/%x ", f.Type, f.Channel, f.Body)
		case len(input) == 0:
			return all
		default:
			n := copy(in.Space(), input[:min(piece, len(input))])
			in.Filled(n)
			input = input[n:]
		}
	}
}

var frameCases = map[string]string{
	EmptyFrame + string(AppendFrame(nil, FrameSASL, 258, &End{})): "0/0/ 1/258/00531745 ",

	"\x00\x00\x00\x0d\x03\x00\x00\x01more!":         "0/1/21 ",
	"\x00\x00\x02\x00\x02\x00\x00\x00":              "",
	"\x00\x00\x02\x01\x02\x00\x00\x00":              "a frame of 513 bytes is larger than the maximum of 512",
	"\x00\x00\x00\x08\x01\x00\x00\x00":              "a frame of 8 bytes has its body at byte 4",
	"\x00\x00\x00\x0b\x03\x00\x00\x00":              "a frame of 11 bytes has its body at byte 12",
	EmptyFrame + "\x00\x00\x00\x00\x02\x00\x00\x00": "0/0/ a frame of 0 bytes has its body at byte 8",
}

func TestNextFrame(t *testing.T) {
	for input, want := range frameCases {
		if got := framesIn([]byte(input), 1); got != want {
			t.Errorf("%x: got %q, want %q", input, got, want)
		}
	}
}

// The frames do not depend on the pieces in which their bytes arrive.
func FuzzNextFrame(f *testing.F) {
	for input := range frameCases {
		f.Add([]byte(input), uint8(2))
	}
	f.Fuzz(func(t *testing.T, input []byte, piece uint8) {
		if whole, pieces := framesIn(input, len(input)), framesIn(input, 1+int(piece)); whole != pieces {
			t.Fatalf("%s, or %s", whole, pieces)
		}
	})
}
