package main

import (
	"fmt"
	"net/http"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var transactionVerbs = []verb{
	{name: "list_held_keys", tools: ctl | diagnostics, group: "Queues", args: "<queue> [<column>] ...",
		about:   "Lists the keys that consumers hold in a queue with order by key",
		columns: members(heldKeyUsual), usual: heldKeyUsual,
		more: `
A key is held while one of its messages is unacknowledged or waits for a retry (messages_delayed). The keys with the
most messages held back come first.

    $ mqctl list_held_keys orders key consumer_tag`,
		flags: []cli.Flag{countFlag("keys")},
		run: func(c *call) error {
			queue := c.args[0]
			c.args = c.args[1:]
			return c.listFirst(fmt.Sprintf("Listing held keys of queue '%s' in vhost '%s' ...", queue, c.vhost),
				path("queues", c.vhost, queue, "keys"))
		}},
	{name: "list_transactions", tools: ctl | diagnostics, group: "Queues", args: "[<column>] ...",
		about: "Lists the undecided transactions of a virtual host, oldest first",
		columns: append(members("id messages message_bytes reply_to checks check_limit check_after node"),
			column{"age_seconds", func(o object) any { return number(o["age"]) / 1000 }}),
		usual: "id age_seconds messages checks reply_to",
		more:  "These are messages with the header x-transaction-id, not those of channels in tx.select.",
		flags: []cli.Flag{countFlag("transactions")},
		run: func(c *call) error {
			return c.listFirst("Listing undecided transactions in vhost '"+c.vhost+"' ...",
				path("transactions", c.vhost))
		}},
	{name: "commit_transaction", tools: ctl, group: "Queues", args: "<id>",
		about: "Commits an undecided transaction, so that its messages are delivered",
		more:  decisionHelp, run: decide("commit", "Committing")},
	{name: "rollback_transaction", tools: ctl, group: "Queues", args: "<id>",
		about: "Rolls back an undecided transaction, so that its messages are deleted",
		more:  decisionHelp, run: decide("rollback", "Rolling back")},
}

const (
	heldKeyUsual = "key consumer_tag messages_unacknowledged messages_delayed messages_held_back"
	decisionHelp = "Repeating a decision does no harm. The opposite decision, or an unknown id, is an error."
)

func countFlag(what string) cli.Flag {
	return &cli.IntFlag{Name: "count", Value: 1000, Usage: "list at most `N` " + what + ", up to 10000"}
}

// listFirst is like listExisting, for a list that --count limits.
func (c *call) listFirst(title, where string) error {
	return c.listExisting(title, fmt.Sprintf("%s?count=%d", where, c.flags.Int("count")))
}

// listExisting is like listOf, but a missing queue or vhost is an error.
func (c *call) listExisting(title, where string) error {
	columns, err := c.choose()
	if err != nil {
		return err
	}
	c.say("%s", title)
	objects, err := get[[]object](c, where)
	if err != nil {
		return notFound(err)
	}
	return c.list(columns, objects)
}

func decide(decision, doing string) func(*call) error {
	return func(c *call) error {
		c.say("%s transaction '%s' in vhost '%s' ...", doing, c.args[0], c.vhost)
		err := c.api.Post(c, path("transactions", c.vhost, c.args[0]), object{"decision": decision}, nil)
		if status := client.Refused(err); status == http.StatusNotFound || status == http.StatusConflict {
			return failed(exitData, "%v", err)
		}
		return err
	}
}
