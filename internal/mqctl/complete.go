package mqctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
)

// completeVerb is called by the shells' completion scripts. It prints the words that may come next, and asks the node
// for names of queues and the like. Each line of output is a word, a tab and a description.
const completeVerb = "__complete"

var completionScripts = map[string]string{
	"bash": `_NAME() {
    local word
    COMPREPLY=()
    while IFS=$'\t' read -r word _; do # any client may have chosen a name, so it is quoted
        printf -v word %q "$word"
        COMPREPLY+=("$word")
    done < <(words=("${COMP_WORDS[@]:1:COMP_CWORD}"); NAME __complete "${words[@]//\\/}" 2>/dev/null)
    [ ${#COMPREPLY[@]} -eq 0 ] && compopt -o default
}
complete -F _NAME NAME
`,
	"zsh": `#compdef NAME
_NAME() {
    local -a found
    found=("${(@f)$(NAME __complete "${(@)words[2,CURRENT]}" 2>/dev/null | sed 's/:/\\:/g; s/\t/:/')}")
    if [[ -n "$found" ]]; then _describe NAME found; else _files; fi
}
# From a file in fpath, zsh runs this script as the function itself, at the first completion.
if [[ $funcstack[1] == _NAME ]]; then _NAME "$@"; else compdef _NAME NAME; fi
`,
	"fish": `complete -c NAME -f -a '(NAME __complete (commandline -opc)[2..-1] (commandline -ct) 2>/dev/null)'
`,
}

func completionCommand(name string) *cli.Command {
	return &cli.Command{
		Name:      "completion",
		Usage:     "Prints a shell script that completes commands, options, columns and queue names",
		ArgsUsage: "bash | zsh | fish",
		Description: "Run one of these in a session, or add it to the shell's start-up file:\n\n" +
			"   $ source <(" + name + " completion bash)\n" +
			"   $ source <(" + name + " completion zsh)\n" +
			"   $ " + name + " completion fish | source",
		HideHelpCommand: true,
		Action: func(c *cli.Context) error {
			script, ok := completionScripts[c.Args().First()]
			if !ok {
				return errors.New("unknown shell: use bash, zsh or fish")
			}
			_, err := io.WriteString(c.App.Writer, strings.ReplaceAll(script, "NAME", name))
			return err
		},
	}
}

var completeTimeout = time.Second // for the node's answer; tests raise it

// complete prints the completions of the last word, which may be empty.
func (p *program) complete(ctx context.Context, words []string) {
	if len(words) == 0 {
		words = []string{""}
	}
	before, word := words[:len(words)-1], words[len(words)-1]
	for _, option := range p.choices(ctx, before, word) {
		if strings.HasPrefix(option, word) {
			fmt.Fprintln(p.out, option)
		}
	}
}

func (p *program) choices(ctx context.Context, before []string, word string) []string {
	table := verbs(p.name)
	flags := options(p.name)
	// If the last word is an option without its value, complete the value.
	if len(before) > 0 {
		last := before[len(before)-1]
		l := split(p.name, table, before)
		if l.verb != nil {
			flags = append(slices.Clip(l.verb.flags), flags...)
		}
		if f := option(flags, last); f != nil && takesValue(f) && !strings.Contains(last, "=") {
			value, _ := placeholder(f.(cli.DocGenerationFlag).GetUsage())
			kind := strings.ToLower(value)
			if name := f.Names()[0]; name == "formatter" || name == "vhost" {
				kind = name
			}
			return p.names(ctx, &line{options: l.options}, kind)
		}
	}
	l := split(p.name, table, before)
	if strings.HasPrefix(word, "-") {
		return flagNames(flags)
	}
	if l.verb == nil {
		return verbNames(table, p.own(), strings.Join(l.args, " "))
	}
	// The verb's description determines the next argument. If it ends with dots, the last argument can be repeated.
	places := strings.Fields(l.verb.args)
	if len(places) == 0 {
		return nil
	}
	place := places[min(len(l.args), len(places)-1)]
	if place == "..." {
		place = places[len(places)-2]
	}
	return p.names(ctx, &l, strings.Trim(place, "[]<>"))
}

func flagNames(flags []cli.Flag) (out []string) {
	for _, f := range flags {
		if v, ok := f.(cli.VisibleFlag); ok && v.IsVisible() {
			_, about := placeholder(f.(cli.DocGenerationFlag).GetUsage())
			out = append(out, "--"+f.Names()[0]+"\t"+about)
		}
	}
	return out
}

// verbNames returns the verbs, or the second words of those that begin with first.
func verbNames(table []verb, own []*cli.Command, first string) (out []string) {
	for _, v := range table {
		a, b, two := strings.Cut(v.name, " ")
		switch {
		case first == "" && !two:
			out = append(out, v.name+"\t"+v.about)
		case first == "" && !slices.ContainsFunc(out, func(s string) bool { return strings.HasPrefix(s, a+"\t") }):
			out = append(out, a+"\t"+v.group)
		case two && first == a:
			out = append(out, b+"\t"+v.about)
		}
	}
	for _, c := range own {
		if first == "" {
			out = append(out, c.Name+"\t"+c.Usage)
		}
	}
	return out
}

// names returns the possible values of a placeholder in the help, some of them from the node.
func (p *program) names(ctx context.Context, l *line, what string) []string {
	member := "name"
	var where string
	switch what {
	case "column":
		if l.verb != nil {
			out := make([]string, len(l.verb.columns))
			for i, col := range l.verb.columns {
				out[i] = col.name
			}
			return out
		}
	case "formatter":
		return []string{"table", "pretty_table", "csv", "json", "erlang"}
	case "what":
		return []string{"queues", "exchanges", "all"}
	case "level":
		return []string{"debug", "info", "warning", "error", "critical", "none"}
	case "tag":
		return []string{"administrator", "monitoring", "policymaker", "management", "impersonator", "warren-backup"}
	case "kind":
		if l.verb == nil { // the option of a group
			return nil
		}
		kinds := map[string][]kind{
			"list": listed, "declare": declared, "delete": deleted, "close": closed, "purge": purged,
		}
		return kindNames(kinds[l.verb.name])
	case "vhost":
		where = "/vhosts"
	case "username":
		where = "/users"
	case "queue":
		where = "/queues/VHOST"
	case "exchange", "topic", "group":
		where = "/" + what + "s/VHOST"
	case "destination":
		return slices.Concat(p.names(ctx, l, "topic"), p.names(ctx, l, "queue"), p.names(ctx, l, "exchange"))
	case "client":
		where, member = "/connections", "client_name"
	case "client_id":
		where = "/mqtt/sessions/VHOST"
	case "context":
		all, _ := readContexts(p.here.Getenv)
		return slices.Sorted(maps.Keys(all.Named))
	case "pid":
		where = "/connections"
	case "name":
		if l.verb != nil && strings.Contains(l.verb.name, "operator_policy") {
			where = "/operator-policies/VHOST"
		} else if l.verb != nil && strings.Contains(l.verb.name, "policy") {
			where = "/policies/VHOST"
		}
	}
	if where == "" {
		return nil
	}
	return p.ask(ctx, l.options, where, member)
}

// ask returns one member of each object in a list from the node, and nothing if the node does not answer in time.
func (p *program) ask(ctx context.Context, given []string, where, member string) (out []string) {
	ctx, cancel := context.WithTimeout(ctx, completeTimeout)
	defer cancel()
	app := &cli.App{
		HideHelp: true, HideVersion: true, Writer: io.Discard, ErrWriter: io.Discard, Flags: options(p.name),
		ExitErrHandler: func(*cli.Context, error) {},
		Action: func(f *cli.Context) error {
			c := &call{Context: ctx, flags: f, program: p.name, here: p.here, vhost: cmp.Or(f.String("vhost"), "/")}
			api, err := c.connect()
			if err != nil {
				return err
			}
			defer api.Close()
			list := strings.ReplaceAll(where, "/VHOST", path(c.vhost)) + "?columns=" + member
			all, err := get[[]object](&call{Context: ctx, api: api}, list)
			for _, o := range all {
				if name := text(o, member); name != "" && !strings.ContainsFunc(name, isControl) {
					out = append(out, name)
				}
			}
			return err
		},
	}
	known := slices.DeleteFunc(slices.Clone(given), func(o string) bool { return option(options(p.name), o) == nil })
	_ = app.RunContext(ctx, append([]string{p.name}, known...))
	return out
}
