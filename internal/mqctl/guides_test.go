package mqctl

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// inlineCommand matches a command in a sentence or a table. Such a command may continue on the next line.
var inlineCommand = regexp.MustCompile("`mqctl\\s([^`]+)`")

// The guides name commands in their sentences and tables, where the test of the examples does not run them.
// Each of these commands must exist, with its options and columns.
func TestCommandsInGuides(t *testing.T) {
	pages, err := filepath.Glob("../../docs/guides/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatal("no guides:", err)
	}
	for _, entrance := range []string{"rabbitmq", "kafka", "rocketmq", "mqtt", "jms"} {
		more, _ := filepath.Glob("../../docs/" + entrance + "/*.md")
		pages = append(pages, more...)
	}
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range inlineCommand.FindAllStringSubmatch(string(text), -1) {
			for command := range strings.SplitSeq(match[1], "&& mqctl") {
				if word := unknownWord(strings.Fields(command)); word != "" {
					t.Errorf("%s: mqctl %s: %q is unknown", filepath.Base(page), command, word)
				}
			}
		}
	}
}

// suggestedCommand matches the commands that package diagnosis builds, and those that its sentences name.
var suggestedCommand = regexp.MustCompile(`\bmqctl(?:(?:In|On|Here)?\((?:[\w.]+, )?"([a-z_ ]+)"| ([a-z]+_[a-z_]+))`)

// Each command that the doctor suggests must exist.
func TestCommandsInFindings(t *testing.T) {
	files, _ := filepath.Glob("../mgmt/diagnosis/*.go")
	found := 0
	for _, file := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range suggestedCommand.FindAllStringSubmatch(string(text), -1) {
			found++
			if word := unknownWord(strings.Fields(match[1] + match[2])); word != "" {
				t.Errorf("%s: mqctl has no command %q", filepath.Base(file), word)
			}
		}
	}
	if found == 0 {
		t.Error("the pattern matches no suggestion")
	}
}

// unknownWord returns the first command, option or column of a command line that mqctl does not have, or "".
func unknownWord(words []string) string {
	table := verbs("mqctl")
	l := split("mqctl", table, words)
	if l.verb == nil {
		own := []string{"perf", "completion", "version", "help", "--help", "--version"}
		if slices.Contains(own, words[0]) || len(words) == 1 && isGroup(table, words[0]) {
			return ""
		}
		return words[0]
	}
	if l.unknown != "" || !strings.HasPrefix(l.verb.args, "[<column>]") {
		return l.unknown
	}
	for _, name := range l.args {
		if !slices.ContainsFunc(l.verb.columns, func(c column) bool { return c.name == name }) {
			return name
		}
	}
	return ""
}
