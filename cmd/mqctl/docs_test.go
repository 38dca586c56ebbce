package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

//go:generate go test -count=1 -run ^TestDocsAreFresh$ . -rewrite

// TestDocsAreFresh checks that docs/mqctl.md is what the table of commands generates.
func TestDocsAreFresh(t *testing.T) {
	const file = "../../docs/mqctl.md"
	if *rewrite {
		if err := os.WriteFile(file, []byte(reference()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != reference() {
		t.Errorf("%s is not what the table of commands says (%v): run `make generate`", file, err)
	}
}

// reference returns the content of docs/mqctl.md, generated from the same table as the help.
func reference() string {
	var b strings.Builder
	b.WriteString(referenceHead)
	table := verbs("mqctl")
	for _, g := range groups {
		heading := "\n## " + g + "\n"
		for i := range table {
			if v := &table[i]; v.group == g {
				b.WriteString(heading)
				heading = ""
				v.describe(&b)
			}
		}
		if g == "Tools" {
			b.WriteString(heading)
			for _, c := range (&program{name: "mqctl"}).own() {
				fmt.Fprintf(&b, "\n### %s\n\n%s.\n", strings.TrimSpace(c.Name+" "+c.ArgsUsage), c.Usage)
				if c.Description != "" {
					b.WriteString("\n" + code(strings.ReplaceAll(c.Description, "\n   $ ", "\n    $ ")) + "\n")
				}
				describeFlags(&b, c.Flags)
			}
		}
	}
	return b.String()
}

func (v *verb) describe(b *strings.Builder) {
	fmt.Fprintf(b, "\n### %s\n\n%s.", v.name, v.about)
	if v.args != "" {
		fmt.Fprintf(b, " Arguments: `%s`.", v.args)
	}
	var also []string
	for _, name := range []string{"rabbitmqctl", "rabbitmq-diagnostics", "rabbitmq-queues", "rabbitmq-upgrade", "rabbitmq-plugins", "rabbitmqadmin"} {
		if v.tools&tools[name] != 0 {
			also = append(also, name)
		}
	}
	if also == nil {
		b.WriteString(" Warren only.\n")
	} else {
		fmt.Fprintf(b, " As in %s.\n", strings.Join(also, ", "))
	}
	if v.columns != nil {
		names := make([]string, len(v.columns))
		for i, col := range v.columns {
			names[i] = "`" + col.name + "`"
		}
		fmt.Fprintf(b, "\nColumns: %s. Default: `%s`.\n", strings.Join(names, ", "), v.usual)
	}
	if v.more != "" {
		b.WriteString("\n" + code(v.details()) + "\n")
	}
	describeFlags(b, v.flags)
}

// code escapes the angle brackets of text, which would be HTML otherwise; indented lines are code blocks, which need no
// escapes.
func code(s string) string {
	lines := strings.Split(s, "\n")
	for i, l := range lines {
		if !strings.HasPrefix(l, "    ") {
			lines[i] = strings.ReplaceAll(l, "<", "&lt;")
		}
	}
	return strings.Join(lines, "\n")
}

func describeFlags(b *strings.Builder, flags []cli.Flag) {
	var rows strings.Builder
	for _, f := range flags {
		if v, ok := f.(cli.VisibleFlag); ok && !v.IsVisible() {
			continue
		}
		left, right := describeFlag(f)
		fmt.Fprintf(&rows, "| `%s` | %s |\n", left, right)
	}
	if rows.Len() > 0 {
		b.WriteString("\n| option | |\n|---|---|\n" + rows.String())
	}
}

const referenceHead = `# mqctl

<!-- From the table of commands in cmd/mqctl, by make generate. -->

` + "`mqctl`" + ` operates a node from the command line, with the commands, options, output and exit statuses of RabbitMQ's tools.
Under the name of one of these tools it behaves like that tool, so existing scripts continue to work:

    ln -s mqctl /usr/local/bin/rabbitmqctl        # also rabbitmq-diagnostics, -queues, -upgrade, -plugins and rabbitmqadmin

**On the node's machine** it needs no password. It connects through a socket in the node's data directory, which only the
node's user and root can open. ` + "`--data` or `WARREN_DATA_DIR`" + ` sets the directory; by default ` + "`./data`, `/var/lib/warren`" + ` and
that of a broker [named rabbitmq-server](rabbitmq-names.md) are tried.

**From other machines** it logs in to the management API. Most commands need a user with the tag administrator:

    export MQCTL_URL=http://broker.example.com:15672 MQCTL_USERNAME=ann MQCTL_PASSWORD=s3cret
    mqctl list_queues name messages consumers

Results are printed with tabs between the columns, or with ` + "`--formatter`" + ` as ` + "`json`, `csv`, `pretty_table` or `erlang`" + `.
` + "`--quiet`" + ` prints only results, ` + "`--silent`" + ` also omits the header of lists. Options may be placed before the command,
after it, or after its arguments; everything after ` + "`--`" + ` is an argument, even if it starts with a dash.

| exit status | |
|---|---|
| 0 | success, or a check has passed |
| 64 | wrong command, option or number of arguments; or the command needs a running broker, or a stopped one |
| 65 | invalid argument, or unknown virtual host |
| 67 | unknown user |
| 69 | the node refused the request or did not respond, or a check has failed |
| 70 | the object already exists |
| 75 | timeout |
| 77 | login refused, or missing permissions |

Differences from RabbitMQ's tools:

- A ` + "`pid`" + ` is Warren's number of a connection or channel, a string in JSON. ` + "`close_connection`" + ` accepts it, or the
  connection's name.
- ` + "`eval`" + ` supports only the expressions listed below. ` + "`exec`, `remote_shell` and `observer`" + ` are not available.
- ` + "`import_definitions`" + ` returns after the import is complete, and skips invalid entries.
- ` + "`rotate_logs`" + ` reopens the log files; in RabbitMQ it does nothing.
- Errors are plain sentences instead of Erlang terms, and some have a more specific exit status.

` + "`mqctl --help`" + ` lists the options that most commands have.
`
