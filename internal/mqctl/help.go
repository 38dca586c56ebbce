package mqctl

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"
)

// groups are the headings of the help, in order.
var groups = []string{
	"Nodes", "Cluster", "Users", "Access control", "Virtual hosts", "Policies", "Parameters", "Links",
	"Monitoring", "Messages", "Queues", topicGroup, backupGroup, "Connections",
	"Health checks", "Definitions", "Migration", "Settings", "Logs", "Plugins", "Objects", "Tools",
}

// printHelp lists all verbs, or those of one group of two-word verbs, such as "plugins".
func printHelp(w io.Writer, program string, table []verb, own []*cli.Command, first string) {
	fmt.Fprintf(w, "Usage\n\n    %s [options] <command> [<argument> ...] [options]\n", program)
	width := 0
	for _, v := range table {
		width = max(width, len(v.name))
	}
	for _, g := range groups {
		heading := "\n" + g + "\n\n"
		for _, v := range table {
			if v.group != g || first != "" && !strings.HasPrefix(v.name, first+" ") {
				continue
			}
			fmt.Fprintf(w, "%s    %-*s  %s\n", heading, width, v.name, v.about)
			heading = ""
		}
		if g == "Tools" && first == "" {
			for _, c := range own {
				fmt.Fprintf(w, "%s    %-*s  %s\n", heading, width, c.Name, c.Usage)
				heading = ""
			}
		}
	}
	if first == "" {
		fmt.Fprint(w, "\nOptions of most commands\n\n")
		printFlags(w, options(program))
	}
	fmt.Fprintf(w, "\nRun '%s help <command>' for details.\n", program)
}

// commonVerbs are the commands of mqctl's short help, in order.
var commonVerbs = []struct{ heading, names string }{
	{"Health", "status doctor top"},
	{"Messages", "pub sub tail"},
	{"Tools", "perf completion"},
}

// printShortHelp lists the common commands and options.
func printShortHelp(w io.Writer, program string, table []verb, own []*cli.Command) {
	fmt.Fprintf(w, "Usage\n\n    %s [options] <command> [<argument> ...] [options]\n", program)
	about := map[string]string{}
	for _, v := range table {
		about[v.name] = v.about
	}
	for _, c := range own {
		about[c.Name] = c.Usage
	}
	for _, g := range commonVerbs {
		fmt.Fprintf(w, "\n%s\n", g.heading)
		for name := range strings.FieldsSeq(g.names) {
			fmt.Fprintf(w, "    %-12s  %s\n", name, about[name])
		}
	}
	fmt.Fprintf(w, "\nObjects: %s <noun> <verb>\n", program)
	for _, noun := range nouns {
		var verbs []string
		for _, v := range table {
			if second, ok := strings.CutPrefix(v.name, noun+" "); ok {
				verbs = append(verbs, second)
			}
		}
		fmt.Fprintf(w, "    %-12s  %s\n", noun, strings.Join(verbs, ", "))
	}
	fmt.Fprint(w, "\nOptions\n")
	var flags []cli.Flag
	for _, name := range []string{"--vhost", "--context", "--data", "--url", "--username", "--formatter"} {
		flags = append(flags, option(common, name))
	}
	printFlags(w, flags)
	fmt.Fprintf(w, "\n'%s help <command>' has details. '%[1]s help all' also lists RabbitMQ's commands.\n", program)
}

// printVerb prints the help of one verb.
func printVerb(w io.Writer, program string, v *verb) {
	fmt.Fprintf(w, "\nUsage\n\n    %s\n\n%s.\n", strings.TrimSpace(program+" "+v.name+" "+v.args), v.about)
	if v.columns != nil {
		names := make([]string, len(v.columns))
		for i, col := range v.columns {
			names[i] = col.name
		}
		fmt.Fprintf(w, "\nColumns (default: %s)\n\n%s", v.defaults, wrapped(names))
	}
	if v.more != "" {
		fmt.Fprintf(w, "\n%s\n", strings.ReplaceAll(v.details(), "$ mqctl ", "$ "+program+" "))
	}
	if len(v.flags) > 0 {
		fmt.Fprint(w, "\nOptions\n\n")
		printFlags(w, v.flags)
	}
	fmt.Fprint(w, "\nOptions of most commands\n\n")
	printFlags(w, options(program))
}

func printFlags(w io.Writer, flags []cli.Flag) {
	var left, right []string
	width := 0
	for _, f := range flags {
		if v, ok := f.(cli.VisibleFlag); ok && !v.IsVisible() {
			continue
		}
		l, r := describeFlag(f)
		left, right = append(left, l), append(right, r)
		width = max(width, len(l))
	}
	for i := range left {
		fmt.Fprintf(w, "    %-*s  %s\n", width, left[i], right[i])
	}
}

// describeFlag returns a flag's syntax and its description.
func describeFlag(f cli.Flag) (written, about string) {
	d := f.(cli.DocGenerationFlag)
	value, about := placeholder(d.GetUsage())
	var names []string
	for _, n := range f.Names() {
		if len(n) == 1 {
			names = append([]string{"-" + n}, names...)
		} else {
			names = append(names, "--"+n)
		}
	}
	written = strings.Join(names, ", ")
	if d.TakesValue() {
		written += " " + value
	}
	if env := d.GetEnvVars(); len(env) > 0 {
		about += " (or in " + env[0] + ")"
	}
	usual := cmp.Or(defaultText(f), strings.Trim(d.GetValue(), `"[]`))
	if d.TakesValue() && usual != "" && usual != "0" && usual != "0s" {
		about += " [" + usual + "]"
	}
	return written, about
}

// defaultText returns the default value to print in a flag's description.
func defaultText(f cli.Flag) string {
	if d, ok := f.(interface{ GetDefaultText() string }); ok {
		if s := d.GetDefaultText(); !strings.HasPrefix(s, `"`) {
			return s
		}
	}
	return ""
}

// placeholder splits a flag's description into the name of the value, which is in back quotes, and the text.
func placeholder(usage string) (value, about string) {
	before, rest, ok := strings.Cut(usage, "`")
	if !ok {
		return "VALUE", usage
	}
	value, after, _ := strings.Cut(rest, "`")
	return value, before + strings.ToLower(value) + after
}

// wrapped wraps words to the width of the help.
func wrapped(words []string) string {
	const width = 100
	var b strings.Builder
	line := "   "
	for _, w := range words {
		if len(line)+1+len(w) > width {
			b.WriteString(line + "\n")
			line = "   "
		}
		line += " " + w
	}
	return b.String() + line + "\n"
}
