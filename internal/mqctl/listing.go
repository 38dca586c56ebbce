package mqctl

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"
)

// A column is one property that a list can print for each object.
type column struct {
	name string
	of   func(object) any // nil: the member with the column's name
}

func (col column) value(o object) any {
	if col.of == nil {
		return member(o, col.name)
	}
	return col.of(o)
}

// choose returns the columns named by the arguments, separated by commas or spaces, or the default ones.
func (c *call) choose() ([]column, error) {
	all := c.verb.columns
	names := strings.FieldsFunc(strings.Join(c.args, ","), func(r rune) bool { return r == ',' })
	if len(names) == 0 {
		names = strings.Fields(c.verb.defaults)
	}
	var out []column
	var unknown []string
	for _, n := range names {
		i := slices.IndexFunc(all, func(col column) bool { return col.name == n })
		if i < 0 {
			unknown = append(unknown, n)
			continue
		}
		out = append(out, all[i])
	}
	if unknown != nil {
		have := make([]string, len(all))
		for i, col := range all {
			have[i] = col.name
		}
		return nil, c.badArguments(exitUsage, "Info key(s) %s are not supported\nThere are %s",
			strings.Join(unknown, ","), strings.Join(have, " "))
	}
	return out, nil
}

// list prints the columns of each object.
func (c *call) list(columns []column, objects []object) error {
	head := make([]string, len(columns))
	for i, col := range columns {
		head[i] = col.name
	}
	rows := make([][]any, len(objects))
	for i, o := range objects {
		rows[i] = make([]any, len(columns))
		for j, col := range columns {
			rows[i][j] = col.value(o)
		}
	}
	return c.rows(head, rows)
}

// rows prints a list in the selected format.
func (c *call) rows(head []string, rows [][]any) error {
	w := bufio.NewWriter(c.out)
	switch c.format {
	case "json":
		jsonRows(w, head, rows)
	case "csv":
		if len(rows) > 0 && !c.noHeader {
			csvRow(w, head)
		}
		for _, r := range rows {
			csvRow(w, plainRow(r))
		}
	case "erlang":
		erlangRows(w, head, rows)
	case "pretty_table":
		prettyTable(w, head, rows)
	default:
		if c.human {
			c.alignedTable(w, head, rows)
			break
		}
		if len(rows) > 0 && !c.noHeader {
			w.WriteString(strings.Join(head, "\t") + "\n")
		}
		for _, r := range rows {
			w.WriteString(strings.Join(screenRow(r), "\t") + "\n")
		}
	}
	return w.Flush()
}

// alignedTable writes a list for a terminal: text is aligned left, numbers right, and AMQP tables are in JSON.
func (c *call) alignedTable(w io.Writer, head []string, rows [][]any) {
	if len(rows) == 0 {
		c.say("(none)")
		return
	}
	var cells [][]string
	if !c.noHeader {
		cells = append(cells, head)
	}
	numeric := make([]bool, len(head))
	for _, r := range rows {
		for i, v := range r {
			switch v := v.(type) {
			case json.Number, int, int64:
				numeric[i] = true
			case arguments:
				r[i] = erlang("{}")
				if len(v) > 0 {
					r[i] = object(v)
				}
			}
		}
		cells = append(cells, screenRow(r))
	}
	width := widths(cells)
	for _, r := range cells {
		line := ""
		for i, cell := range r {
			if numeric[i] {
				line += fmt.Sprintf("%*s  ", width[i], cell)
			} else {
				line += fmt.Sprintf("%-*s  ", width[i], cell)
			}
		}
		io.WriteString(w, strings.TrimRight(line, " ")+"\n")
	}
}

// widths returns the number of characters in the longest cell of each column. There is at least one row.
func widths(cells [][]string) []int {
	width := make([]int, len(cells[0]))
	for _, r := range cells {
		for i, cell := range r {
			width[i] = max(width[i], utf8.RuneCountInString(cell))
		}
	}
	return width
}

func plainRow(r []any) []string {
	out := make([]string, len(r))
	for i, v := range r {
		out[i] = plain(v)
	}
	return out
}

// screenRow is like plainRow, but its cells are escaped.
func screenRow(r []any) []string {
	out := plainRow(r)
	for i, cell := range out {
		out[i] = escaped(cell)
	}
	return out
}

// jsonRows writes a list of objects whose members are in the order of the columns.
func jsonRows(w io.Writer, head []string, rows [][]any) {
	io.WriteString(w, "[\n")
	for i, r := range rows {
		if i > 0 {
			io.WriteString(w, ",")
		}
		for j, v := range r {
			before := ","
			if j == 0 {
				before = "{"
			}
			io.WriteString(w, before+compact(head[j])+":"+compact(forJSON(v)))
		}
		io.WriteString(w, "}\n")
	}
	io.WriteString(w, "]\n")
}

func csvRow(w io.Writer, cells []string) {
	for i, cell := range cells {
		if i > 0 {
			io.WriteString(w, ",")
		}
		io.WriteString(w, `"`+strings.ReplaceAll(cell, `"`, `""`)+`"`)
	}
	io.WriteString(w, "\n")
}

func erlangRows(w io.Writer, head []string, rows [][]any) {
	io.WriteString(w, "[")
	for i, r := range rows {
		if i > 0 {
			io.WriteString(w, ",\n ")
		}
		io.WriteString(w, "[")
		for j, v := range r {
			if j > 0 {
				io.WriteString(w, ",")
			}
			io.WriteString(w, "{"+head[j]+","+erlangTerm(v)+"}")
		}
		io.WriteString(w, "]")
	}
	io.WriteString(w, "]\n")
}

// prettyTable draws a table with lines around its cells.
func prettyTable(w io.Writer, head []string, rows [][]any) {
	cells := [][]string{head}
	for _, r := range rows {
		cells = append(cells, screenRow(r))
	}
	width := widths(cells)
	bar := func(left, middle, right string) {
		for i, n := range width {
			if i > 0 {
				left = middle
			}
			io.WriteString(w, left+strings.Repeat("─", n+2))
		}
		io.WriteString(w, right+"\n")
	}
	bar("┌", "┬", "┐")
	for i, r := range cells {
		if i > 0 {
			bar("├", "┼", "┤")
		}
		for j, cell := range r {
			fmt.Fprintf(w, "│ %-*s ", width[j], cell)
		}
		io.WriteString(w, "│\n")
	}
	bar("└", "┴", "┘")
}
