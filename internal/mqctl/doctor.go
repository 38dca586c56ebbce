package mqctl

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// Exit codes of doctor, which are those of Nagios plugins.
const (
	exitWarning  = 1
	exitCritical = 2
)

var doctorVerbs = []verb{
	{name: "doctor", group: "Health checks", args: "[<queue>]",
		about: "Shows what is wrong in the cluster now, why, and what to do",
		more: `
It examines all nodes and all vhosts, or the vhost of -p, or one queue. It changes nothing. The exit code is 0 without
findings, 1 with warnings, and 2 with a critical finding. Most conditions are reported after 30 seconds.
It waits 20 seconds for the node, unless --timeout is given. See docs/guides/doctor.md.

    $ mqctl doctor
    $ mqctl doctor -p shop orders --formatter json`,
		flags: []cli.Flag{
			&cli.UintFlag{Name: "limit", Usage: "greatest `NUMBER` of findings of each kind, up to 100", Value: 10},
		},
		run: doctor, timeout: 20},
}

func doctor(c *call) error {
	limit := c.flags.Uint("limit")
	if limit < 1 || limit > 100 {
		return failed(exitData, "--limit must be between 1 and 100")
	}
	where := path("doctor")
	if c.oneVHost || len(c.args) > 0 {
		if err := c.needVHost(c.vhost); err != nil {
			return err
		}
		where += path(append([]string{c.vhost}, c.args...)...)
	}
	if len(c.args) > 0 {
		found, err := c.exists(path("queues", c.vhost, c.args[0]) + "?columns=name")
		if err != nil {
			return err
		} else if !found {
			return failed(exitData, "there is no queue '%s' in vhost '%s'", c.args[0], c.vhost)
		}
	}
	d, err := get[object](c, fmt.Sprint(where, "?limit=", limit))
	if err != nil {
		return err
	}
	if d["status"] == nil { // or any web server that answers in JSON would pass for a healthy broker
		return failed(exitUnavailable, "%s has sent no diagnosis; check --url: %s", c.api.Where(), usualURL)
	}
	if err := c.answer(describeDiagnosis(d), d); err != nil {
		return err
	}
	switch text(d, "status") {
	case "critical":
		return &failure{code: exitCritical}
	case "warning":
		return &failure{code: exitWarning}
	}
	return nil
}

// describeDiagnosis returns the text for people. Its first line is a summary, which monitoring systems display.
func describeDiagnosis(d object) string {
	findings := objectsOf(d["findings"])
	partial := ""
	if d["partial"] == true {
		partial = "; partial view: this user may not see all findings"
	}
	if len(findings) == 0 {
		return "OK: no problems found" + partial
	}
	var titles, lines []string
	omitted, _ := d["omitted"].(object)
	total := int64(len(findings))
	for i, f := range findings {
		lines = append(append(lines, ""), findingLines(f)...)
		if i+1 < len(findings) && findings[i+1]["check"] == f["check"] {
			continue
		}
		titles = append(titles, text(f, "title"))
		if n := number(omitted[text(f, "check")]); n > 0 {
			total += n
			lines = append(lines, "", fmt.Sprintf("%d more of this kind are not shown: see --limit and -p.", n))
		}
	}
	summary := fmt.Sprintf("%s: %s (%s)",
		strings.ToUpper(text(d, "status")), counted(total, "finding"), strings.Join(titles, ", "))
	return summary + partial + "\n" + strings.Join(lines, "\n")
}

func findingLines(f object) []string {
	lines := slices.Concat([]string{fmt.Sprintf("[%s] %s", text(f, "severity"), text(f, "title"))},
		paragraph("  What: ", text(f, "problem")), paragraph("  Why:  ", text(f, "cause")+" "+text(f, "details")),
		paragraph("  Do:   ", text(f, "remedy")))
	commands, _ := f["commands"].([]any)
	// The label is in the left column, which wrapped text never reaches. So a name cannot pose as a command.
	for _, command := range screenRow(commands) {
		lines = append(lines, "  Run:  "+command)
	}
	return lines
}

// paragraph breaks a text into lines, of which the first begins with label. Control characters are escaped, because the
// text contains names that clients have chosen.
func paragraph(label, text string) (lines []string) {
	const width = 100
	line := label
	for word := range strings.FieldsSeq(escaped(text)) {
		if len(line) > len(label) && len(line)+len(word) > width {
			lines = append(lines, strings.TrimRight(line, " "))
			line = strings.Repeat(" ", len(label))
		}
		line += word + " "
	}
	return append(lines, strings.TrimRight(line, " "))
}
