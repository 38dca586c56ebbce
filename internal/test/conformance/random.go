package conformance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// Random returns a random scenario for a seed: declarations, followed by any operations of clients. After each step it
// queries all queues.
//
// Names end with the seed, so that scenarios can run in parallel. Operations whose result depends on timing, or is
// known to differ, are excluded. Connection a declares, publishes and deletes; b consumes and stays open; c belongs to
// a user whose permissions change; and nothing expires.
func Random(seed uint64) *Scenario {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), seed: seed, with: map[string]bool{}}
	share := g.Float64() // share of enabled features: if they are few, they interact more often
	for _, s := range steps {
		g.with[s.feature] = s.feature == "" || g.Float64() < share
	}
	g.with["delete"] = !g.with["tx"] // RabbitMQ refuses to commit a publish to a deleted queue
	begin := []string{g.exchange(g.name("x0")), g.exchange(g.name("x1"))}
	for _, q := range []string{"q0", "q1", "q2"} {
		begin = append(begin, g.queue(g.name(q)), g.bind())
	}
	if user := g.name("u"); g.with["access"] {
		begin = append(begin,
			"do http PUT /api/users/"+user+` password=secret tags=""`,
			g.permissions(),
			"do c open user="+user+" password=secret")
	}
	g.add(begin...)
	for range 6 + g.IntN(12) {
		g.add(g.step())
	}
	var left []string
	for _, q := range []string{"q0", "q0", "q1", "q1", "q2", "q2"} {
		left = append(left, "a.3 basic.get no-ack queue="+g.name(q))
	}
	g.add(left...)
	return scenario(fmt.Sprintf("seed %d", seed), g.lines)
}

// scenario returns a scenario with one block for each command, each followed by a query of the queues.
func scenario(title string, lines []string) *Scenario {
	text := titleMark + title + "\n" + strings.Join(lines, "\n"+rule+"\n\n") + "\n" + rule + "\n"
	s, err := Parse(title, text)
	if err != nil {
		panic(err) // the generator writes valid scripts
	}
	return s.Scenarios[0]
}

type generator struct {
	*rand.Rand
	seed  uint64
	with  map[string]bool // enabled features
	lines []string        // of each block
	tags  []string        // consumer tags
}

func (g *generator) add(commands ...string) {
	look := fmt.Sprintf("a.9 look %s %s %s", g.name("q0"), g.name("q1"), g.name("q2"))
	g.lines = append(g.lines, strings.Join(commands, "\n")+"\n"+look)
}

// steps are the possible operations, each with its frequency and the feature that it requires. The function returns a
// command.
var steps = []struct {
	weight  int
	feature string
	command func(*generator) string
}{
	{20, "", (*generator).publish},
	{8, "", func(g *generator) string { return "a.1 basic.get queue=" + g.anyQueue() + g.maybe(" no-ack") }},
	{8, "", func(g *generator) string {
		return fmt.Sprintf("%s basic.%s delivery-tag=%d", g.pick("a.1", "b.1", "b.2"),
			g.pick("ack", "ack multiple", "reject", "reject requeue", "nack", "nack multiple", "nack requeue"),
			1+g.IntN(4))
	}},
	{2, "", func(g *generator) string { return g.queue(g.anyQueue()) }},
	{1, "", func(g *generator) string { return g.exchange(g.anyExchange()) }},
	{3, "", (*generator).bind},
	{2, "", func(g *generator) string { return strings.Replace(g.bind(), ".bind", ".unbind", 1) }},
	{1, "", func(g *generator) string { return "a.2 queue.purge queue=" + g.anyQueue() }},
	{1, "delete", func(g *generator) string {
		return "a.2 queue.delete queue=" + g.anyQueue() + g.maybe(" if-unused") + g.maybe(" if-empty")
	}},
	{1, "", func(g *generator) string {
		return "a.2 exchange.delete exchange=" + g.anyExchange() + g.maybe(" if-unused")
	}},
	{6, "consume", func(g *generator) string {
		g.tags = append(g.tags, fmt.Sprintf("c%d", len(g.lines)))
		return g.pick("b.1", "b.2") + " basic.consume queue=" + g.anyQueue() +
			" consumer-tag=" + g.tags[len(g.tags)-1] + g.maybe(" no-ack")
	}},
	{2, "consume", func(g *generator) string {
		return g.pick("b.1", "b.2") + " basic.cancel consumer-tag=" + g.pick(append(g.tags, "none")...)
	}},
	{1, "consume", func(g *generator) string { return g.pick("b.1", "b.2") + " channel.close" }},
	{2, "qos", func(g *generator) string { return fmt.Sprintf("b.1 basic.qos prefetch-count=%d", 1+g.IntN(2)) }},
	{2, "recover", func(g *generator) string { return g.pick("a.1", "b.1") + " basic.recover requeue" }},
	{2, "confirm", func(*generator) string { return "a.1 confirm.select" }},
	{2, "tx", func(g *generator) string { return "a.1 tx." + g.pick("select", "commit", "commit", "rollback") }},
	{6, "policy", (*generator).policy},
	{2, "access", func(g *generator) string { // RabbitMQ's channels cache permissions
		return g.pick(g.permissions(), g.permissions(), g.topics()) + "\nc.1 channel.close"
	}},
	{12, "access", (*generator).limited},
	{10, "api", (*generator).request},
}

func (g *generator) step() string {
	total := 0
	for _, s := range steps {
		total += s.weight
	}
	for {
		n := g.IntN(total)
		i := 0
		for n >= steps[i].weight {
			n -= steps[i].weight
			i++
		}
		if g.with[steps[i].feature] {
			return steps[i].command(g)
		}
	}
}

func (g *generator) pick(of ...string) string { return of[g.IntN(len(of))] }
func (g *generator) name(s string) string     { return fmt.Sprintf("%s-%d", s, g.seed) }
func (g *generator) anyQueue() string         { return g.name(g.pick("q0", "q1", "q2")) }
func (g *generator) anyExchange() string      { return g.name(g.pick("x0", "x1")) }
func (g *generator) key() string              { return g.pick("a", "b", "a.b", "b.a.b") }

// maybe returns s or, more often, "".
func (g *generator) maybe(s string) string { return g.pick("", "", s) }

func (g *generator) exchange(name string) string {
	s := "a.2 exchange.declare exchange=" + name + " type=" + g.pick("direct", "fanout", "topic", "headers", "direct") +
		g.maybe(" durable") + g.maybe(" auto-delete")
	if g.IntN(4) == 0 {
		s += " arguments={alternate-exchange=" + g.anyExchange() + "}"
	}
	return s
}

// arguments generate arguments of queues with valid values.
var arguments = []func(*generator) string{
	func(g *generator) string { return fmt.Sprintf("x-max-length=%d", g.IntN(3)) },
	func(g *generator) string {
		return "x-overflow=" + g.pick("drop-head", "reject-publish", "reject-publish-dlx")
	},
	func(g *generator) string { return fmt.Sprintf("x-max-priority=%d", 1+g.IntN(3)) },
	func(g *generator) string { return "x-single-active-consumer=true" },
}

func (g *generator) queue(name string) string {
	s := "a.2 queue.declare queue=" + name + g.maybe(" durable")
	var args []string
	for _, a := range arguments {
		if g.IntN(3) == 0 {
			args = append(args, a(g))
		}
	}
	switch {
	// The only consumer, and no other binding to q2: otherwise copies of a message would arrive in random order.
	case name == g.name("q0") && g.IntN(3) > 0:
		args = append(args, `x-dead-letter-exchange="" x-dead-letter-routing-key=`+g.name("q2"))
	case name == g.name("q1") && g.with["delete"]:
		s += g.maybe(" auto-delete")
	}
	return s + " arguments={" + strings.Join(args, " ") + "}"
}

func (g *generator) bind() string {
	key := " routing-key=" + g.pick(g.key(), "*", "#", "a.#", "*.b", "#.b")
	if g.IntN(3) == 0 {
		key += " arguments={x-match=" + g.pick("all", "any") + " h=" + g.value() + " i=" + g.value() + "}"
	}
	if g.IntN(4) == 0 {
		return "a.2 exchange.bind destination=" + g.anyExchange() + " source=" + g.anyExchange() + key
	}
	return "a.2 queue.bind queue=" + g.name(g.pick("q0", "q1")) + " exchange=" + g.anyExchange() + key
}

// value returns a header's value. Some are similar but of different types.
func (g *generator) value() string { return g.pick("1", "l:1", `"1"`, "d:1", "true", "a") }

func (g *generator) publish() string {
	to := " exchange=" + g.anyExchange() + " key=" + g.key()
	if g.IntN(2) == 0 {
		to = " key=" + g.anyQueue()
	}
	props := g.maybe(" delivery-mode=2") + g.maybe(fmt.Sprintf(" priority=%d", g.IntN(5)))
	if g.IntN(3) == 0 {
		props = " headers={h=" + g.value() + " i=" + g.value() + "}" + props
	}
	return fmt.Sprintf("a.1 publish%s%s props={%s} body=m%d",
		to, g.maybe(" mandatory"), strings.TrimSpace(props), len(g.lines))
}

// shrink returns a smaller scenario for which differs still returns true. It tries to remove each command, and then
// each word.
func shrink(sc *Scenario, differs func(*Scenario) bool) *Scenario {
	var lines, apart []string // the blocks unchanged, and with one command in each
	for _, b := range sc.Blocks {
		lines = append(lines, strings.Join(b.Source, "\n"))
		last := len(b.Source) - 1
		for _, command := range b.Source[:last] {
			apart = append(apart, command+"\n"+b.Source[last])
		}
	}
	try := func(less []string) bool {
		if len(less) == 0 {
			return false
		}
		next := scenario(sc.Title, less)
		if !differs(next) {
			return false
		}
		sc, lines = next, less
		return true
	}
	try(apart)
	for i := len(lines) - 1; i >= 0; i-- {
		try(slices.Concat(lines[:i], lines[i+1:]))
	}
	for i := range lines {
		for again := true; again; {
			command, look, _ := strings.Cut(lines[i], "\n")
			again = slices.ContainsFunc(fewer(command), func(less string) bool {
				_, err := parseCommand(less)
				return err == nil && try(slices.Concat(lines[:i], []string{less + "\n" + look}, lines[i+1:]))
			})
		}
	}
	return sc
}

// fewer returns all variants of text with one word less, including words in tables.
func fewer(text string) (out []string) {
	words, _ := splitWords(text)
	for i, w := range words {
		instead := func(with ...string) {
			out = append(out, strings.Join(slices.Concat(words[:i], with, words[i+1:]), " "))
		}
		instead()
		if name, table, ok := strings.Cut(w, "{"); ok {
			for _, less := range fewer(strings.TrimSuffix(table, "}")) {
				instead(name + "{" + less + "}")
			}
		}
	}
	return out
}
