package mqctl

import (
	_ "embed"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

//go:generate go test -count=1 -run ^TestDocsAreFresh$ . -rewrite

// TestDocsAreFresh checks that docs/reference/mqctl.md is what the table of commands generates.
func TestDocsAreFresh(t *testing.T) {
	const file = "../../docs/reference/mqctl.md"
	if *rewrite {
		if err := os.WriteFile(file, []byte(reference()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != reference() {
		t.Errorf("%s is not what the table of commands says (%v): run `make generate`", file, err)
	}
}

// reference returns the content of docs/reference/mqctl.md, generated from the same table as the help.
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
	if v.sameAs != "" {
		fmt.Fprintf(b, " Another name for [%s](#%[1]s).", v.sameAs)
		if slices.Contains(v.flags, cli.Flag(yesFlag)) {
			b.WriteString(" It asks for the name first, unless `--yes` is given.")
		}
		b.WriteString("\n")
		return
	}
	if v.args != "" {
		fmt.Fprintf(b, " Arguments: `%s`.", v.args)
	}
	var also []string
	for _, name := range []string{
		"rabbitmqctl", "rabbitmq-diagnostics", "rabbitmq-queues", "rabbitmq-streams",
		"rabbitmq-upgrade", "rabbitmq-plugins", "rabbitmqadmin",
	} {
		if v.tools&tools[name] != 0 {
			also = append(also, name)
		}
	}
	if also == nil || v.warrenOnly {
		b.WriteString(" Warren only.\n")
	} else {
		fmt.Fprintf(b, " As in %s.\n", strings.Join(also, ", "))
	}
	if v.columns != nil {
		names := make([]string, len(v.columns))
		for i, col := range v.columns {
			names[i] = "`" + col.name + "`"
		}
		fmt.Fprintf(b, "\nColumns: %s. Default: `%s`.\n", strings.Join(names, ", "), v.defaults)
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

// referenceHead is the introduction of docs/reference/mqctl.md.
//
//go:embed testdata/reference-head.in
var referenceHead string
