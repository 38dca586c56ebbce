package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/cpuguy83/go-md2man/v2/md2man"
)

// A manPage is made from a page of the documentation, so that there is one text to maintain.
type manPage struct {
	name    string
	section int
	summary string
	source  string
}

var manPages = []manPage{
	{"mqctl", 1, "operate a Warren message broker", "docs/reference/mqctl.md"},
	{"warren.conf", 5, "settings of the Warren message broker", "docs/reference/config.md"},
	{"warren", 8, "a message broker for AMQP, Kafka, RocketMQ, MQTT, JMS and STOMP clients", "docs/guides/running.md"},
}

var (
	title        = regexp.MustCompile(`\A# .*\n`)
	comment      = regexp.MustCompile(`(?s)<!--.*?-->`)
	markdownLink = regexp.MustCompile(`\[([^\[\]]+)\]\([^)\s]+\)`)
	subheading   = regexp.MustCompile(`(?m)^## .*$`)
	table        = regexp.MustCompile(`(?m)^\|.*\n\|---.*\n(\|.*\n)*`)
)

func (p manPage) file() string {
	return fmt.Sprintf("share/man/man%d/%s.%[1]d.gz", p.section, p.name)
}

// render returns the page in roff, compressed.
func (p manPage) render(version string, created time.Time) ([]byte, error) {
	source, err := os.ReadFile(p.source)
	if err != nil {
		return nil, err
	}
	text := title.ReplaceAllString(string(source), "")
	text = comment.ReplaceAllString(text, "")
	text = markdownLink.ReplaceAllString(text, "$1")
	text = subheading.ReplaceAllStringFunc(text, strings.ToUpper)
	text = table.ReplaceAllStringFunc(text, definitionList)
	text = strings.ReplaceAll(text, "&lt;", `\<`)

	var page bytes.Buffer
	fmt.Fprintf(&page, "# %s %d %q %q\n\n", strings.ToUpper(p.name), p.section,
		created.Format(time.DateOnly), "Warren "+version)
	fmt.Fprintf(&page, "## NAME\n\n%s - %s\n\n## DESCRIPTION\n%s\n## SEE ALSO\n\n", p.name, p.summary, text)
	for _, other := range manPages {
		if other != p {
			fmt.Fprintf(&page, "**%s**(%d), ", other.name, other.section)
		}
	}
	page.WriteString("and the folder doc/warren/docs in /usr/share or /usr/local/share.\n")

	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, err = w.Write(md2man.Render(page.Bytes()))
	err = errors.Join(err, w.Close())
	return compressed.Bytes(), err
}

// definitionList turns a table into a list, because the tables are too wide for a terminal. The first cell of a row is
// the term, and the last cell its description. The cells between them follow, each with its column's heading.
func definitionList(table string) string {
	rows := strings.Split(strings.TrimSpace(table), "\n")
	headings := cells(rows[0])
	var list strings.Builder
	for _, row := range rows[2:] {
		c := cells(row)
		last := len(c) - 1
		var details []string
		for i := 1; i < last; i++ {
			if c[i] != "" {
				details = append(details, headings[i]+": "+c[i])
			}
		}
		fmt.Fprintf(&list, "%s\n: %s", c[0], c[last])
		if details != nil {
			fmt.Fprintf(&list, " (%s)", strings.Join(details, "; "))
		}
		list.WriteString("\n\n")
	}
	return list.String()
}

// cells splits a row of a table. A bar after a backslash belongs to the text.
func cells(row string) (out []string) {
	const escapedBar = "\x00"
	row = strings.ReplaceAll(row, `\|`, escapedBar)
	for cell := range strings.SplitSeq(strings.TrimSuffix(row[1:], "|"), "|") {
		out = append(out, strings.ReplaceAll(strings.TrimSpace(cell), escapedBar, "|"))
	}
	return out
}
