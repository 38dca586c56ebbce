package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/warrenmq/warren/internal/observability/cmdline"
)

// counted returns a number with a noun, whose plural ends in s.
func counted[T int | int64 | uint64](n T, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return humanize.Comma(int64(n)) + " " + noun
}

func size(bytes int64) string { return humanize.IBytes(uint64(max(bytes, 0))) }

// span returns a duration in the largest unit of which it has at least two.
func span(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= 2*day:
		return counted(int64(d/day), "day")
	case d >= 2*time.Hour:
		return counted(int64(d/time.Hour), "hour")
	case d >= 2*time.Minute:
		return counted(int64(d/time.Minute), "minute")
	}
	return counted(int64(max(d/time.Second, 1)), "second")
}

// spanSince returns the time from t to the pass.
func (p *pass) spanSince(t time.Time) string { return span(p.now.Sub(t)) }

// namesMax is the number of names that a sentence lists.
const namesMax = 3

// listed joins the first names, and says how many of all are left out.
func listed(names []string, all int) string {
	names = names[:min(len(names), namesMax)]
	last := len(names) - 1
	switch {
	case all > len(names):
		return strings.Join(names, ", ") + " and " + humanize.Comma(int64(all-len(names))) + " more"
	case last > 0:
		return strings.Join(names[:last], ", ") + " and " + names[last]
	}
	return strings.Join(names, "")
}

func listedAll(names []string) string { return listed(names, len(names)) }

func capitalised(s string) string { return strings.ToUpper(s[:1]) + s[1:] }

// shortened limits a text of a client or of another broker, which may be as long as a frame.
func shortened(s string) string {
	const most = 500 // bytes
	if len(s) <= most {
		return s
	}
	return strings.ToValidUTF8(s[:most], "") + "…"
}

// describeClient names a client. name is the client's own name for its connection, and may be "".
func describeClient(name, user, connection string) string {
	address, _, _ := strings.Cut(connection, " -> ")
	if name == "" {
		return fmt.Sprintf("the client at %s (user '%s')", address, user)
	}
	return fmt.Sprintf("client '%s' (user '%s', %s)", shortened(name), user, address)
}

// Short names for the many suggested commands.
var mqctl, mqctlIn = cmdline.Mqctl, cmdline.InVHost

// possible returns the commands without those that mqctl could not write.
func possible(commands []string) []string {
	return slices.DeleteFunc(slices.Clone(commands), func(line string) bool { return line == "" })
}

// mqctlOn is like mqctl, for a command that works on one node. In a cluster the command names the node, so that mqctl
// refuses to run the command on another node.
func (p *pass) mqctlOn(node, verb string, args ...string) string {
	if p.cluster != nil {
		args = append([]string{"-n", node}, args...)
	}
	return mqctl(verb, args...)
}

// mqctlHere is mqctlOn for this node.
func (p *pass) mqctlHere(verb string, args ...string) string {
	return p.mqctlOn(p.opt.Node, verb, args...)
}

// A ranking holds the namesMax objects with the greatest amounts, the greatest first.
type ranking []ranked

type ranked struct {
	name   string
	amount int64
}

// admits reports whether an amount would enter the ranking.
func (r ranking) admits(amount int64) bool {
	return amount > 0 && (len(r) < namesMax || amount > r[namesMax-1].amount)
}

func (r *ranking) add(name string, amount int64) {
	*r = append(*r, ranked{name, amount})
	slices.SortStableFunc(*r, func(a, b ranked) int { return cmp.Compare(b.amount, a.amount) })
	*r = (*r)[:min(len(*r), namesMax)]
}

// sentence returns the introduction and the objects with their amounts; "" for an empty ranking.
func (r ranking) sentence(introduction string, format func(int64) string) string {
	if len(r) == 0 {
		return ""
	}
	var items []string
	for _, one := range r {
		items = append(items, one.name+" with "+format(one.amount))
	}
	return introduction + ": " + listedAll(items) + "."
}

// sentences joins the texts that are not empty.
func sentences(texts ...string) string {
	return strings.Join(slices.DeleteFunc(texts, func(s string) bool { return s == "" }), " ")
}
