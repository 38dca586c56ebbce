package mgmt_test

import (
	"context"
	"flag"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/conformance"
	"github.com/warrenmq/warren/internal/test/long"
)

var rewrite = flag.Bool("rewrite", false, "TestRabbitMQAnswers writes calls.txt")

const (
	callsFile       = "../../testdata/management/calls.txt"
	differencesFile = "../../testdata/management/differences.txt"

	rabbitAddr = "WARREN_CONFORMANCE_RABBITMQ_ADDR" // host:port of a running RabbitMQ 3.13.7, instead of a new one
	rabbitAPI  = "WARREN_CONFORMANCE_RABBITMQ_API"  // its management API, as http://host:port
)

// traffic publishes three messages and consumes one of them, so that there is something to see.
func traffic(t *testing.T, ch *amqp.Channel) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	_, err := ch.QueueDeclare("q", true, false, false, false, amqp.Table{"x-max-length": 100})
	check(err)
	check(ch.ExchangeDeclare("x", "topic", true, false, false, false, nil))
	check(ch.QueueBind("q", "k.#", "x", false, nil))
	check(ch.Confirm(false))
	check(ch.Qos(1, 0, false))
	deliveries, err := ch.Consume("q", "tag", false, false, false, false, nil)
	check(err)
	for range 3 {
		c, err := ch.PublishWithDeferredConfirm("x", "k.1", false, false,
			amqp.Publishing{DeliveryMode: 2, Body: []byte("body")})
		check(err)
		if ok, err := c.WaitContext(context.Background()); !ok || err != nil {
			t.Fatalf("not confirmed: %v", err)
		}
	}
	_, err = ch.QueueDeclare("own", false, false, true, false, nil)
	check(err)
	check((<-deliveries).Ack(false))
	<-deliveries
}

func readCalls(t *testing.T) []*call {
	t.Helper()
	text, err := os.ReadFile(callsFile)
	if err != nil {
		t.Fatal(err)
	}
	all, err := parseCalls(string(text))
	if err != nil {
		t.Fatal(err)
	}
	if formatCalls(all) != string(text) && !*rewrite {
		t.Error("calls.txt is not formatted as -rewrite writes it")
	}
	return all
}

// TestAnswersAsRabbitMQ makes the calls to Warren, and compares each field and its type with RabbitMQ's.
// differences.txt has a reason for each difference.
func TestAnswersAsRabbitMQ(t *testing.T) { bubble.Run(t, testAnswersAsRabbitMQ) }

func testAnswersAsRabbitMQ(t *testing.T) {
	h := start(t, nil)
	s := &side{url: h.url, amqp: h.amqp}
	s.prepare(t)
	rules := readRules(t)
	calls := readCalls(t)
	known := knownNames(calls)
	for _, c := range calls {
		if c.method == "" {
			continue
		}
		var open []string
		for _, d := range compare(c.want, s.make(t, c), known) {
			if !rules.explain(c, d) {
				open = append(open, d)
			}
		}
		if open != nil {
			t.Errorf("%s\n    %s", c.request(), strings.Join(open, "\n    "))
		}
	}
	for _, r := range rules {
		if !r.used {
			t.Errorf("differences.txt explains %q %q, which does not happen", r.call, r.what)
		}
	}
}

func knownNames(all []*call) map[string]bool {
	known := map[string]bool{}
	for _, c := range all {
		if len(c.want) > 0 { // otherwise the call is new, and its response about to be written
			for name := range fieldsOf(c.want) {
				known[lastName(name)] = true
			}
		}
	}
	return known
}

// compare returns the differences: "missing a.b", "extra a.b", "type a.b string, not number", or "answer 400 {…}, not
// 200" for responses that are kept completely. known are the names of all fields in any of RabbitMQ's responses: these
// do not count as extra.
func compare(want, got []string, known map[string]bool) (out []string) {
	if want[0] != got[0] {
		return []string{"answer " + got[0] + ", not " + want[0]}
	}
	wanted, have := fieldsOf(want), fieldsOf(got)
	for name, types := range wanted {
		now, ok := have[name]
		switch {
		case !ok && !emptyAbove(have, name) && !filled(have, name, types):
			out = append(out, "missing "+name)
		case ok && !compatible(types, now):
			out = append(out, "type "+name+" "+now+", not "+types)
		}
	}
	for name, types := range have {
		_, ok := wanted[name]
		if !ok && !known[lastName(name)] && !emptyAbove(wanted, name) && !filled(wanted, name, types) {
			out = append(out, "extra "+name)
		}
	}
	slices.Sort(out)
	return out
}

// filled reports whether an array or object that is empty in one response has elements in fields.
func filled(have map[string]string, name, types string) bool {
	if types != "[]" && types != "{}" {
		return false
	}
	for other := range have {
		if strings.HasPrefix(other, name+types[:1]) || strings.HasPrefix(other, name+".") {
			return true
		}
	}
	return false
}

func fieldsOf(lines []string) map[string]string {
	m := map[string]string{}
	for _, l := range lines[1:] {
		name, types, _ := strings.Cut(strings.TrimSpace(l), " ")
		if lastName(name) != "idle_since" { // only present while an object is idle
			m[name] = types
		}
	}
	return m
}

func lastName(field string) string { return field[strings.LastIndexByte(field, '.')+1:] }

// emptyAbove reports whether a field is missing because the array or object around it is empty.
func emptyAbove(fields map[string]string, name string) bool {
	for i, c := range name {
		if c == '.' && strings.Contains(fields[name[:i]], "{}") ||
			c == '[' && strings.Contains(fields[name[:i]], "[]") {
			return true
		}
	}
	return name == "[]" || strings.HasPrefix(name, "[]") && fields["[]"] != "" && fields["[]"] != "{}"
}

// compatible reports whether a client that can read a field of RabbitMQ's types can read one of Warren's. null is
// compatible with all types.
func compatible(want, got string) bool {
	if want == "null" || got == "null" {
		return true
	}
	for t := range strings.SplitSeq(got, "|") {
		if t != "null" && t != "[]" && t != "{}" && !slices.Contains(strings.Split(want, "|"), t) {
			return false
		}
	}
	return true
}

// A rule is a kind of difference that has a reason.
type rule struct {
	call, what string // patterns for the request's path, and for the output of compare
	used       bool
}

type rules []*rule

// readRules reads differences.txt: lines with a call and a difference, in which * matches anything, each followed by
// indented lines with the reason.
func readRules(t *testing.T) (out rules) {
	t.Helper()
	text, err := os.ReadFile(differencesFile)
	if err != nil {
		t.Fatal(err)
	}
	reasons := true
	for line := range strings.SplitSeq(string(text), "\n") {
		switch {
		case line == "" || strings.HasPrefix(line, "#"):
		case strings.HasPrefix(line, "    "):
			reasons = true
		default:
			call, what, ok := strings.Cut(line, " ")
			if !ok {
				t.Errorf("differences.txt: %q is no rule", line)
			}
			out = append(out, &rule{call: call, what: what})
			reasons = false
		}
	}
	if !reasons {
		t.Errorf("differences.txt gives no reason for the last rule")
	}
	return out
}

func (all rules) explain(c *call, difference string) bool {
	for _, r := range all {
		if like(r.call, c.path) && like(r.what, difference) {
			r.used = true
			return true
		}
	}
	return false
}

// like matches a pattern in which * matches anything.
func like(pattern, s string) bool {
	escaped := strings.ReplaceAll(escapePattern.Replace(pattern), "/", "\x00")
	ok, err := path.Match(escaped, strings.ReplaceAll(s, "/", "\x00"))
	return err == nil && ok
}

var escapePattern = strings.NewReplacer("[", `\[`, "]", `\]`, "?", `\?`)

// TestRabbitMQAnswers checks that the answers in calls.txt are RabbitMQ's.
func TestRabbitMQAnswers(t *testing.T) {
	long.SkipIfShort(t)
	if !*rewrite {
		conformance.SkipIfVerified(t, callsFile+".sum", callsFile, "calls_test.go", "compare_test.go")
	}
	t.Parallel() // it waits most of the time
	s := &side{url: os.Getenv(rabbitAPI), amqp: "amqp://guest:guest@" + os.Getenv(rabbitAddr) + "/"}
	if s.url == "" || os.Getenv(rabbitAddr) == "" {
		b := conformance.StartRabbitMQ(t)
		s.url, s.amqp = "http://"+b.Management, "amqp://guest:guest@"+b.Addr+"/"
	}
	s.prepare(t)
	all := readCalls(t)
	known := knownNames(all)
	for _, c := range all {
		if c.method == "" {
			continue
		}
		got := s.make(t, c)
		if *rewrite {
			c.want = got
			continue
		}
		for _, d := range compare(c.want, got, known) {
			t.Errorf("%s\n    %s", c.request(), d)
		}
	}
	if *rewrite {
		if err := os.WriteFile(callsFile, []byte(formatCalls(all)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
