package term

import (
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// TestErlang expects the output of Erlang 25 for the same terms.
func TestErlang(t *testing.T) {
	for _, tt := range []struct {
		v    any
		want string
	}{
		{nil, "undefined"}, {int8(-5), "-5"}, {amqp.Timestamp(7), "7"}, {true, "true"},
		{1.5, "1.5"}, {1e30, "1.0e30"}, {float32(2), "2.0"}, {1e-5, "1.0e-5"}, {100.0, "100.0"}, {1000.0, "1.0e3"},
		{0.0001, "0.0001"}, {0.00012, "1.2e-4"}, {12345.0, "12345.0"},
		{0.0, "0.0"}, {9007199254740992.0, "9.007199254740992e15"},
		{amqp.Decimal{Scale: 2, Value: 5}, "{2,5}"},
		{"", "<<>>"}, {"hé", `<<"hé">>`}, {"a\"b\\c\n", `<<"a\"b\\c\n">>`},
		{[]byte{1, 2}, "<<1,2>>"}, {"\xff", "<<255>>"},
		{amqp.Array{"v", true, nil}, `[{longstr,<<"v">>},{bool,true},{void,undefined}]`},
		{amqp.Table{{Name: "k", Value: int64(2)}}, `[{<<"k">>,long,2}]`},
	} {
		if got := Erlang(tt.v); got != tt.want {
			t.Errorf("Erlang(%#v) = %s, want %s", tt.v, got, tt.want)
		}
	}
}

// TestInequivalent expects the texts of RabbitMQ 3.13.7 for redeclarations.
func TestInequivalent(t *testing.T) {
	none := amqp.Table{}
	of := func(v any) amqp.Table { return amqp.Table{{Name: "a", Value: v}} }
	for _, tt := range []struct {
		current, received amqp.Table
		want              string
	}{
		{none, none, ""}, {of(int32(5)), of(int64(5)), ""}, {of(int32(5)), of(amqp.Timestamp(5)), ""},
		{of("x"), of([]byte("x")), ""},
		{of(int32(5)), of("5"), "received '5' but current is '5'"},
		{of(int32(5000)), of(5000.0), "received '5.0e3' but current is '5000'"},
		{of("x2"), of([]byte("x3")), "received 'x3' but current is 'x2'"},
		{of("x2"), of(nil), "received none but current is 'x2'"},
		{of("x2"), none, "received none but current is the value 'x2' of type 'longstr'"},
		{none, of([]byte("ab")), "received the value 'ab' of type 'binary' but current is none"},
		{none, of(nil), "received the value 'undefined' of type 'void' but current is none"},
	} {
		if got := Inequivalent("a", tt.current, tt.received); got != tt.want {
			t.Errorf("%v, then %v: %q, want %q", tt.current, tt.received, got, tt.want)
		}
	}
}

// TestJSONErlang expects the output of RabbitMQ 3.10.8 for values that were given as JSON.
func TestJSONErlang(t *testing.T) {
	for _, tt := range []struct{ json, want string }{
		{`null`, "null"}, {`[1,null,"a"]`, `[1,null,<<"a">>]`},
		{`{"b":1.5,"a":{}}`, `#{<<"a">> => #{},<<"b">> => 1.5}`},
	} {
		v, err := Parse([]byte(tt.json))
		if err != nil {
			t.Fatal(err)
		}
		if got := JSONErlang(v); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.json, got, tt.want)
		}
	}
}
