package mqctl

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// A line is a parsed command line. RabbitMQ's tools accept options before the verb, after it and after its arguments.
// The flag package does not, so split separates options from arguments.
type line struct {
	verb    *verb
	options []string // each with its value: --name=value
	args    []string
	unknown string // the first option that the verb does not have, or whose value is missing
	help    bool
}

// split parses a command line. The verb is nil if the line has no verb, or an unknown one.
func split(program string, table []verb, given []string) line {
	var l line
	common := options(program)
	all := slices.Clip(common) // options of all verbs, while the verb is not known
	for _, v := range table {
		all = append(all, v.flags...)
	}
	var early []string // options before the verb: checked once the verb is known
	var name string
	rest := given
	for len(rest) > 0 && l.verb == nil {
		word := rest[0]
		if strings.HasPrefix(word, "-") && len(word) > 1 {
			n := 1
			if f := option(all, word); f != nil && takesValue(f) && !strings.Contains(word, "=") && len(rest) > 1 {
				n = 2
			}
			early = append(early, rest[:n]...)
			rest = rest[n:]
			continue
		}
		name = strings.TrimSpace(name + " " + word)
		rest = rest[1:]
		if len(rest) > 0 && find(table, name+" "+rest[0]) != nil { // "backup list" makes no backup in the folder list
			continue
		}
		l.verb = find(table, name)
		if l.verb == nil && !isGroup(table, name) {
			l.args = append([]string{name}, rest...)
			rest = nil
		}
	}
	if l.verb != nil {
		l.add(append(early, rest...), append(slices.Clip(l.verb.flags), common...))
		return l
	}
	l.help = slices.ContainsFunc(early, isHelp)
	for _, o := range early {
		if strings.HasPrefix(o, "-") && !isHelp(o) && option(all, o) == nil && l.unknown == "" {
			l.unknown = o
		}
	}
	if l.args == nil && name != "" {
		l.args = []string{name} // a group without the second word
	}
	return l
}

// add sorts words into options and arguments. It stops at the first option that is not among flags or lacks its value.
func (l *line) add(words []string, flags []cli.Flag) {
	for len(words) > 0 {
		word := words[0]
		words = words[1:]
		switch {
		case word == "--":
			l.args = append(l.args, words...)
			return
		case !strings.HasPrefix(word, "-") || word == "-" || isNumber(word):
			l.args = append(l.args, word)
		case isHelp(word):
			l.help = true
		default:
			f := option(flags, word)
			valueFollows := f != nil && takesValue(f) && !strings.Contains(word, "=")
			if f == nil || valueFollows && len(words) == 0 {
				l.unknown = word + " : "
				return
			}
			if valueFollows {
				word, words = word+"="+words[0], words[1:]
			}
			l.options = append(l.options, "--"+strings.TrimLeft(word, "-"))
		}
	}
}

func find(table []verb, name string) *verb {
	for i := range table {
		if table[i].name == name {
			return &table[i]
		}
	}
	return nil
}

// isGroup reports whether name is the first word of two-word verbs.
func isGroup(table []verb, name string) bool {
	return slices.ContainsFunc(table, func(v verb) bool { return strings.HasPrefix(v.name, name+" ") })
}

func isHelp(word string) bool { return word == "--help" || word == "-h" || word == "-?" }

// isNumber reports whether a word that begins with a dash is a negative number, and so an argument.
func isNumber(word string) bool { return len(word) > 1 && word[1] >= '0' && word[1] <= '9' }

// option returns the flag that word refers to, nil if there is none.
func option(flags []cli.Flag, word string) cli.Flag {
	name, _, _ := strings.Cut(strings.TrimLeft(word, "-"), "=")
	long := strings.HasPrefix(word, "--")
	for _, f := range flags {
		for _, n := range f.Names() {
			if n == name && long == (len(n) > 1) {
				return f
			}
		}
	}
	return nil
}

func takesValue(f cli.Flag) bool {
	_, is := f.(*cli.BoolFlag)
	return !is
}
