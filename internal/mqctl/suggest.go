package mqctl

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"github.com/xrash/smetrics"
)

// closest returns the name that is most similar to word, "" if no name is similar.
func closest(word string, names []string) string {
	best, least := "", len(word)/4+2
	for _, n := range names {
		if d := smetrics.WagnerFischer(word, n, 1, 1, 1); d < least {
			best, least = n, d
		}
	}
	return best
}

// destructiveWords occur in the names of the verbs that delete data, disconnect clients or stop the broker.
var destructiveWords = strings.Fields(`clear close commit delete disable discard dismiss drain forget join migrate move
	off purge recover reset rollback shrink shutdown stop sub suspend`)

// destructive reports whether a verb must never be suggested. People run a suggestion without reading about it.
func destructive(name string) bool {
	words := strings.FieldsFunc(name, func(r rune) bool { return r == '_' || r == ' ' })
	return slices.ContainsFunc(words, func(w string) bool { return slices.Contains(destructiveWords, w) })
}

// suggestion proposes a harmless verb that is similar to an unknown verb, or else the help.
func suggestion(program string, table []verb, own []*cli.Command, word string) string {
	var names []string
	for _, v := range table {
		names = append(names, v.name)
	}
	for _, c := range own {
		names = append(names, c.Name)
	}
	if best := closest(word, names); best != "" && !destructive(best) {
		return "Did you mean '" + best + "'? "
	}
	if hasOwnName(program) {
		return "'" + program + " help all' lists the commands."
	}
	return "'" + program + " --help' lists the commands."
}

// noVerb says what is wrong with a command line in which no verb was found.
func noVerb(program string, table []verb, own []*cli.Command, l line) string {
	switch {
	case l.unknown != "":
		name, _, _ := strings.Cut(l.unknown, "=") // the value may be a password
		return fmt.Sprintf("there is no option %s; '%s help all' lists the options", name, program)
	case len(l.args) == 0:
		return fmt.Sprintf("the command is missing; '%s --help' lists the common commands", program)
	}
	hint := suggestion(program, table, own, l.args[0])
	return fmt.Sprintf("there is no command '%s'. %s", l.args[0], strings.TrimSpace(hint))
}
