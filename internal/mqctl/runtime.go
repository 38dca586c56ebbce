package mqctl

import (
	"strconv"
	"strings"
)

func maybeStuck(c *call) error {
	c.say("Asking node %s to detect potentially stuck goroutines...", c.nodeLabel())
	o, err := get[object](c, "/warren/stuck")
	if err != nil {
		return err
	}
	stuck := list(o["stuck"])
	// RabbitMQ's text.
	lines := []string{
		"There are " + text(o, "goroutines") + " processes.",
		"Found " + strconv.Itoa(len(stuck)) + " suspicious processes.",
	}
	return c.answer(strings.Join(append(lines, stuck...), "\n"), o)
}

func threadStats(c *call) error {
	seconds := c.flags.Int("sample-interval")
	if seconds < 1 || seconds > 60 {
		return c.badArguments(exitUsage, "--sample-interval is a number of seconds up to 60")
	}
	c.say("Will collect runtime thread stats on %s for %d seconds...", c.nodeLabel(), seconds)
	c.out.flush()
	o, err := get[object](c, "/warren/threads?seconds="+strconv.Itoa(seconds))
	if err != nil {
		return err
	}
	if c.format == "json" {
		return c.answer("", o)
	}
	threads, _ := o["threads"].([]any)
	took := float64(number(o["microseconds"]))
	p := c.page()
	p.line("%10s %8s %8s %8s", "Thread", "running", "waiting", "sleep")
	line := func(name string, running, waiting float64) {
		p.line("%10s %7.2f%% %7.2f%% %7.2f%%", name, 100*running, 100*waiting, 100*max(0, 1-running-waiting))
	}
	var running, waiting float64
	for _, t := range threads {
		t, _ := t.(object)
		r, w := float64(number(t["running"]))/took, float64(number(t["waiting"]))/took
		running, waiting = running+r, waiting+w
		line(text(t, "id"), r, w)
	}
	p.line("\nProcessors in use: %.2f; waited for: %.2f", running, waiting)
	return c.print("%s", strings.TrimSuffix(p.String(), "\n"))
}
