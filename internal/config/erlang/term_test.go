package erlang

import (
	"fmt"
	"strings"
	"testing"
)

// show prints a term, for comparisons.
func show(t Term) string {
	var items []string
	for _, i := range t.Items {
		items = append(items, show(i))
	}
	if t.Kind >= Tuple {
		return fmt.Sprint([]string{"tuple", "list", "map"}[t.Kind-Tuple], "(", strings.Join(items, " "), ")")
	}
	return []string{"", "s:", "b:", "", ""}[t.Kind] + t.Text
}

// The expected terms were measured with Erlang 26.
func TestParse(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{`abc`, "abc"}, {`'a b\'c'`, "a b'c"}, {`rabbit@host`, "rabbit@host"}, {`"a\tb" "c"`, "s:a\tbc"}, {`""`, "s:"},
		{`"\x41\x{42}\103\s\^A\q"`, "s:ABC \x01q"}, {`<<"a">>`, "b:a"}, {`<< "ä"/utf8 , 66 , $C>>`, "b:äBC"},
		{`<<>>`, "b:"}, {`<<"">>`, "b:"}, {`<<"", "a">>`, "b:a"},
		{`007`, "7"}, {`-1_000`, "-1000"}, {`16#fF`, "255"}, {`$a`, "97"}, {`$\n`, "10"},
		{`0.4`, "0.4"}, {`-1.0e-3`, "-1.0e-3"}, {`1.5e3`, "1.5e3"},
		{`[]`, "list()"}, {`{}`, "tuple()"}, {`[{a,1},{b,[x , y]}]`, "list(tuple(a 1) tuple(b list(x y)))"},
		{`#{a => 1, b => "c"}`, "map(a 1 b s:c)"},
		{"% first\n[ % second ]\n a]% third", "list(a)"},
	} {
		if got, err := Parse(tt.text); err != nil || show(got) != tt.want {
			t.Errorf("%s is %s, %v, want %s", tt.text, show(got), err, tt.want)
		}
	}
	for _, tt := range []struct{ text, want string }{
		{"", "line 1: a term is expected"},
		{"[a,\n b", "line 2: , or ] is expected"},
		{"[a,]", `line 1: a term does not begin with ']'`},
		{"{a b}", "line 1: , or } is expected"},
		{"\n\"a\n", "line 2: the text has no end"},
		{"Var", "line 1: a term does not begin with 'V'"},
		{`os:getenv("A")`, "line 1: functions are not called: os"},
		{"#{a,b}", "line 1: => or } is expected"},
		{"a b", "line 1: nothing is expected after the term"},
		{strings.Repeat("[", 1000), "line 1: the term is too deep"},
		{"<<256>>", "line 1: text or an octet is expected"},
		{"1x", "line 1: 1x is not a number"},
		{"$", "line 1: a character is expected"},
	} {
		if got, err := Parse(tt.text); err == nil || err.Error() != tt.want {
			t.Errorf("%.20q is %s, %v, want %s", tt.text, show(got), err, tt.want)
		}
	}
}

func TestParseFile(t *testing.T) {
	got, err := ParseFile("%% -*- mode: erlang -*-\n[\n {rabbit, [{heartbeat, 5}]}\n].\n")
	if err != nil || got.Items[0].Line != 3 {
		t.Errorf("got %v, %v", got, err)
	}
	for _, text := range []string{"[]", "[]. [].", ""} {
		if _, err := ParseFile(text); err == nil {
			t.Errorf("%q is taken", text)
		}
	}
}

// FuzzParseFile checks that any file gives a term, or an error with a line number.
func FuzzParseFile(f *testing.F) {
	f.Add("[{rabbit, [{tcp_listeners, [5672, {\"::1\", 5673}]}, {default_pass, <<\"a\", 66>>}]}].")
	f.Add("#{'a\\x{41}' => $\\n, b => 16#ff, c => -1.5e-3}. % end")
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := ParseFile(text); err != nil {
			if e := err.(*Error); e.Line < 1 || e.Line > 1+strings.Count(text, "\n") {
				t.Errorf("%q: %v", text, err)
			}
		}
	})
}
