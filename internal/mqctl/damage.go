package mqctl

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var damageVerbs = []verb{
	{name: "choose_copy", group: "Queues", args: "<queue> [<node>]",
		about: "Shows the copies of a stopped queue, or lets the queue go on with one of them",
		flags: []cli.Flag{partitionFlag},
		more: `
A queue stops if its copies contradict each other, or if each has lost records and none can be repaired. Without a node
the command only shows the copies. With a node the queue goes on with that node's copy. The other nodes quarantine the
messages that this copy may lack, and are then rebuilt from it. Nothing is deleted: see 'quarantine list' on each node.

The copy with the highest epoch has the latest messages; within an epoch, take the one with the most records. The name
of an exchange that holds messages can stand in for the queue.`,
		run: chooseCopy},
	{name: "discard_bad_blocks", group: "Queues",
		about: "Gives up the blocks that the node's disk fails to read",
		flags: []cli.Flag{&cli.BoolFlag{Name: "yes", Usage: "do not ask for confirmation"}},
		more: `
A queue waits for a message that the disk fails to read, because the error may pass. This command lists such blocks with
their messages, asks, and then gives the blocks up. Messages that no other node has are lost, and their queues go on.
It knows the files in which a read has failed. Run 'verify' first to find all.`,
		run: discardBadBlocks},
}

func chooseCopy(c *call) error {
	where := path("warren", "copies", c.vhost, c.args[0])
	if p, err := c.onePartition(c.args[0]); err == nil {
		where = p.in(where)
	} else if client.Refused(err) != http.StatusNotFound { // it may be an exchange
		return err
	}
	if len(c.args) > 1 {
		c.say("Choosing the copy of '%s' in vhost '%s' on %s ...", c.args[0], c.vhost, c.args[1])
		return notFound(c.api.Put(c, where, object{"node": c.args[1]}))
	}
	c.say("Listing the copies of '%s' in vhost '%s' ...", c.args[0], c.vhost)
	copies, err := get[[]object](c, where)
	if err != nil {
		return notFound(err)
	}
	return c.list(members("node state leader records last_epoch last_index"), copies)
}

// badBlocks is the answer of the API about the blocks that a node's disk fails to read.
type badBlocks struct {
	ID     string
	Blocks []struct {
		File     string
		Offset   int64
		Unknown  bool `json:"unknown_messages"`
		Messages []struct {
			Owner string
			Count int64
		}
	}
}

func discardBadBlocks(c *call) error {
	c.say("Looking for bad blocks on node %s ...", c.nodeLabel())
	var found badBlocks
	if err := c.api.Get(c, "/warren/bad-blocks", &found); err != nil {
		return err
	}
	if len(found.Blocks) == 0 {
		c.say("There are none.")
		return nil
	}
	for _, b := range found.Blocks {
		var costs []string
		for _, m := range b.Messages {
			costs = append(costs, counted(m.Count, "record")+" of "+m.Owner)
		}
		if b.Unknown {
			costs = append(costs, "records of unknown queues")
		}
		cost := cmp.Or(strings.Join(costs, "; "), "nothing that a queue needs")
		fmt.Fprintf(c.out, "%s at %d: %s\n", b.File, b.Offset, cost)
	}
	fmt.Fprintln(c.out, "A record is a message, or a chunk of a stream. It is lost unless another node has a copy.")
	if err := c.confirm("Give up these blocks?", "the blocks are given up"); err != nil {
		return err
	}
	c.say("Discarding the blocks ...")
	return c.api.Post(c, "/warren/bad-blocks/discard", object{"id": found.ID}, nil)
}

// stoppedLines returns a line for each queue that damage has stopped on any node.
func (c *call) stoppedLines() (lines []string, err error) {
	list, err := get[[]object](c, "/warren/stopped-queues")
	if client.Refused(err) == http.StatusNotFound { // a node of release 0.1.0
		return nil, nil
	}
	for _, s := range list {
		lines = append(lines,
			fmt.Sprintf("Queue '%s' in vhost '%s' has stopped: %s", s["name"], s["vhost"], s["reason"]))
	}
	return lines, err
}
