package erlang

import "strings"

// String returns t in Erlang's notation, on one line. Parse reads it back.
func (t Term) String() string {
	switch t.Kind {
	case Atom:
		if t.Text != "" && strings.Trim(t.Text, "abcdefghijklmnopqrstuvwxyz_") == "" && t.Text[0] != '_' {
			return t.Text
		}
		return quote(t.Text, "'")
	case String:
		return quote(t.Text, `"`)
	case Binary:
		return "<<" + quote(t.Text, `"`) + "/utf8>>"
	case Integer, Float:
		return t.Text
	}
	var items strings.Builder
	for i, item := range t.Items {
		if t.Kind == Map && i%2 == 1 {
			items.WriteString(" => ")
		} else if i > 0 {
			items.WriteString(", ")
		}
		items.WriteString(item.String())
	}
	switch t.Kind {
	case Tuple:
		return "{" + items.String() + "}"
	case List:
		return "[" + items.String() + "]"
	}
	return "#{" + items.String() + "}"
}

func quote(text, mark string) string {
	return mark + strings.NewReplacer(`\`, `\\`, mark, `\`+mark, "\n", `\n`).Replace(text) + mark
}
