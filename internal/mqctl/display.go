package mqctl

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"
)

// Output of objects as in rabbitmqadmin: flat, with nested members as a.b.

// show requests objects and prints the columns in args, or the default ones.
func (c *call) show(where string, k kind, args []string, single bool) error {
	format, depth := c.flags.String("format"), c.flags.Int("depth")
	columns := args
	if len(columns) == 0 && depth == 1 && !strings.Contains(format, "json") {
		columns = strings.Fields(k.defaults)
	}
	query := url.Values{}
	if len(columns) > 0 {
		query.Set("columns", strings.Join(columns, ","))
	}
	if s := c.flags.String("sort"); s != "" {
		query.Set("sort", s)
	}
	if c.flags.Bool("sort-reverse") {
		query.Set("sort_reverse", "true")
	}
	if len(query) > 0 {
		where += "?" + query.Encode()
	}
	var objects []object
	var err error
	if single {
		objects = make([]object, 1)
		err = c.api.Get(c, where, &objects[0])
	} else {
		err = c.api.Get(c, where, &objects)
	}
	if err != nil {
		return err
	}
	maskValues(objects)
	return c.display(objects, columns, strings.Fields(k.json))
}

// display prints objects in the selected format. Without columns, display prints all members. The members listed in
// whole are printed as JSON.
func (c *call) display(objects []object, columns, whole []string) error {
	format := c.flags.String("format")
	switch format {
	case "raw_json":
		return c.print("%s", spaced(objects))
	case "pretty_json":
		b, err := json.MarshalIndent(objects, "", "  ")
		if err != nil {
			return err
		}
		return c.print("%s", b)
	}
	depth := math.MaxInt
	if len(columns) == 0 {
		depth = c.flags.Int("depth")
	}
	rows := make([]map[string]string, len(objects))
	all := map[string]bool{}
	for i, o := range objects {
		rows[i] = map[string]string{}
		flatten(rows[i], "", o, depth, whole)
		for name := range rows[i] {
			all[name] = true
		}
	}
	if len(columns) == 0 {
		columns = slices.SortedFunc(maps.Keys(all), func(a, b string) int {
			return cmp.Or(rank(a)-rank(b), strings.Compare(a, b))
		})
	}
	if len(rows) == 0 {
		c.say("No items")
		return nil
	}
	return c.displayRows(format, columns, rows)
}

// displayRows prints flattened objects in one of the formats that are not JSON.
func (c *call) displayRows(format string, columns []string, rows []map[string]string) error {
	cells := make([][]string, len(rows))
	for i, r := range rows {
		for _, col := range columns {
			cells[i] = append(cells[i], r[col])
		}
	}
	var b strings.Builder
	switch format {
	case "table":
		asciiTable(&b, columns, cells)
	case "tsv":
		if !c.quiet {
			b.WriteString(strings.Join(columns, "\t") + "\n")
		}
		for _, r := range cells {
			b.WriteString(strings.Join(r, "\t") + "\n")
		}
	case "long":
		longList(&b, columns, cells)
	case "kvp":
		for _, r := range cells {
			for i, cell := range r {
				if i > 0 {
					b.WriteByte(' ')
				}
				fmt.Fprintf(&b, `%s="%s"`, columns[i], cell)
			}
			b.WriteByte('\n')
		}
	case "bash":
		var names []string
		for _, r := range rows {
			names = append(names, r["name"])
		}
		b.WriteString(strings.Join(names, " ") + "\n")
	default:
		return c.badArguments(exitUsage, "Format %s not recognised", format)
	}
	return c.print("%s", strings.TrimSuffix(b.String(), "\n"))
}

// rank returns the position of a column in a table. The columns that identify an object come first.
func rank(column string) int {
	first := []string{"vhost", "name", "type", "source", "destination", "destination_type", "routing_key"}
	if i := slices.Index(first, column); i >= 0 {
		return i
	}
	return len(first)
}

// flatten adds the members of o to row, including nested members down to depth.
func flatten(row map[string]string, prefix string, o object, depth int, whole []string) {
	for name, v := range o {
		if members, ok := v.(object); ok && !slices.Contains(whole, name) {
			if depth > 1 {
				flatten(row, prefix+name+".", members, depth-1, whole)
			}
			continue
		}
		row[prefix+name] = cell(v)
	}
}

// cell formats a value as Python does, the language of rabbitmqadmin.
func cell(v any) string {
	switch v := v.(type) {
	case nil:
		return "None"
	case string:
		return v
	case bool:
		if v {
			return "True"
		}
		return "False"
	case []any:
		var words []string
		for _, e := range v {
			s, ok := e.(string)
			if !ok {
				return spaced(v)
			}
			words = append(words, s)
		}
		return strings.Join(words, " ")
	case object:
		return spaced(v)
	}
	return fmt.Sprint(v)
}

// spaced formats a value as JSON with a space after each comma and colon.
func spaced(v any) string {
	switch v := v.(type) {
	case object:
		var parts []string
		for _, name := range slices.Sorted(maps.Keys(v)) {
			parts = append(parts, compact(name)+": "+spaced(v[name]))
		}
		return "{" + strings.Join(parts, ", ") + "}"
	case []object:
		var parts []string
		for _, o := range v {
			parts = append(parts, spaced(o))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case []any:
		var parts []string
		for _, e := range v {
			parts = append(parts, spaced(e))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	}
	return compact(v)
}

func asciiTable(b *strings.Builder, columns []string, rows [][]string) {
	width := widths(append([][]string{columns}, rows...))
	line := "+"
	for _, w := range width {
		line += strings.Repeat("-", w+2) + "+"
	}
	line += "\n"
	b.WriteString(line + "|")
	for i, name := range columns {
		space := width[i] - utf8.RuneCountInString(name)
		b.WriteString(" " + strings.Repeat(" ", space/2) + name + strings.Repeat(" ", space-space/2) + " |")
	}
	b.WriteString("\n" + line)
	for _, r := range rows {
		b.WriteByte('|')
		for i, cell := range r {
			fmt.Fprintf(b, " %-*s |", width[i], cell)
		}
		b.WriteByte('\n')
	}
	b.WriteString(line)
}

func longList(b *strings.Builder, columns []string, rows [][]string) {
	width := 0
	for _, name := range columns {
		width = max(width, len(name))
	}
	separator := "\n" + strings.Repeat("-", 80) + "\n\n"
	b.WriteString(separator)
	for _, r := range rows {
		for i, cell := range r {
			fmt.Fprintf(b, "%*s: %s\n", width, columns[i], cell)
		}
		b.WriteString(separator)
	}
}
