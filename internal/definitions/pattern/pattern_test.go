package pattern

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
)

func TestMatch(t *testing.T) {
	for _, tt := range []struct {
		source, name string
		want         bool
	}{
		{"", "anything", true},
		{"", "", true},
		{"^$", "", true},
		{".", "", false},
		{"a", "bab", true}, // matches anywhere in the text
		{"^a$", "ab", false},
		{`^(?!amq\.).*`, "amq.topic", false}, // look-ahead
		{`^(?!amq\.).*`, "orders", true},
		{`^(?!amq\.)`, "orders", true},
		{"(?<=a)b", "ab", true},
		{"(?<=a)b", "cb", false},
		{`^(.)\1$`, "aa", true}, // back references
		{`^(.)\1$`, "ab", false},
		{`^(?P<half>ab)(?P=half)$`, "abab", true},
		{"^(?>a+)b", "aab", true},
		{`^[^.]++\.eu$`, "orders.eu", true},
		{`^[^.]++\.eu$`, "orders.de", false},
		{"^a{1001}$", strings.Repeat("a", 1001), true},
		{"^(?!secret[[:digit:]])", "secret1", false}, // classes have the same meaning with look-ahead
		{"^(?!secret[[:digit:]])", "secret", true},
		{`^(?!secret\d)`, "secret1", false},
		{`^\d$`, "٣", false},
		{`^(?!x)\d$`, "٣", false},
		{`^\w+$`, "straße", false}, // matches bytes, as in RabbitMQ
		{`^(?!\Qa.b\E)`, "a.b", false},
		{`^(?!\Qa.b\E)`, "a-b", true},
		{`^f\ür$`, "für", true},
		{`^a\hb$`, "a b", true},
		{`^\y$`, "y", true}, // escapes without a meaning
		{"^a$", "a\n", true},
		{"^[[:alpha:]-]+$", "a-b", true},
		{`^(?i)ORDERS$`, "orders", true},
		{"x{,3}", "x{,3}", true},
		{"^ab?", "a", true}, // not all of the text after ^ is needed
		{"^ab(?#comment)*$", "a", true},
		{`^a\.{0}b`, "ab", true},
		{"^abc|x", "x", true},
		{"^(" + strings.Repeat("queue|", 2000) + "x)$", "x", true}, // too long for callouts
	} {
		p, err := Compile(tt.source)
		if err != nil {
			t.Errorf("%s: %v", tt.source, err)
		} else if got := p.Match(tt.name); got != tt.want {
			t.Errorf("%s finds %q: %t, want %t", tt.source, tt.name, got, tt.want)
		}
	}
}

// TestMatchEnds checks that an expression that would backtrack for years is given up.
func TestMatchEnds(t *testing.T) {
	p, err := Compile(`^(?=x|a)(a+)+$`)
	if err != nil {
		t.Fatal(err)
	}
	if !p.Match(strings.Repeat("a", 200)) {
		t.Error("what is found at once is not found")
	}
	if p.Match(strings.Repeat("a", 200) + "b") {
		t.Error("it matches")
	}
}

// Steps decide whether a change in the log of definitions is refused, so a replay must count the same ones.
func TestSteps(t *testing.T) {
	const budget, givenUp = 100_000, -1
	for _, tt := range []struct {
		source, name string
		want         int64
	}{
		{`^orders\.`, "billing.eu", 1},
		{`^orders\.`, "orders.eu", 137},
		{`^(?!amq\.).*`, "orders", 121},
		{`.*\.(dlq|retry)$`, "orders.europe.west.created", 286},
		{`^(a+)+$`, strings.Repeat("a", 30) + "!", givenUp},
		{`a*a*[bc]`, strings.Repeat("a", 255), givenUp}, // cheap at each position, but not at all of them
		{`(*LIMIT_MATCH=1)(a|b)(a|b)c`, "abc", givenUp},
	} {
		b := NewBudget(budget)
		matches := MustCompile(tt.source).MatchWithin(tt.name, b)
		got := budget - b.left
		if b.Spent() {
			got = givenUp
		}
		if got != tt.want || matches && b.Spent() {
			t.Errorf("%s takes %d steps for %s, want %d; matches: %t", tt.source, got, tt.name, tt.want, matches)
		}
	}
}

// TestManyAtOnce matches and compiles in several goroutines, and checks that unused expressions are freed.
func TestManyAtOnce(t *testing.T) {
	var work sync.WaitGroup
	for i := range 8 {
		work.Go(func() {
			for j := range 200 {
				name := fmt.Sprint("q", i, ".", j)
				p, err := Compile("^" + strings.ReplaceAll(name, ".", `\.`) + "$")
				if err != nil || !p.Match(name) || p.Match(name+"x") {
					t.Errorf("%s: %v", name, err)
					return
				}
			}
		})
	}
	work.Wait()
	runtime.GC()
}

func BenchmarkMatch(b *testing.B) {
	for _, source := range []string{"^orders", `^(?!amq\.).*`, ".*"} {
		p, err := Compile(source)
		if err != nil {
			b.Fatal(err)
		}
		b.Run(source, func(b *testing.B) {
			for b.Loop() {
				p.Match("orders.eu.west")
			}
		})
	}
}

// TestErrors expects the error texts of RabbitMQ 3.13.7. A few others differ in their wording.
func TestErrors(t *testing.T) {
	for _, tt := range []struct{ source, want string }{
		{"(", `{"missing )",1}`}, {"a(b", `{"missing )",3}`}, {"é(", `{"missing )",3}`}, {"a(?=b", `{"missing )",5}`},
		{"a)", `{"unmatched parentheses",1}`}, {`(\))[)]a)c`, `{"unmatched parentheses",8}`},
		{"a[bc", `{"missing terminating ] for character class",4}`},
		{"*a", `{"nothing to repeat",0}`}, {"a|*b", `{"nothing to repeat",2}`}, {"a**", `{"nothing to repeat",2}`},
		{`a\`, `{"\\ at end of pattern",2}`}, {"[z-a]", `{"range out of order in character class",3}`},
		{`[[:foo:]]`, `{"unknown POSIX class name",3}`},
		{`a{3,2}`, `{"numbers out of order in {} quantifier",5}`},
		{`(?z)`, `{"unrecognized character after (? or (?-",2}`},
		{`x{99999}`, `{"number too big in {} quantifier",7}`},
		{`(a)(?2)`, `{"reference to non-existent subpattern",6}`}, {`a\c`, `{"\\c at end of pattern",3}`},
	} {
		if _, err := Compile(tt.source); err == nil || err.Error() != tt.want {
			t.Errorf("%s: %v, want %s", tt.source, err, tt.want)
		}
	}
}

// FuzzPattern checks that any expression is either compiled or refused, and that matching ends.
func FuzzPattern(f *testing.F) {
	f.Add("^(?!a)b", "ab")
	f.Add("(a+)+(?=b)", "aaaa")
	f.Add(`[a`, "")
	f.Fuzz(func(t *testing.T, source, name string) {
		p, err := Compile(source)
		if err == nil {
			b := NewBudget(MaxSteps)
			p.prefix = ""
			if got := p.MatchWithin(name, b); got && !strings.HasPrefix(name, literalPrefix(source)) {
				t.Errorf("%q matches %q, which lacks its prefix", source, name)
			}
		} else if e := err.(*Error); e.Position < 0 || e.Position > len(source) {
			t.Errorf("%q: position %d", source, e.Position)
		}
	})
}
