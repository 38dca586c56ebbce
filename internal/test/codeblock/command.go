package codeblock

import (
	"regexp"
	"strconv"
	"strings"
)

// A Command is what a reader types into a shell, with the result that the page promises.
type Command struct {
	Text   string // for bash; it may have several lines
	Output string // empty if the page shows none
	Status int    // the exit status
}

var statusComment = regexp.MustCompile(`# exit status (\d+)`)

// commands splits a block at its prompts. A block without prompts is one script, and shows no output.
func commands(text string) (all []Command) {
	if !strings.HasPrefix(text, "$ ") {
		return []Command{{Text: text}}
	}
	for line := range strings.Lines(text) {
		last := len(all) - 1
		if last >= 0 && unfinished(all[last].Text) {
			all[last].Text += line
		} else if typed, ok := strings.CutPrefix(line, "$ "); ok {
			all = append(all, Command{Text: typed})
		} else {
			all[last].Output += line
		}
	}
	for i, c := range all {
		if m := statusComment.FindStringSubmatch(c.Text); m != nil {
			all[i].Status, _ = strconv.Atoi(m[1])
		}
	}
	return all
}

var mqctlCall = regexp.MustCompile(`^(\$ )?((bin/)?mqctl .*\n)`)

// mqctlCalls returns the commands of a block that begin with mqctl.
func mqctlCalls(text string) (calls []string) {
	for line := range strings.Lines(text) {
		if last := len(calls) - 1; last >= 0 && unfinished(calls[last]) {
			calls[last] += line
		} else if m := mqctlCall.FindStringSubmatch(line); m != nil {
			calls = append(calls, m[2])
		}
	}
	return calls
}

// closed matches the parts of a command in which a quotation mark opens nothing: strings, escapes and comments.
var closed = regexp.MustCompile(`'[^']*'|"(\\.|[^"\\])*"|\\.| #.*`)

// unfinished reports whether a shell would ask for another line of the command.
func unfinished(command string) bool {
	return strings.HasSuffix(command, "\\\n") || strings.ContainsAny(closed.ReplaceAllString(command, ""), `'"`)
}

// Matches reports whether the command's real output is the output on the page. There "..." stands for any text in a
// line, and a line of only "..." for any number of lines. The width of spaces and empty lines do not count.
func (c Command) Matches(output string) bool {
	if c.Output == "" {
		return true
	}
	pattern := "^"
	for line := range strings.Lines(squeezed(c.Output)) {
		if line == "...\n" {
			pattern += `(.*\n)*`
		} else {
			pattern += strings.ReplaceAll(regexp.QuoteMeta(line), `\.\.\.`, ".*")
		}
	}
	return regexp.MustCompile(pattern + "$").MatchString(squeezed(output))
}

// invisible matches what a terminal does not show in the end: control sequences, and overwritten text such as a
// progress bar.
var invisible = regexp.MustCompile(`\x1b\[[0-9;]*[mK]|.*\r`)

// squeezed returns the visible text, without empty lines and with single spaces between the words.
func squeezed(text string) string {
	var out strings.Builder
	text = strings.ReplaceAll(text, "\r\n", "\n")
	for line := range strings.Lines(invisible.ReplaceAllString(text, "")) {
		if !blank(line) {
			out.WriteString(strings.Join(strings.Fields(line), " ") + "\n")
		}
	}
	return out.String()
}
