package mqctl

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var transactionVerbs = []verb{
	{name: "list_held_keys", tools: ctl | diagnostics, group: "Queues", args: "<queue> [<column>] ...",
		warrenOnly: true,
		about:      "Lists the keys that consumers hold in a queue with order by key",
		columns:    members(heldKeyDefaults + " partition"), defaults: heldKeyDefaults,
		more: `
A key is held while one of its messages is unacknowledged or waits for a retry (messages_delayed). The keys with the
most messages held back come first.

    $ mqctl list_held_keys orders key consumer_tag`,
		flags: []cli.Flag{countFlag("keys"), partitionFilterFlag},
		run:   listHeldKeys},
	{name: "list_transactions", tools: ctl | diagnostics, group: "Queues", args: "[<column>] ...",
		warrenOnly: true,
		about:      "Lists the undecided transactions of a virtual host, oldest first",
		columns: append(members("id owner decider messages message_bytes reply_to checks check_limit check_after node"),
			column{"age_seconds", func(o object) any { return number(o["age"]) / 1000 }}),
		defaults: "id owner age_seconds messages checks reply_to",
		more:     "These are messages with the header x-transaction: prepare, not those of channels in tx.select.",
		flags:    []cli.Flag{countFlag("transactions"), ownerFlag("only those of `USER`")},
		run: func(c *call) error {
			return c.listExisting("Listing undecided transactions in vhost '"+c.vhost+"' ...",
				fmt.Sprint(c.ofOwner(path("transactions", c.vhost)), "&count=", c.flags.Int("count")))
		}},
	{name: "commit_transaction", tools: ctl, group: "Queues", args: "<id>",
		warrenOnly: true,
		about:      "Commits an undecided transaction, so that its messages are delivered",
		more:       decisionHelp, flags: []cli.Flag{ownerFlag(whoseID)}, run: decide("commit", "Committing")},
	{name: "rollback_transaction", tools: ctl, group: "Queues", args: "<id>",
		warrenOnly: true,
		about:      "Rolls back an undecided transaction, so that its messages are deleted",
		more:       decisionHelp, flags: []cli.Flag{ownerFlag(whoseID)}, run: decide("rollback", "Rolling back")},
	{name: "commit_all_transactions", tools: ctl, group: "Queues",
		warrenOnly: true,
		about:      "Commits all undecided transactions of a virtual host, so that their messages are delivered",
		more:       bulkHelp, flags: bulkFlags(), run: decideAll("commit", "Committing")},
	{name: "rollback_all_transactions", tools: ctl, group: "Queues",
		warrenOnly: true,
		about:      "Rolls back all undecided transactions of a virtual host, so that their messages are deleted",
		more:       bulkHelp, flags: bulkFlags(), run: decideAll("rollback", "Rolling back")},
}

const (
	heldKeyDefaults = "key consumer_tag messages_unacknowledged messages_delayed messages_held_back"
	decisionHelp    = "Repeating a decision does no harm. The opposite decision, or an unknown id, is an error."
	bulkHelp        = "An administrator decides the transactions of all users. Other users decide only their own."
	whoseID         = "the transaction of `USER`, if several users have the id"
)

func ownerFlag(usage string) cli.Flag { return &cli.StringFlag{Name: "owner", Usage: usage} }

func bulkFlags() []cli.Flag {
	return []cli.Flag{
		ownerFlag("only those of `USER`"),
		&cli.DurationFlag{Name: "older-than", Usage: "only those that have waited for `TIME`, such as 10m"},
	}
}

// ofOwner returns a path with a query for --owner.
func (c *call) ofOwner(path string) string {
	return path + "?owner=" + url.QueryEscape(c.flags.String("owner"))
}

func countFlag(what string) cli.Flag {
	return &cli.IntFlag{Name: "count", Value: 1000, Usage: "list at most `N` " + what + ", up to 10000"}
}

func listHeldKeys(c *call) error {
	name, count := c.args[0], c.flags.Int("count")
	c.args = c.args[1:]
	columns, err := c.choose()
	if err != nil {
		return err
	}
	c.say("Listing held keys of queue '%s' in vhost '%s' ...", name, c.vhost)
	all, err := c.fromPartitions(name, fmt.Sprintf("%s?count=%d", path("queues", c.vhost, name, "keys"), count))
	if err != nil {
		return err
	}
	slices.SortStableFunc(all, func(a, b object) int {
		return cmp.Compare(number(b["messages_held_back"]), number(a["messages_held_back"]))
	})
	return c.list(columns, all[:min(len(all), count)])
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
		err := c.api.Post(c, c.ofOwner(path("transactions", c.vhost, c.args[0])), object{"decision": decision}, nil)
		if status := client.Refused(err); status == http.StatusNotFound || status == http.StatusConflict {
			return failed(exitData, "%v", err)
		}
		return err
	}
}

func decideAll(decision, doing string) func(*call) error {
	return func(c *call) error {
		if c.flags.IsSet("owner") && c.flags.String("owner") == "" { // as from an unset variable of a shell
			return failed(exitUsage, "--owner needs a user's name")
		}
		c.say("%s undecided transactions in vhost '%s' ...", doing, c.vhost)
		where := fmt.Sprint(c.ofOwner(path("transactions", c.vhost)),
			"&older_than=", c.flags.Duration("older-than").Milliseconds())
		var answer struct{ Transactions int }
		if err := c.api.Post(c, where, object{"decision": decision}, &answer); err != nil {
			return notFound(err)
		}
		c.say("Transactions decided: %d", answer.Transactions)
		return nil
	}
}
