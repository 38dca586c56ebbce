// Package codeblock finds the examples in README.md and docs/: programs, shell commands, and the output that the page
// shows for them. docs/design/testing.md describes the format. The package refuses a page with code that would neither
// run nor say why not. It runs nothing: TestExamples in internal/test/interop does that.
package codeblock

import (
	"regexp"
	"strings"
)

// A block is a fenced or an indented code block of Markdown.
type block struct {
	line int    // of its start, from 1
	tag  string // the word after the fence, if any
	note string // the text of an HTML comment directly above the block
	text string // without the indentation; each line ends with a newline
}

var (
	comment  = regexp.MustCompile(`^\s*<!-- (.*) -->$`)
	listItem = regexp.MustCompile(`^ *([-*]|\d+\.) +`)
)

// blocks returns the code blocks of a page.
func blocks(page string) (found []block) {
	lines := strings.Split(page, "\n")
	note := ""
	margin := 0 // the indentation of the text of the current list item
	for i := 0; i < len(lines); i++ {
		line := lines[i]
		if blank(line) {
			continue
		}
		b := block{line: i + 1, note: note}
		note = ""
		depth := indentation(line)
		if depth < margin {
			margin = depth
		}
		if m := comment.FindStringSubmatch(line); m != nil {
			note = m[1]
		} else if tag, fenced := strings.CutPrefix(line[depth:], "```"); fenced {
			b.tag = strings.TrimSpace(tag)
			for i++; i < len(lines) && strings.TrimSpace(lines[i]) != "```"; i++ {
				b.text += unindented(lines[i], depth)
			}
			found = append(found, b)
		} else if depth >= margin+4 && i > 0 && (blank(lines[i-1]) || b.note != "") {
			for ; i < len(lines) && (blank(lines[i]) || indentation(lines[i]) >= margin+4); i++ {
				b.text += unindented(lines[i], depth)
			}
			i--
			b.text = strings.TrimRight(b.text, "\n") + "\n"
			found = append(found, b)
		} else if item := listItem.FindString(line); item != "" {
			margin = len(item)
		}
	}
	return found
}

func blank(line string) bool { return strings.TrimSpace(line) == "" }

func indentation(line string) int { return len(line) - len(strings.TrimLeft(line, " ")) }

// unindented returns a line without its first n spaces, and with a newline.
func unindented(line string, n int) string { return line[min(n, indentation(line)):] + "\n" }
