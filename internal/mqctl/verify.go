package mqctl

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var verifyVerbs = []verb{
	{name: "verify", group: "Queues", args: "[<queue>]",
		about: "Reads all stored messages on all nodes, compares the copies, and repairs them",
		more: `
Without a queue it checks all queues of all vhosts. The name of an exchange selects the messages that it holds. The exit
code is 69 if something is not repaired, a node does not answer, or a loss is not dismissed yet.
See docs/guides/verify.md.`,
		run: verify},
	{name: "list_damage", group: "Queues", args: "[<column>] ...",
		about:    "Lists the damaged, repaired and lost messages that the nodes have recorded",
		columns:  members(damageDefaults + " unknown_loss peer cause first_at last_at"),
		defaults: damageDefaults,
		run:      func(c *call) error { return c.listExisting("Listing damage ...", "/damage") }},
	{name: "dismiss_damage", group: "Queues", args: "[<queue>]",
		about: "Removes the records of damage and losses from all running nodes",
		more:  "Without a queue it removes all records. It repairs nothing.",
		run: func(c *call) error {
			c.say("Dismissing the records of damage ...")
			return notFound(c.api.Delete(c, c.forQueue("damage")))
		}},
}

const damageDefaults = "node vhost queue exchange file found repaired lost possibly_lost in_doubt"

// forQueue returns an API path, followed by the vhost and the queue if there is an argument.
func (c *call) forQueue(first string) string {
	if len(c.args) == 0 {
		return path(first)
	}
	return path(first, c.vhost, c.args[0])
}

func verify(c *call) error {
	if len(c.args) == 0 {
		c.say("Verifying all queues ...")
	} else {
		c.say("Verifying queue '%s' in vhost '%s' ...", c.args[0], c.vhost)
	}
	nodes, err := c.followVerification()
	if client.Refused(err) == http.StatusNotFound || client.Refused(err) == http.StatusBadRequest {
		return failed(exitData, "no queue '%s' with stored messages in vhost '%s'", strings.Join(c.args, ""), c.vhost)
	} else if err != nil {
		return err
	}
	damage, err := get[[]object](c, c.forQueue("damage"))
	if err != nil {
		return err
	}
	var lines, problems []string
	for _, n := range nodes {
		if n["error"] != nil || n["done"] != true {
			problems = append(problems, fmt.Sprintf("%v: not verified: %s", n["node"],
				cmp.Or(text(n, "error"), "the answer has ended early")))
			continue
		}
		lines = append(lines, fmt.Sprintf("%v: %s read (%s), %v compared with mirrors, %v damaged, %v repaired",
			n["node"], counted(number(n["messages"]), "message"), roundBytes(number(n["bytes"])),
			n["compared"], n["damaged"], n["repaired"]))
		list, _ := n["problems"].([]any)
		for _, p := range list {
			p, _ := p.(object)
			what := text(p, "reason")
			if p["messages"] != nil {
				what = counted(number(p["messages"]), "message") + ": " + what
			}
			problems = append(problems, fmt.Sprintf("%v: %s: %s", n["node"], subjectOf(p), what))
		}
	}
	losses := lossLines(damage)
	if len(losses) > 0 {
		problems = append(append(problems, losses...), "When the losses are dealt with: mqctl dismiss_damage")
	} else if len(problems) == 0 {
		lines = append(lines, "All copies are intact.")
	}
	result := object{"ok": len(problems) == 0, "nodes": nodes, "damage": damage}
	if err := c.answer(strings.Join(lines, "\n"), result); err != nil || len(problems) == 0 {
		return err
	}
	return failed(exitUnavailable, "%s", strings.Join(problems, "\n"))
}

// logEvery is the interval of the lines of progress without a terminal.
const logEvery = 5 * time.Second

// followVerification runs a verification, shows its progress, and returns the last line of each node.
func (c *call) followVerification() ([]object, error) {
	answer, w := io.Pipe()
	defer answer.Close()
	go func() { // ends with the answer, or when nobody reads it any more
		w.CloseWithError(c.api.Do(c, client.Request{Method: http.MethodPost, Path: c.forQueue("verify"), Out: w}))
	}()
	shown, logged := c.progress("read", 0), time.Now()
	defer shown.end()
	nodes, lines := map[string]object{}, json.NewDecoder(answer)
	lines.UseNumber()
	for {
		var line object
		if err := lines.Decode(&line); err == io.EOF {
			break
		} else if err != nil {
			return nil, err
		}
		c.out.flush()
		before := nodes[text(line, "node")]
		nodes[text(line, "node")] = line
		shown.total += number(line["total_bytes"]) - number(before["total_bytes"])
		shown.add(number(line["bytes"]) - number(before["bytes"]))
		if shown.w == nil && !c.quiet && time.Since(logged) >= logEvery {
			logged = time.Now()
			fmt.Fprintf(c.err, "%s of %s read\n", roundBytes(shown.done), roundBytes(shown.total))
		}
	}
	byName := func(a, b object) int { return cmp.Compare(text(a, "node"), text(b, "node")) }
	return slices.SortedFunc(maps.Values(nodes), byName), nil
}

// lossLines describes the losses among the entries of /api/damage.
func lossLines(damage []object) (lines []string) {
	for _, d := range damage {
		where := fmt.Sprintf("%v: %s: ", d["node"], subjectOf(d))
		add := func(member, format string) {
			if n := number(d[member]); n > 0 {
				lines = append(lines, where+fmt.Sprintf(format, counted(n, "message")))
			}
		}
		add("lost", "%s lost")
		add("possibly_lost", "up to %s may be lost")
		if d["unknown_loss"] == true {
			lines = append(lines, where+"messages of unknown queues may be lost")
		}
	}
	return lines
}

func subjectOf(o object) string {
	for _, kind := range []string{"queue", "exchange"} {
		if name := text(o, kind); name != "" {
			return fmt.Sprintf("%s '%s' in vhost '%v'", kind, name, o["vhost"])
		}
	}
	return "file " + text(o, "file")
}
