// Package cmdline writes the command lines of mqctl that the log and the findings of mqctl doctor suggest. An operator
// may paste such a line into bash or zsh, whatever names clients have chosen. The package runs nothing.
package cmdline

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

var plainWord = regexp.MustCompile(`^[\w@%+:,./-]+$`)

// Mqctl returns a command line. The arguments are quoted, because a client could name a queue "a; rm -r *".
// The result is "" if an argument contains NUL, which no shell can pass to a program.
func Mqctl(verb string, args ...string) string {
	line := "mqctl " + verb
	for _, arg := range args {
		if strings.Contains(arg, "\x00") {
			return ""
		}
		line += " " + quoted(arg)
	}
	return line
}

// InVHost is Mqctl for a command in a vhost. No name among the arguments can pass for an option.
func InVHost(vhost, verb string, args ...string) string {
	if slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") }) {
		args = append([]string{"--"}, args...)
	}
	if vhost != "/" {
		args = append([]string{"-p", vhost}, args...)
	}
	return Mqctl(verb, args...)
}

// quoted returns a word for a shell. A backslash stands outside the quotes, because fish interprets it inside them.
// Control characters are escaped, because a terminal would obey them in a pasted line: Ctrl-U erases the opening quote.
// So are the other unprintable characters, which can disguise a command, and bytes that are not UTF-8.
func quoted(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	var b strings.Builder
	for word != "" {
		c, n := utf8.DecodeRuneInString(word)
		switch {
		case c == '\'' || c == '\\':
			fmt.Fprintf(&b, `'\%c'`, c)
		case !unicode.IsPrint(c) || c == utf8.RuneError:
			for _, octet := range []byte(word[:n]) {
				fmt.Fprintf(&b, `'$'\%03o''`, octet)
			}
		default:
			b.WriteRune(c)
		}
		word = word[n:]
	}
	return "'" + b.String() + "'"
}
